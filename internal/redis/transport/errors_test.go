package transport

import (
	"context"
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

var errWrappedCutOff = fmt.Errorf("acquire: %w", CutOff(context.Canceled))

func TestCutOffPreservesError(t *testing.T) {
	assert.ErrorIs(t, errWrappedCutOff, context.Canceled)
	assert.Equal(t, errWrappedCutOff.Error(), "acquire: context canceled")
}

// Every Try that finds its lock held calls IsCutOff.
func TestIsCutOffDoesNotAllocate(t *testing.T) {
	for err, want := range map[error]bool{errWrappedCutOff: true, context.Canceled: false, nil: false} {
		t.Run(fmt.Sprint(err), func(t *testing.T) {
			var got bool
			allocs := testing.AllocsPerRun(100, func() { got = IsCutOff(err) })

			assert.Equal(t, got, want)
			assert.Equal(t, allocs, 0)
		})
	}
}
