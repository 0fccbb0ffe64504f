package tasks_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/tasks"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestFinishWaitsForWorkBeforeItStopsGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := tasks.New()
		ended := make(chan string, 8)
		work := func(name string) func() {
			return func() {
				time.Sleep(time.Second)
				ended <- name
			}
		}
		g.Start(func() {
			<-g.Context().Done()
			work("goroutine")()
		})
		g.RunWhenIdle(work("asked for too early"))
		require.True(t, g.BeginCall(), "a new group refuses a call")
		go func() {
			defer g.EndWork()
			work("call")()
			g.RunWhenIdle(func() { g.StartAwaited(work("last work")) })
			g.StartAwaited(work("work of the call"))
		}()
		g.RefuseCalls()
		require.False(t, g.BeginCall(), "a call begins after RefuseCalls")
		start := time.Now()
		g.Finish()
		close(ended)
		for _, want := range []string{"call", "work of the call", "last work", "goroutine", ""} {
			assert.Equal(t, <-ended, want)
		}
		if took := time.Since(start); took != 4*time.Second {
			t.Errorf("Finish took %s, want a second for each step", took)
		}
	})
}

func TestStoppedGroupStartsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := tasks.New()
		g.Stop()
		if g.Start(t.Fail) || g.StartAwaited(t.Fail) {
			t.Error("a goroutine was started")
		}
		g.Finish() // must not wait for the work that was refused
	})
}

func TestContextKeepsTheCallersValuesAndEndsWithItsGroup(t *testing.T) {
	type key struct{}
	caller, cancel := context.WithCancelCause(context.WithValue(t.Context(), key{}, "value"))
	cancel(errors.New("the caller has left"))
	g := tasks.New()
	ctx := g.WithValuesOf(caller)
	if ctx.Err() != nil || ctx.Value(key{}) != "value" {
		t.Errorf("the error is %v, and the value %v", ctx.Err(), ctx.Value(key{}))
	}
	g.Stop()
	assert.Equal(t, context.Cause(ctx), context.Canceled)
}
