package sink

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestOnlyLaterMatchingDeltasJoinASum(t *testing.T) {
	sum := dialect.ParkedEntry{ID: 5, Key: "views:1", Value: "2"}
	for name, tt := range map[string]struct {
		delta dialect.ParkedEntry
		want  bool
	}{
		"later":             {delta: dialect.ParkedEntry{ID: 6, Key: "views:1", Value: "3"}, want: true},
		"earlier":           {delta: dialect.ParkedEntry{ID: 4, Key: "views:1", Value: "3"}},
		"another Redis key": {delta: dialect.ParkedEntry{ID: 6, Key: "views:2", Value: "3"}},
		"another cause":     {delta: dialect.ParkedEntry{ID: 6, Key: "views:1", Value: "3", Code: "23514"}},
		"waiting":           {delta: dialect.ParkedEntry{ID: 6, Key: "views:1", Value: "3", Waits: true}},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, canJoinSum(&tt.delta, &sum), tt.want)
		})
	}
}
