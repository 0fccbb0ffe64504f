package operate

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Refusal is an error that explains why an action was rejected.
type Refusal struct {
	Text string
	Lock *lockkeeper.Queue // the state of the lock that was not broken
}

func (r *Refusal) Error() string { return r.Text }

func refuse(format string, args ...any) error { return &Refusal{Text: fmt.Sprintf(format, args...)} }

// An UnconfirmedError means that the primary executed a request, but a failover may undo it. It matches
// lockkeeper.ErrUnavailable.
type UnconfirmedError struct{ Err error }

func (e *UnconfirmedError) Error() string {
	return "the request may be lost, because a failover is in progress or the replicas have not confirmed it (" + e.Err.Error() +
		"); check in a few seconds, and retry if it has not taken effect"
}

func (e *UnconfirmedError) Unwrap() error      { return e.Err }
func (*UnconfirmedError) Is(target error) bool { return target == lockkeeper.ErrUnavailable }

// sendConfirmed sends a request for the named lock or its job. With Sentinel, it succeeds only once the replicas
// confirm the request, because a former primary keeps accepting writes that are later lost.
func sendConfirmed(ctx context.Context, locks *lockkeeper.Client, name string, send func() error) error {
	confirmErr, err := locks.Replicas().ConfirmWrites(ctx, locks.Prefix()+name+":lk-confirm", send)
	if confirmErr != nil {
		return &UnconfirmedError{confirmErr}
	}

	return err
}

// Hints adapts messages to the CLI or the dashboard.
type Hints struct {
	// Command returns a command line to suggest.
	Command monitor.CommandFunc

	// HasResumeButton omits the command for ending a pause.
	HasResumeButton bool

	// Explain, if set, adds an explanation to Redis errors.
	Explain func(error) error
}

func (h *Hints) explain(err error) error {
	if err == nil || h.Explain == nil {
		return err
	}

	return h.Explain(err)
}

// untilResumed completes a sentence that ends in "until".
func (h *Hints) untilResumed(verb string, args ...string) string {
	if h.HasResumeButton {
		return "it is resumed"
	}

	return "you run " + h.Command(verb, args...)
}

// wasPaused returns a note about the earlier pause that a new one replaces.
func wasPaused(by, reason string) string {
	return fmt.Sprintf(" (previously paused by %s: %s)", text.Line(by), text.Line(reason))
}
