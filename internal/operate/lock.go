package operate

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// An UnsureError says that Redis did not answer, and may have run the request all the same.
type UnsureError struct{ Err error }

func (e *UnsureError) Error() string { return e.Err.Error() + "; it may be done all the same" }
func (e *UnsureError) Unwrap() error { return e.Err }

// Break takes a lock away from the hold with this fence, and says which process has it now. If it
// refuses, the Refusal has the state of the lock.
func Break(ctx context.Context, locks *lockkeeper.Client, name string, fence lockkeeper.Fence) (string, error) {
	before, err := locks.Queue(ctx, name, 0)
	shown, holder := text.QuoteName(name), monitor.HolderName(before.Holder)
	refuse := func(format string, args ...any) error { return &Refusal{fmt.Sprintf(format, args...), &before} }
	switch {
	case err != nil:
		return "", err
	case !before.Held:
		return "", refuse("%s is free: there is nothing to break", shown)
	case before.Holder.Foreign:
		return "", refuse("another program has %s, and lockkeeper never deletes its key", shown)
	case !fence.Valid():
		return "", refuse("which hold? %s has %s, for %s", holder, shown, text.Duration(monitor.HeldFor(&before)))
	case before.Holder.Fence != fence:
		return "", refuse("no hold of %s has the fence %s now; nothing was broken. %s has it, for %s",
			shown, fence, monitor.HolderLine(before.Holder), text.Duration(monitor.HeldFor(&before)))
	}
	err = sendConfirmed(ctx, locks, name, func() error { return locks.Break(ctx, name, fence) })
	if errors.Is(err, lockkeeper.ErrHeld) || errors.Is(err, lockkeeper.ErrNotHeld) {
		return "", refuse("%s has given up %s meanwhile; nothing was broken", holder, shown)
	}
	var reply *lockkeeper.ReplyError
	switch {
	case errors.As(err, &reply), errors.As(err, new(*UnconfirmedError)):
		return "", err
	case err != nil:
		return "", &UnsureError{err}
	}
	now := "Redis did not say which process has it now"
	if after, err := locks.Queue(ctx, name, 0); err == nil {
		now = nextHolder(&after)
	}
	return fmt.Sprintf("%s is taken from %s; %s\n%s notices at its next renewal, within a third of its TTL, and may go on working until then",
		shown, monitor.HolderLine(before.Holder), now, holder), nil
}

// nextHolder names the holder of a lock after it was broken.
func nextHolder(q *lockkeeper.Queue) string {
	if !q.Held {
		return "no process waits for it, so it is free"
	}
	return monitor.HolderLine(q.Holder) + " has it now"
}
