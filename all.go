package lockkeeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// maxAll limits the locks of one All.
const maxAll = 1000

// All describes several locks that a caller holds together or not at all. They may be of any kind, each with its own
// options, and in different slots of a cluster. [Lease.Of] returns the lease of one name, with its fence. The whole
// lease is over as soon as one of them is.
//
// If all names are free and have no waiters, one request takes them and one releases them. That needs one server or a
// common hash tag, and locks that wait for no replicas. Otherwise All takes its locks in the order of their names, so
// that its callers can't deadlock each other. That costs a round trip for each lock, and the earlier ones are held while
// a later one is waited for. If one of them is lost meanwhile, the wait begins again. After an error, all are given back.
// The shortest WithMaxWait limits the whole wait, and the time of each WithMaxHold begins with the last grant.
//
// If a name is there twice, the lock that excludes the most others counts. There may be 1 to 1000 locks, all of this client.
func (c *Client) All(locks ...*Lock) *Lock {
	all := &Lock{c: c, obtain: obtainAll}
	for _, l := range locks {
		switch {
		case l == nil || l.c != c:
			all.fail(invalidf("All: each lock must come from the same client, and none may be nil"))
			continue
		case l.parts != nil:
			all.parts = append(all.parts, l.parts...)
		default:
			all.parts = append(all.parts, l)
		}
		all.fail(l.err)
		if l.maxWait > 0 && (all.maxWait == 0 || l.maxWait < all.maxWait) {
			all.maxWait = l.maxWait
		}
	}
	slices.SortStableFunc(all.parts, func(a, b *Lock) int {
		return cmp.Or(strings.Compare(a.name, b.name), a.sharing.tolerance()-b.sharing.tolerance())
	})
	all.parts = slices.CompactFunc(all.parts, func(a, b *Lock) bool { return a.name == b.name })
	if n := len(all.parts); n == 0 || n > maxAll {
		all.fail(invalidf("All with %d locks: it takes 1 to %d", n, maxAll))
	}
	names := make([]string, len(all.parts))
	for i, l := range all.parts {
		names[i] = l.name
	}
	all.name = strings.Join(names, ", ")
	return all
}

// obtainAll is the obtainFunc of All.
func obtainAll(ctx context.Context, l *Lock, mode acquireMode) (*Lease, error) {
	mode.defersMaxHold = true
	began := l.c.clock.now()
	parts, busy, err := l.takeFreeParts(ctx, mode)
	switch {
	case parts != nil:
		return l.combineParts(parts), nil
	case err != nil && (ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrClosed)):
		return nil, acquireError(l.name, ended(ctx), nil, err)
	case err != nil: // the time of that request counts for a Try
		mode.until = min(mode.until, began.Add(core.MaxTry))
	}
	for {
		parts, lost, err := l.acquireParts(ctx, mode, busy)
		switch {
		case err == nil && lost == nil:
			return l.combineParts(parts), nil
		case err == nil && errors.Is(lost, ErrLost) && mode.waits && ctx.Err() != nil:
			return nil, fmt.Errorf("lockkeeper: acquire %q: %w: %w", l.name, ended(ctx), lost)
		case !errors.Is(lost, ErrLost) || ctx.Err() != nil:
			return nil, cmp.Or(err, lost)
		case !mode.waits:
			return nil, lost
		}
		l.c.cfg.Logger.Info("a lock was lost during the wait for the others, so the wait begins again", "name", l.name, "error", lost)
		_ = l.c.clock.sleep(ctx, l.c.clock.now().Add(confirmRest)) // the next attempt reports the end of ctx
	}
}

// acquireParts takes the locks one after the other. lost is why one of them ended before the last was taken. If it
// returns any error, it has given all back. busy is as in explainTimeout.
func (l *Lock) acquireParts(parent context.Context, mode acquireMode, busy *Lock) (parts []*Lease, lost, err error) {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	parts = make([]*Lease, 0, len(l.parts))
	for i, lock := range l.parts {
		began := l.c.clock.about()
		mode.reserve = 0
		if later := l.parts[i+1:]; len(later) > 0 { // a free lock takes one round trip, and one that is handed over up to three
			mode.reserve = time.Duration(len(later)) * (3*l.c.transport.link.expectedRoundTrip() + later[0].confirmReserve())
		}
		var part *Lease
		part, err = lock.acquire(ctx, mode)
		if err != nil {
			if isCutOff(err) && parent.Err() != nil { // the call as a whole has started
				err = acquireError(lock.name, ended(parent), nil, nil)
			}
			err = explainTimeout(parent, err, parts, busy, l.c.clock.now().Sub(began))
			break
		}
		parts = append(parts, part)
		part.callAtEnd(cancel)
	}
	for _, part := range parts {
		lost = cmp.Or(lost, part.Err())
	}
	if lost == nil && err == nil {
		return parts, nil, nil
	}
	if errors.Is(lost, ErrClosed) {
		err = ErrClosed
	}
	l.c.abandonParts(parent, parts)
	return nil, lost, err
}

// explainTimeout returns the error of a call whose next lock has failed after the time took. If the call has spent its
// time behind the holders of an earlier lock, those are the reason, and not a request that had no time left. So is
// busy, if not nil: the lock because of which the call has had to take its locks one by one.
func explainTimeout(ctx context.Context, err error, earlier []*Lease, busy *Lock, took time.Duration) error {
	if errors.Is(err, ErrHeld) || !ranOutOfTime(ctx, err, took) || !errors.Is(err, ctx.Err()) {
		return err
	}
	for _, part := range slices.Backward(earlier) {
		if part.wasContended {
			return &HeldError{Name: part.lock.name, Err: ended(ctx)}
		}
	}
	if busy != nil {
		return &HeldError{Name: busy.name, Err: ended(ctx)}
	}
	return err
}

// abandonParts is Lease.abandon for the locks that All has taken so far.
func (c *Client) abandonParts(ctx context.Context, parts []*Lease) {
	if len(parts) == 0 {
		return
	}
	ctx = context.WithoutCancel(ctx)
	until := c.clock.now().Add(maxGiveBack)
	keys := make([]string, len(parts))
	for i, part := range parts {
		keys[i] = part.lock.keys[0]
	}
	c.startWithdrawal(keys, func() { _ = releaseParts(ctx, parts) }) // the TTL frees a lock whose release fails
	c.withdrawals.await(ctx, c.clock, keys[0], until)
}

// combineParts returns the lease of All, and begins the time of WithMaxHold for each of its parts.
func (l *Lock) combineParts(parts []*Lease) *Lease {
	whole := &Lease{lock: l, parts: parts}
	end := func(err error) { whole.finish(err) }
	for _, part := range parts {
		part.startMaxHold()
		part.callAtEnd(end)
	}
	return whole
}

// callAtEnd has f called when the lease is over, or now if it is. It replaces an earlier function.
func (l *Lease) callAtEnd(f func(error)) {
	c := l.lock.c
	c.mu.Lock()
	err := l.err
	l.atEnd = f
	c.mu.Unlock()
	if err != nil {
		f(err)
	}
}
