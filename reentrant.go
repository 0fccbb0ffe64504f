package lockkeeper

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// This file handles a call whose own context already holds the lock. With the option Reentrant, the call gets an inner
// lease, which uses the lock of the outer one. Several inner calls of one lease take turns, unless they are readers.
// Without the option, the call waits for itself, and the log and the error say so.

// withReentry wraps the obtainFunc of a lock that is Reentrant. If the context holds the lock, the call gets an inner
// lease of that one.
func withReentry(obtain obtainFunc) obtainFunc {
	return func(ctx context.Context, l *Lock, mode acquireMode) (*Lease, error) {
		lease, err := l.reenter(ctx, mode)
		if lease != nil || err != nil {
			return lease, err
		}

		if err := checkContext(ctx); err != nil { // it may have been canceled with the outer lease
			return nil, unavailable("acquire", l.name, err)
		}

		return obtain(ctx, l, mode)
	}
}

// reenter returns an inner lease of the lease that ctx holds. It returns nil and no error if there is none.
func (l *Lock) reenter(ctx context.Context, mode acquireMode) (*Lease, error) {
	for outer := l.leaseIn(ctx); outer != nil; outer = l.leaseIn(ctx) {
		if l.excludesMore(outer) {
			return nil, invalidf("%q: the context shares this lock with other holders, and the call would have to exclude them: release it first", l.name)
		}

		hasTurn, err := outer.awaitTurn(ctx, l, mode.waits)
		if err != nil {
			return nil, err
		}

		if !hasTurn {
			continue
		}

		if lease := outer.addInner(l, mode.isReleasedByCall); lease != nil {
			return lease.applyOptions(ctx, mode)
		}

		if contextError(ctx) != nil || l.c.isClosed() {
			break
		}
	}

	return nil, nil
}

// awaitTurn waits until no other inner call of the lease has its turn. It returns false if the lease ends first.
func (l *Lease) awaitTurn(ctx context.Context, inner *Lock, wait bool) (bool, error) {
	c := l.lock.c
	c.mu.Lock()
	if l.nesting == nil {
		l.nesting = &nesting{inner: make(map[*Lease]struct{})}
		if !l.IsReader() {
			l.nesting.turnToken = make(chan struct{}, 1)
		}
	}

	token := l.nesting.turnToken
	c.mu.Unlock()
	if token == nil {
		return true, nil
	}

	select {
	case token <- struct{}{}:
		return true, nil
	default:
	}

	if wait {
		inner.noteWait(ctx)
	}

	for long := time.After(longTurnWait); wait; {
		select {
		case token <- struct{}{}:
			return true, nil
		case <-l.Done():
			return false, nil
		case <-long:
			c.cfg.Logger.Warn("a reentrant call is waiting for another call with the same context; if they are nested, pass down the enclosing lease's context", "name", inner.name)
		case <-ctx.Done():
			wait = false
		}
	}

	c.mu.Lock()
	held := l.heldErrorLocked(c.clock.Now())
	c.mu.Unlock()
	held.Own = true
	held.hint = ", and another inner call has its turn: if that one is the caller, it has to pass down the context of its own lease"
	return false, acquireError(inner.name, contextError(ctx), held, nil)
}

// longTurnWait is how long a nested call waits before the wait is logged. Short waits are normal.
const longTurnWait = 5 * time.Second

// addInner creates the lease for a nested call whose turn has come. It returns nil if the outer lease has ended.
func (l *Lease) addInner(lock *Lock, isReleasedByCall bool) *Lease {
	c := l.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()

	hasEnded := l.err != nil || l.released || c.closed || l.hold.core.Lease.End() != core.NotEnded
	if hasEnded {
		l.nesting.endTurn()
		return nil
	}

	inner := &Lease{lock: lock, hold: l.hold, outer: l, isReleasedByCall: isReleasedByCall, turn: l.turn, began: l.began}
	l.nesting.inner[inner] = struct{}{}
	return inner
}

// applyOptions applies the options of a nested call that are stricter than the outer lease's.
func (l *Lease) applyOptions(ctx context.Context, mode acquireMode) (*Lease, error) {
	if l.lock.replicas > 0 {
		until := l.lock.c.endOfCall(ctx, mode)
		if err := l.confirm(ctx, until); err != nil {
			l.abandon(ctx, until)
			return nil, acquireError(l.lock.name, contextError(ctx), nil, err)
		}
	}

	if !mode.defersMaxHold {
		l.startMaxHold()
	}

	return l, nil
}

// leaseIn returns the innermost lease of this lock that a context holds, or nil.
func (l *Lock) leaseIn(ctx context.Context) *Lease {
	for {
		b, _ := ctx.Value(boundKey{}).(*boundContext)
		if b == nil {
			return nil
		}

		if own := b.lease.Of(l.name); own != nil && own.lock.c == l.c && own.Err() == nil {
			return own
		}

		ctx = b.Context
	}
}

// A nesting tracks a lease's inner leases. The client's mutex guards it.
type nesting struct {
	inner     map[*Lease]struct{} // the inner leases that are not released, or have inner leases themselves
	turnToken chan struct{}       // has a value while one of them has its turn; nil if they take no turns
}

func (n *nesting) endTurn() {
	if n.turnToken != nil {
		<-n.turnToken
	}
}

// appendWithInnerLocked appends the lease and all its inner leases.
func (l *Lease) appendWithInnerLocked(to []*Lease) []*Lease {
	to = append(to, l)
	if l.nesting != nil {
		for inner := range l.nesting.inner {
			to = inner.appendWithInnerLocked(to)
		}
	}

	return to
}

// markReleasedLocked records the first release of a lease. It reports whether the outermost lease and all its inner
// leases are now released, in which case the lock itself must be released.
func (l *Lease) markReleasedLocked() (isLast bool) {
	l.released = true
	l.signalIfStoppedLocked()
	for ; l.released && !l.hasInnerLocked(); l = l.outer {
		if l.outer == nil {
			return true
		}

		delete(l.outer.nesting.inner, l)
		l.outer.nesting.endTurn()
	}

	return false
}

func (l *Lease) hasInnerLocked() bool { return l.nesting != nil && len(l.nesting.inner) > 0 }

// noteWait calls Trace.Wait. It also warns if the call waits for a lock that its own context holds.
func (l *Lock) noteWait(ctx context.Context) {
	c := l.c
	if trace := c.cfg.Trace; trace != nil && trace.Wait != nil {
		trace.Wait(WaitTrace{Name: l.name})
	}

	if l.isReentrant {
		return
	}

	own := l.leaseIn(ctx)
	if own == nil {
		return
	}

	c.cfg.Logger.Warn("possible deadlock: a call is waiting for a lock that its own context holds"+l.hintFor(own), "name", l.name)
}

// excludesMore reports whether a lease of the same name is too weak for a call of this lock.
func (l *Lock) excludesMore(outer *Lease) bool {
	return l.sharing.sharingRank() < outer.lock.sharing.sharingRank()
}

// hintFor returns the advice for a call that waits for the lease of its own context.
func (l *Lock) hintFor(own *Lease) string {
	if l.excludesMore(own) {
		return ": release the outer lease first"
	}

	return ": give the inner call the option lockkeeper.Reentrant"
}

// explainOwnHold marks the error of a call whose own context holds the lock.
func (l *Lock) explainOwnHold(ctx context.Context, err error) {
	if l.isReentrant || l.parts != nil {
		return
	}

	if own := l.leaseIn(ctx); own != nil {
		if held, ok := errors.AsType[*HeldError](err); ok {
			held.Own = true
			held.hint = l.hintFor(own)
		}
	}
}
