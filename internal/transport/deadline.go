package lockkeeper

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/gate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A requestContext is the context of one request: the caller's values, and a deadline. It sets an alarm only
// if the driver calls Done.
type requestContext struct {
	context.Context // the caller's, for its values
	deadline        time.Time
	idleAlarms      *sync.Pool

	once  sync.Once
	over  atomic.Bool // it has returned
	ended <-chan struct{}
	alarm *alarm // closes ended; nil if Done was not called before it was over
}

func (r *requestContext) Deadline() (time.Time, bool) { return r.deadline, true }

func (r *requestContext) Done() <-chan struct{} {
	r.once.Do(func() {
		r.alarm, _ = r.idleAlarms.Get().(*alarm)
		if r.alarm == nil {
			r.alarm = new(alarm)
		}
		r.ended = r.alarm.set(r.deadline)
	})
	if r.ended == nil {
		ended := make(chan struct{})
		close(ended)
		return ended
	}
	return r.ended
}

// Err is never nil once Done is closed: package context panics at a parent that
// ends without an error, and its goroutines may look after the request is over.
func (r *requestContext) Err() error {
	switch {
	case time.Until(r.deadline) <= 0:
		return context.DeadlineExceeded
	case r.over.Load():
		return context.Canceled
	}
	return nil
}

// explainEnd returns the error of a request for its caller. It hides a context error that comes from the request's own
// bound, because callers use errors.Is to find out whether their context ended. wasShort means that the request has ended
// too soon to show a failure of Redis.
func (r *requestContext) explainEnd(err error, wasShort bool) error {
	if err == nil {
		return nil
	}
	theirs := r.Context.Err()
	// If the request ends at their deadline, the driver may notice that a moment earlier. Callers then see the
	// error only after their deadline.
	if at, ok := r.Context.Deadline(); theirs == nil && ok && !r.deadline.Before(at.Add(-time.Millisecond)) {
		theirs = context.DeadlineExceeded
		if errors.Is(err, theirs) {
			time.Sleep(min(time.Until(at), time.Millisecond))
		}
	}
	for _, own := range []error{context.DeadlineExceeded, context.Canceled} {
		if own != theirs && errors.Is(err, own) {
			return &lateError{err}
		}
	}
	if wasShort && errors.Is(err, theirs) && !showsFailure(err) {
		return &cutOffError{err}
	}
	return err
}

// showsFailure reports whether the error of a request that has run out of time has a reason besides that.
func showsFailure(err error) bool {
	var unsent *gate.UnsentError
	if errors.As(err, &unsent) {
		return unsent.Failure != nil
	}
	dial := script.DialError(err)
	return script.Line(err) != "" || dial != nil && !dial.Timeout()
}

// free ends the request.
func (r *requestContext) free() {
	if r.over.Swap(true) {
		return
	}
	r.once.Do(func() {})
	if r.alarm != nil {
		r.alarm.clear() // for contexts that a driver has derived from it
		r.idleAlarms.Put(r.alarm)
	}
}

// A lateError means that a request has reached its bound. It is a timeout for package net, and hides
// the context error behind it.
type lateError struct{ err error }

func (e *lateError) Error() string { return "no answer in time (" + e.err.Error() + ")" }

func (*lateError) Timeout() bool { return true }

func (*lateError) Temporary() bool { return true }

// As still finds the reason why a request was not sent.
func (e *lateError) As(target any) bool {
	_, wantsUnsent := target.(**gate.UnsentError)
	return wantsUnsent && errors.As(e.err, target)
}
