package hostcall

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"weak"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/hosttest"
)

var errCause = errors.New("cause")

func TestCancelCallsNoMethodOfParent(t *testing.T) {
	for name, newParent := range hosttest.Contexts {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				gate := hosttest.NewGate(t)
				ctx, cancel := new(Parent).WithCancelCause(newParent(t.Context(), gate))
				gate.Block()

				go cancel(errCause)
				synctest.Wait()

				assert.Equal(t, gate.Blocked(), 0)
				assert.Equal(t, context.Cause(ctx), errCause)
			})
		})
	}
}

func TestChildHasValuesAndCauseOfParent(t *testing.T) {
	type key struct{}
	parent, cancelParent := context.WithCancelCause(context.WithValue(t.Context(), key{}, "value"))
	ctx, cancel := new(Parent).WithCancelCause(parent)
	defer cancel(nil)

	cancelParent(errCause)

	assert.Equal(t, context.Cause(ctx), errCause)
	assert.Equal(t, ctx.Value(key{}), "value")
}

func TestCancelRemovesChildFromParent(t *testing.T) {
	parent := new(Parent)
	_, cancel := parent.WithCancelCause(t.Context())
	reference := weak.Make(parent) // the child refers to it

	cancel(nil)
	runtime.GC()

	assert.Equal(t, reference.Value(), nil)
}
