package operate

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// An UnknownOutcomeError means that Redis didn't respond, but may still have executed the request.
type UnknownOutcomeError struct{ Err error }

func (e *UnknownOutcomeError) Error() string {
	return e.Err.Error() + "; the request may still have taken effect"
}
func (e *UnknownOutcomeError) Unwrap() error { return e.Err }

// Break revokes only the hold with the given fencing token, and reports who holds the lock afterwards. A Refusal from
// Break includes the lock's state.
func Break(ctx context.Context, locks *lockkeeper.Client, name string, fence lockkeeper.Fence) (string, error) {
	q, err := readBreakable(ctx, locks, name)
	if err != nil {
		return "", err
	}

	if q.LostFence.Valid() {
		return reopen(ctx, locks, q, fence)
	}

	hold, found := monitor.FindHold(q, fence)
	shown := text.QuoteName(name)
	switch {
	case !fence.Valid():
		return "", refuseBreak(q, "a fencing token is required: %s", describeHolders(q, shown, monitor.HolderName))
	case q.Holder.Group > 0 && q.Holder.Fence == fence:
		return "", refuseBreak(q, "fencing token %s refers to all holders of %s; nothing was broken. %s", fence, shown, describeHolders(q, "it", monitor.HolderLine))
	case !found && !monitor.MayHaveMoreHolds(q):
		return "", refuseBreak(q, "no current holder of %s has fencing token %s; nothing was broken. %s", shown, fence, describeHolders(q, "it", monitor.HolderLine))
	case !found: // the list is truncated, but Client.Break searches all holders
		hold.Holder = lockkeeper.Holder{Label: "a holder", Fence: fence}
	}

	holder := monitor.HolderLabel(hold.Holder)
	now, err := sendBreak(ctx, locks, q, fence, holder)
	if err != nil {
		return "", err
	}

	warning := holder + " will notice at its next renewal, within a third of its TTL, and may keep working until then"
	if monitor.IsTicket(hold.Holder) {
		warning = "the ticket can no longer be adopted"
	}

	return fmt.Sprintf("%s was revoked from %s; %s\n%s", shown, monitor.HolderLine(hold.Holder), now, warning), nil
}

// reopen opens a lock that is closed because Redis lost it.
func reopen(ctx context.Context, locks *lockkeeper.Client, q *lockkeeper.Queue, fence lockkeeper.Fence) (string, error) {
	if fence != q.LostFence {
		return "", refuseBreak(q, "%s", monitor.DescribeClosed(q))
	}

	now, err := sendBreak(ctx, locks, q, fence, "the lost lease")
	if err != nil {
		return "", err
	}

	return fmt.Sprintf("%s was reopened; %s\nits last holder may keep working until its next renewal", text.QuoteName(q.Name), now), nil
}

// BreakAll revokes all holds of a lock. fence is the group's fencing token, which stays valid until the lock is free.
// For a single holder without a group, it is equivalent to Break.
func BreakAll(ctx context.Context, locks *lockkeeper.Client, name string, fence lockkeeper.Fence) (string, error) {
	q, err := readBreakable(ctx, locks, name)
	if err != nil {
		return "", err
	}

	shown := text.QuoteName(name)
	switch {
	case q.Holder.Group == 0:
		return Break(ctx, locks, name, fence)
	case !fence.Valid():
		return "", refuseBreak(q, "the group's fencing token is required: %s", describeHolders(q, shown, monitor.HolderName))
	case q.Holder.Fence != fence:
		return "", refuseBreak(q, "fencing token %s does not refer to all holders of %s; nothing was broken. %s", fence, shown, describeHolders(q, "it", monitor.HolderLine))
	}

	now, err := sendBreak(ctx, locks, q, fence, "every holder")
	if err != nil {
		return "", err
	}

	return fmt.Sprintf("%s was revoked from %s; %s\neach holder will notice at its next renewal, within a third of its TTL, and may keep working until then",
		shown, monitor.HoldersLine(q), now), nil
}

// readBreakable returns the state of a lock, or a Refusal if it is free or belongs to another program.
func readBreakable(ctx context.Context, locks *lockkeeper.Client, name string) (*lockkeeper.Queue, error) {
	q, err := monitor.ReadQueue(ctx, locks, name, 0)
	if err != nil {
		return nil, err
	}

	if refusal := RefuseUnbreakable(&q); refusal != nil {
		return nil, refusal
	}

	return &q, nil
}

// RefuseUnbreakable returns a Refusal if the lock is free or foreign, and otherwise nil.
func RefuseUnbreakable(q *lockkeeper.Queue) *Refusal {
	switch name := text.QuoteName(q.Name); {
	case !q.Held && !q.LostFence.Valid():
		return refuseBreak(q, "%s is free: there is nothing to break", name)
	case q.Holder.Foreign:
		return refuseBreak(q, "%s holds %s, and lockkeeper never deletes its key", monitor.HolderLabel(q.Holder), name)
	}

	return nil
}

func refuseBreak(q *lockkeeper.Queue, format string, args ...any) *Refusal {
	return &Refusal{fmt.Sprintf(format, args...), q}
}

// sendBreak revokes the hold or group with the given fencing token, and describes who holds the lock afterwards.
func sendBreak(ctx context.Context, locks *lockkeeper.Client, q *lockkeeper.Queue, fence lockkeeper.Fence, holder string) (now string, err error) {
	err = sendConfirmed(ctx, locks, q.Name, func() error { return locks.Break(ctx, q.Name, fence) })
	switch {
	case errors.Is(err, lockkeeper.ErrHeld), errors.Is(err, lockkeeper.ErrNotHeld):
		return "", refuseBreak(q, "%s no longer holds %s; nothing was broken", holder, text.QuoteName(q.Name))
	case errors.As(err, new(*lockkeeper.ReplyError)), errors.As(err, new(*UnconfirmedError)):
		return "", err
	case err != nil:
		return "", &UnknownOutcomeError{err}
	}

	after, err := locks.Queue(ctx, q.Name, 0)
	switch {
	case err != nil:
		return "could not read the current holder from Redis", nil
	case !after.Held:
		return "the lock is now free", nil
	case len(after.Holds) > 1:
		return monitor.HoldersLine(&after) + " now hold it", nil
	}

	return monitor.HoldersLine(&after) + " now holds it", nil
}

// describeHolders returns a sentence that names a lock's holders. describe formats the holder if there is only one.
func describeHolders(q *lockkeeper.Queue, lock string, describe func(lockkeeper.Holder) string) string {
	holds := monitor.Holds(q)
	if len(holds) > 1 {
		return fmt.Sprintf("%s hold %s", monitor.HoldersLine(q), lock)
	}

	return fmt.Sprintf("%s has held %s for %s", describe(holds[0].Holder), lock, text.Duration(monitor.HeldFor(q)))
}
