package configguard

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestOnlyACertainOrderDecidesWhoWasFirst(t *testing.T) {
	for name, tt := range map[string]struct {
		a, b     period
		isAFirst bool
	}{
		"both have consumed":               {a: period{5, 5}, b: period{7, 7}, isAFirst: true},
		"only the younger has consumed":    {a: period{7, 7}, b: period{5, 0}, isAFirst: true},
		"neither has consumed":             {a: period{5, 0}, b: period{7, 0}, isAFirst: true},
		"undated, and seen before":         {a: period{0, 5}, b: period{7, 7}, isAFirst: true},
		"undated, and the other is new":    {a: period{0, 9}, b: period{7, 0}, isAFirst: true},
		"undated, and seen afterward":      {a: period{0, 9}, b: period{7, 7}},
		"both are undated":                 {a: period{0, 5}, b: period{0, 7}},
		"the undated one has not consumed": {a: period{5, 5}, b: period{0, 0}},
		"the periods overlap":              {a: period{5, 9}, b: period{7, 7}},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, tt.a.precedes(tt.b), tt.isAFirst)
			assert.False(t, tt.b.precedes(tt.a))
		})
	}
}
