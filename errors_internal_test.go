package lockkeeper

import (
	"context"
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestContextErrorSeesCancellationBetweenChecks(t *testing.T) {
	inner, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("gave up"))

	assert.ErrorIs(t, contextError(&lateCancelContext{Context: inner}), context.Canceled)
}

// A lateCancelContext hides its cancellation from the first call to Err.
type lateCancelContext struct {
	context.Context
	checked bool
}

func (c *lateCancelContext) Err() error {
	if !c.checked {
		c.checked = true
		return nil
	}
	return c.Context.Err()
}
