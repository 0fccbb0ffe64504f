package lockkeeper

import (
	"context"
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A context ends between two looks at it: its own error is still visible.
func TestContextEndsInBetween(t *testing.T) {
	inner, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("gave up"))
	assert.ErrorIs(t, contextError(&endsLate{Context: inner}), context.Canceled)
}

// endsLate is a context that has not ended at the first look.
type endsLate struct {
	context.Context
	asked bool
}

func (c *endsLate) Err() error {
	if !c.asked {
		c.asked = true
		return nil
	}
	return c.Context.Err()
}
