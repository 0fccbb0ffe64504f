package lockkeeper

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// maxAll limits the locks of one All.
const maxAll = 1000

// All describes several locks that a caller holds together or not at all. They may be of any kind, each with its own
// options, and in different slots of a cluster. [Lease.Of] returns the lease of one name, with its fence. The whole
// lease is over as soon as one of them is.
//
// Callers of All can't deadlock each other, because each takes its locks in the order of their names. That costs a
// round trip for each lock, and the earlier ones are held while a later one is waited for. If one of them is lost
// meanwhile, the wait begins again. After an error, all are given back. The shortest WithMaxWait limits the whole wait.
//
// If a name is there twice, the lock that excludes the most others counts. There may be 1 to 1000 locks, all of this client.
func (c *Client) All(locks ...*Lock) *Lock {
	all := &Lock{c: c}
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

// Of returns the lease of one name of [Client.All], or nil if there is no such name. Any other lease returns itself for
// its own name. Release the whole lease, not its parts.
func (l *Lease) Of(name string) *Lease {
	if l.parts == nil && l.lock.name == name {
		return l
	}
	i, found := slices.BinarySearchFunc(l.parts, name, func(part *Lease, name string) int { return strings.Compare(part.lock.name, name) })
	if !found {
		return nil
	}
	return l.parts[i]
}

// singles returns the leases of each name.
func (l *Lease) singles() []*Lease {
	if l.parts == nil {
		return []*Lease{l}
	}
	return l.parts
}

// acquireAll is acquire for the lock of All.
func (l *Lock) acquireAll(ctx context.Context, how manner) (*Lease, error) {
	for {
		lease, lost, err := l.acquireParts(ctx, how)
		switch {
		case err == nil && lost == nil:
			return lease, nil
		case !errors.Is(lost, ErrLost) || ctx.Err() != nil:
			return nil, cmp.Or(err, lost)
		case !how.wait:
			return nil, lost
		}
		l.c.cfg.Logger.Info("a lock was lost during the wait for the others, so the wait begins again", "name", l.name, "error", lost)
		_ = l.c.clock.sleep(ctx, l.c.clock.now().Add(confirmRest)) // the next attempt reports the end of ctx
	}
}

// acquireParts takes the locks one after the other. lost is why one of them ended before the last was taken. Without
// a lease, it gives all back.
func (l *Lock) acquireParts(parent context.Context, how manner) (whole *Lease, lost, err error) {
	c := l.c
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	whole = &Lease{lock: l, parts: make([]*Lease, 0, len(l.parts))}
	for _, lock := range l.parts {
		var part *Lease
		if part, err = lock.acquire(ctx, how); err != nil {
			break
		}
		whole.parts = append(whole.parts, part)
		part.callAtEnd(cancel)
	}
	if lost = whole.checkParts(); lost == nil && err == nil {
		end := func(err error) { whole.finish(err) }
		for _, part := range whole.parts {
			part.callAtEnd(end)
		}
		return whole, nil, nil
	}
	if errors.Is(lost, ErrClosed) {
		err = ErrClosed
	}
	if len(whole.parts) > 0 {
		for _, lock := range l.parts[len(whole.parts):] {
			if lock.ticket != "" { // the ticket is used up, so no other call can adopt the rest
				c.undo(lock, lock.ticket, core.Loose{})
			}
		}
		c.releaseSoon(context.WithoutCancel(parent), core.Never, func(ctx context.Context) { _ = whole.releaseParts(ctx) })
	}
	return nil, lost, err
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

// checkParts is Err for the lease of All.
func (l *Lease) checkParts() error {
	for _, part := range l.parts {
		if err := part.Err(); err != nil {
			return l.finish(err)
		}
	}
	return nil
}

func (l *Lease) releaseParts(ctx context.Context) error {
	return eachLease(l.parts, func(_ int, part *Lease) error { return part.Release(ctx) })
}

// eachLease calls f for each lease, a few at a time, and joins the errors.
func eachLease(leases []*Lease, f func(i int, lease *Lease) error) error {
	if len(leases) == 1 {
		return f(0, leases[0])
	}
	var calls sync.WaitGroup
	errs, few := make([]error, len(leases)), make(chan struct{}, 16)
	for i, lease := range leases {
		few <- struct{}{}
		calls.Go(func() {
			defer func() { <-few }()
			errs[i] = f(i, lease)
		})
	}
	calls.Wait()
	return errors.Join(errs...)
}
