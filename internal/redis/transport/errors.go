package transport

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A request can time out in two ways. If it reaches its own deadline, Redis failed to respond (ErrNoReply). If the
// caller's context is done before a reply could have arrived, the request is cut off (CutOff), which implies nothing
// about Redis.

// ErrNoReply is the error for a request that is still in flight at its deadline.
var ErrNoReply error = &noReplyError{context.DeadlineExceeded}

// CutOff marks err as caused by a context that was done before Redis had time to respond.
func CutOff(err error) error { return &cutOffError{err} }

// IsCutOff reports whether err was marked by CutOff.
func IsCutOff(err error) bool { return errors.Is(err, errCutOff) }

// ShowsFailure reports whether err is stronger evidence of a failure than a timeout: an error reply, a failed dial, or
// a known outage that kept the adapter from sending the request.
func ShowsFailure(err error) bool {
	if unsent, ok := errors.AsType[*breaker.UnsentError](err); ok {
		return unsent.Failure != nil
	}

	dial := script.DialError(err)
	return script.ErrorText(err) != "" || dial != nil && !dial.Timeout()
}

// errorForCaller converts a request's error for its caller. It hides context errors caused by the request's own
// deadline, because callers use errors.Is to check for their context's error. wasShort means that the request ended too
// early to indicate a Redis failure.
func errorForCaller(caller context.Context, deadline time.Time, err error, wasShort bool) error {
	callersErr := caller.Err()

	// If the request shares the caller's deadline, the Redis client may time out slightly early. Sleep, so that the caller
	// doesn't see the error before its deadline.
	if at, ok := caller.Deadline(); callersErr == nil && ok && !deadline.Before(at.Add(-time.Millisecond)) {
		callersErr = context.DeadlineExceeded
		if errors.Is(err, callersErr) {
			time.Sleep(min(time.Until(at), time.Millisecond))
		}
	}

	for _, own := range []error{context.DeadlineExceeded, context.Canceled} {
		if own != callersErr && errors.Is(err, own) {
			return &noReplyError{err}
		}
	}

	if wasShort && errors.Is(err, callersErr) && !ShowsFailure(err) {
		return CutOff(err)
	}

	return err
}

// A noReplyError reports that a request reached its deadline. It is a net.Error timeout, and hides the underlying
// context error.
type noReplyError struct{ err error }

func (e *noReplyError) Error() string { return "no response in time (" + e.err.Error() + ")" }

func (*noReplyError) Timeout() bool { return true }

func (*noReplyError) Temporary() bool { return true }

// As exposes only a wrapped *breaker.UnsentError.
func (e *noReplyError) As(target any) bool {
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
