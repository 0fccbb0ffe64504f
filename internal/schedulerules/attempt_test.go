package schedulerules

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestParseAttemptReadsPrefixOrDefaultsToOne(t *testing.T) {
	t.Parallel()
	for stored, want := range map[string]int{
		"":                               1,
		"exit code 1":                    1,
		"exit code 1\nattempt 2 of 3":    1,
		"attempt 1 of 3: exit code 1":    1,
		"attempt 12 of 20: exit code 1":  12,
		"done in attempt 2 of 3":         2,
		FormatAttempt(3, 4) + ": failed": 3,
	} {
		t.Run(stored, func(t *testing.T) { assert.Equal(t, ParseAttempt(stored), want) })
	}
}
