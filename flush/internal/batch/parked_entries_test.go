package batch

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestIsReasonWaitsRecognizesReleasedWording(t *testing.T) {
	for reason, want := range map[string]bool{
		"its mapping is paused; the worker writes it when the mapping goes on":    true, // release 0.6
		"its mapping is paused; the worker writes it when the mapping is resumed": true, // release 0.7
		lockedRowCause.Reason: false,
	} {
		assert.Equal(t, IsReasonWaits(reason), want, reason)
	}
}
