package transport

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

type key struct{}

func newRequest(d time.Duration) (*requestContext, context.CancelFunc) {
	parent, cancel := context.WithCancel(context.WithValue(context.Background(), key{}, "value"))
	return &requestContext{Context: parent, deadline: time.Now().Add(d), idleTimers: new(sync.Pool)}, cancel
}

func TestRequestEndsAtItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, cancel := newRequest(time.Second)
		defer r.free()
		start := time.Now()
		if deadline, ok := r.Deadline(); !ok || !deadline.Equal(start.Add(time.Second)) || r.Err() != nil {
			t.Errorf("deadline %v %t, err %v", deadline, ok, r.Err())
		}
		cancel() // the caller's cancellation does not end the request
		if r.Value(key{}) != "value" {
			t.Error("the caller's values are lost")
		}
		<-r.Done()
		took := time.Since(start)
		assert.Equal(t, took, time.Second)
		assert.Equal(t, r.Err(), context.DeadlineExceeded)
	})
}

// TestRequestAtTheCallersDeadline: a caller who gets the error of a context finds its context over.
func TestRequestAtTheCallersDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for early, want := range map[time.Duration]bool{0: true, 900 * time.Microsecond: true, 2 * time.Millisecond: false} {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			at, _ := ctx.Deadline()
			r := &requestContext{Context: ctx, deadline: at.Add(-early), idleTimers: new(sync.Pool)}
			<-r.Done()
			err := errorForCaller(ctx, r.deadline, r.Err(), false)
			if got := errors.Is(err, context.DeadlineExceeded); got != want || got && time.Now().Before(at) {
				t.Errorf("%s early: %v, %s before the deadline", early, err, time.Until(at))
			}
			r.free()
			cancel()
		}
	})
}

func TestAlarmServesOneRequestAfterAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a deadlineTimer
		for _, c := range []struct{ former, pause, next time.Duration }{
			{former: time.Second, next: time.Minute},
			{former: time.Minute, next: time.Second},
			{former: time.Second, pause: time.Minute, next: time.Second},
		} {
			former := a.set(time.Now().Add(c.former))
			a.clear()
			<-former
			time.Sleep(c.pause)
			start := time.Now()
			<-a.set(start.Add(c.next))
			if took := time.Since(start); took != c.next {
				t.Errorf("%+v: the channel was closed after %s", c, took)
			}
			a.clear()
		}
	})
}

func TestRequestNobodyAsksFor(t *testing.T) {
	r, cancel := newRequest(time.Hour)
	defer cancel()
	r.free()
	r.free()
	assert.Equal(t, r.timer, nil, "an alarm was set")
	// A driver that still uses the request after it returned sees it end.
	select {
	case <-r.Done():
	default:
		t.Error("Done is not closed")
	}
	assert.Equal(t, r.Err(), context.Canceled)
}

// Package context panics if a parent's Done is closed and its Err is nil. If a driver derives a
// context, a goroutine of that package may look at the parent after the request is over.
func TestRequestAsAParent(t *testing.T) {
	for range 2000 {
		r, cancel := newRequest(time.Hour)
		child, cancelChild := context.WithTimeout(r, time.Minute)
		stop := context.AfterFunc(r, func() {})
		r.free()
		require.Error(t, r.Err(), "no error though Done is closed")
		<-child.Done()
		require.ErrorIs(t, child.Err(), context.Canceled)
		stop()
		cancelChild()
		cancel()
	}
}
