package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func newRequestContext(caller context.Context, timeout time.Duration) *requestContext {
	return &requestContext{Context: caller, deadline: time.Now().Add(timeout), idleTimers: new(sync.Pool)}
}

func TestRequestContextOutlivesCallerUntilItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type key struct{}
		caller, cancel := context.WithCancel(context.WithValue(t.Context(), key{}, "value"))
		request := newRequestContext(caller, time.Second)
		defer request.free()
		start := time.Now()

		deadline, ok := request.Deadline()
		assert.True(t, ok, "the request must have a deadline")
		assert.Equal(t, deadline.Sub(start), time.Second)
		assert.NoError(t, request.Err())

		cancel()
		assert.Equal(t, request.Value(key{}), "value")

		<-request.Done()
		assert.Equal(t, time.Since(start), time.Second)
		assert.Equal(t, request.Err(), context.DeadlineExceeded)
	})
}

func TestCallerNeverGetsDeadlineExceededBeforeItsDeadline(t *testing.T) {
	const wasShort = false
	for early, wantExceeded := range map[time.Duration]bool{0: true, 900 * time.Microsecond: true, 2 * ms: false} {
		runWithFakeClock(t, fmt.Sprintf("request times out %s early", early), func(t *testing.T) {
			start := time.Now()
			caller, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			request := newRequestContext(caller, time.Second-early)
			defer request.free()
			<-request.Done()

			err := errorForCaller(caller, request.deadline, request.Err(), wasShort)

			assert.Equal(t, errors.Is(err, context.DeadlineExceeded), wantExceeded, err)
			if wantExceeded {
				assert.GreaterOrEqual(t, time.Since(start), time.Second)
			}
		})
	}
}

func TestDeadlineTimerCanBeReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var timer deadlineTimer
		for _, step := range []struct {
			name                 string
			previous, idle, next time.Duration
		}{
			{name: "later deadline", previous: time.Second, next: time.Minute},
			{name: "earlier deadline", previous: time.Minute, next: time.Second},
			{name: "after the previous deadline", previous: time.Second, idle: time.Minute, next: time.Second},
		} {
			previous := timer.set(time.Now().Add(step.previous))
			timer.clear()
			<-previous
			time.Sleep(step.idle)

			start := time.Now()
			<-timer.set(start.Add(step.next))

			assert.Equal(t, time.Since(start), step.next, step.name)
			timer.clear()
		}
	})
}

func TestUnusedRequestContextIsCanceledWithoutTimer(t *testing.T) {
	request := newRequestContext(t.Context(), time.Hour)

	request.free()
	request.free() // free is idempotent

	assert.Equal(t, request.timer, nil)

	// A driver may still use the context after the request has returned.
	select {
	case <-request.Done():
	default:
		t.Error("Done is open, want it closed")
	}
	assert.Equal(t, request.Err(), context.Canceled)
}

// Package context panics if a parent's Done is closed while its Err is nil. If a driver derives a context, a goroutine
// of that package may inspect the parent after the request has ended.
func TestFreedRequestContextCancelsItsChildren(t *testing.T) {
	for range 2000 {
		request := newRequestContext(t.Context(), time.Hour)
		child, cancelChild := context.WithTimeout(request, time.Minute)
		stop := context.AfterFunc(request, func() {})

		request.free()

		require.Error(t, request.Err(), "Done is closed")
		<-child.Done()
		require.ErrorIs(t, child.Err(), context.Canceled)
		stop()
		cancelChild()
	}
}
