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

func TestFinishWaitsForWorkBeforeStoppingGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group := tasks.New()
		finished := make(chan string, 8)
		work := func(name string) {
			time.Sleep(time.Second)
			finished <- name
		}
		group.Start(func() {
			<-group.Context().Done()
			work("goroutine")
		})
		group.RunWhenIdle(func() { work("ignored before RefuseCalls") })

		require.True(t, group.BeginCall(), "a new group must accept calls")
		go func() {
			defer group.EndWork()
			work("call")
			group.RunWhenIdle(func() {
				group.StartAwaited(func() { work("deferred work") })
			})
			group.StartAwaited(func() { work("awaited work") })
		}()

		group.RefuseCalls()
		require.False(t, group.BeginCall(), "no call may begin after RefuseCalls")
		start := time.Now()
		group.Finish()

		require.Equal(t, len(finished), 4)
		for _, want := range []string{"call", "awaited work", "deferred work", "goroutine"} {
			assert.Equal(t, <-finished, want)
		}
		assert.Equal(t, time.Since(start), 4*time.Second, "the steps must not overlap")
	})
}

func TestStoppedGroupStartsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group := tasks.New()
		group.Stop()

		assert.False(t, group.Start(t.Fail), "Start must refuse")
		assert.False(t, group.StartAwaited(t.Fail), "StartAwaited must refuse")
		group.Finish() // must not wait for the refused work
	})
}

func TestContextHasValuesOfCallerAndCancellationOfGroup(t *testing.T) {
	type key struct{}
	caller, cancel := context.WithCancelCause(context.WithValue(t.Context(), key{}, "value"))
	cancel(errors.New("the caller has left"))
	group := tasks.New()

	ctx := group.WithValuesOf(caller)
	assert.NoError(t, ctx.Err())
	assert.Equal(t, ctx.Value(key{}), "value")

	group.Stop()
	assert.Equal(t, context.Cause(ctx), context.Canceled)
}
