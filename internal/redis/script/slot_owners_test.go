package script_test

import (
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// TestTopologies in cmd/lockkeeper has the real case: a list of locks after a failover.
func TestSlotOwnersOmitsPrimariesWithoutSlots(t *testing.T) {
	primaries := []string{"dead", "large", "small"}
	for name, tt := range map[string]struct {
		lastOwner string // of the last slot; "large" owns all others
		err       error
		want      []string
	}{
		"two owners":    {lastOwner: "small", want: []string{"large", "small"}},
		"one owner":     {lastOwner: "large", want: []string{"large"}},
		"unknown owner": {lastOwner: "promoted", want: primaries},
		"failed lookup": {lastOwner: "large", err: errors.New("unhealthy"), want: primaries},
	} {
		t.Run(name, func(t *testing.T) {
			got := script.SlotOwners(primaries, func(key string) (string, error) {
				if script.Slot(key) == script.Slots-1 {
					return tt.lastOwner, tt.err
				}
				return "large", nil
			})

			assert.SliceEqual(t, got, tt.want)
		})
	}
}
