package script_test

import (
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// TestTopologies in cmd/lockkeeper has the real case: a list of locks after a failover.
func TestSlotOwners(t *testing.T) {
	primaries := []string{"dead", "large", "small"}
	for _, tt := range []struct {
		last string // the owner of the last slot
		err  error
		want []string
	}{
		{"small", nil, primaries[1:]}, {"large", nil, primaries[1:2]}, {"promoted", nil, primaries}, {"large", errors.New("unhealthy"), primaries},
	} {
		got := script.SlotOwners(primaries, func(key string) (string, error) {
			if script.Slot(key) == script.Slots-1 {
				return tt.last, tt.err
			}
			return "large", nil
		})
		assert.SliceEqual(t, got, tt.want, tt.last, tt.err)
	}
}
