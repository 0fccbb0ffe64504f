package transport

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A request can time out in two ways. If it reaches its own deadline, Redis has given no answer (ErrNoAnswer). If the
// caller's context ends too soon for any answer, the request is cut off (CutOff), which says nothing about Redis.

// ErrNoAnswer is the error for a request that is still in flight at its deadline.
var ErrNoAnswer error = &noAnswerError{context.DeadlineExceeded}

// CutOff marks the error of a caller whose context has ended before Redis could answer. It says nothing about Redis.
func CutOff(err error) error { return &cutOffError{err} }

// IsCutOff reports whether err has the mark of CutOff.
func IsCutOff(err error) bool { return errors.Is(err, errCutOff) }

// ShowsFailure reports whether an error shows more than a timeout: an error reply, a failed dial, or a known outage
// because of which the adapter has not sent the request.
func ShowsFailure(err error) bool {
	var unsent *breaker.UnsentError
	if errors.As(err, &unsent) {
		return unsent.Failure != nil
	}

	dial := script.DialError(err)
	return script.ErrorText(err) != "" || dial != nil && !dial.Timeout()
}

// errorForCaller returns the error of a request for its caller. It hides a context error that comes from the request's own
// deadline, because callers use errors.Is to find out whether their context ended. wasShort means that the request has ended
// too soon to show a failure of Redis.
func errorForCaller(caller context.Context, deadline time.Time, err error, wasShort bool) error {
	callersErr := caller.Err()
	// If the request ends at the caller's deadline, the Redis client may notice that a moment earlier. Callers then see the
	// error only after their deadline.
	if at, ok := caller.Deadline(); callersErr == nil && ok && !deadline.Before(at.Add(-time.Millisecond)) {
		callersErr = context.DeadlineExceeded
		if errors.Is(err, callersErr) {
			time.Sleep(min(time.Until(at), time.Millisecond))
		}
	}

	for _, own := range []error{context.DeadlineExceeded, context.Canceled} {
		if own != callersErr && errors.Is(err, own) {
			return &noAnswerError{err}
		}
	}

	if wasShort && errors.Is(err, callersErr) && !ShowsFailure(err) {
		return CutOff(err)
	}

	return err
}

// A noAnswerError means that a request has reached its deadline. It is a timeout for package net, and hides
// the context error behind it.
type noAnswerError struct{ err error }

func (e *noAnswerError) Error() string { return "no answer in time (" + e.err.Error() + ")" }

func (*noAnswerError) Timeout() bool { return true }

func (*noAnswerError) Temporary() bool { return true }

// As still finds the reason why a request was not sent.
func (e *noAnswerError) As(target any) bool {
	_, wantsUnsent := target.(**breaker.UnsentError)
	return wantsUnsent && errors.As(e.err, target)
}

// A cutOffError has the text of the error that it wraps, and also matches errCutOff. errors.As would cost each failed
// Try an allocation.
type cutOffError struct{ err error }

var errCutOff = errors.New("cut off")

func (e *cutOffError) Error() string        { return e.err.Error() }
func (e *cutOffError) Unwrap() error        { return e.err }
func (e *cutOffError) Is(target error) bool { return target == errCutOff }
