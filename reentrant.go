package lockkeeper

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Reentrant lets a call use the lease that its context already holds, instead of waiting for it. Such a context comes
// from Do or [Lease.Bind], for the same name and client. With any other context, the option changes nothing.
//
// The inner call sends no request. Its lease has the fence, owner, slot, TTL and label of the outer one, and is lost
// with it. Goroutines can share a context, so the inner calls of one lease take turns, unless that lease is a reader's.
// So an inner call passes its own context down: that of its Do, or of Bind after Acquire. The lock is given back
// when the outer lease and all inner ones are released.
//
// An inner call can't exclude more than the outer one does: a Mutex inside a Shared lock or a Semaphore, and a
// Semaphore inside a Shared lock or one with more slots, return an error that matches ErrInvalid.
func Reentrant() Option { return option(func(l *Lock) { l.isReentrant = true }) }

// boundKey is the key for which a boundContext returns itself.
type boundKey struct{}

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

// noteWait reports that a call begins to wait.
func (l *Lock) noteWait(ctx context.Context) {
	cfg := &l.c.cfg
	if cfg.Trace != nil && cfg.Trace.Wait != nil {
		cfg.Trace.Wait(WaitTrace{Name: l.name})
	}
	if l.isReentrant {
		return
	}
	if own := l.leaseIn(ctx); own != nil {
		cfg.Logger.Warn("a call waits for a lock that its own context holds, and may wait for ever"+l.mendFor(own), "name", l.name)
	}
}

// excludesMore reports whether a lease of the same name is too weak for a call of this lock.
func (l *Lock) excludesMore(outer *Lease) bool {
	return l.sharing.tolerance() < outer.lock.sharing.tolerance()
}

// mendFor returns the advice for a call that waits for the lease of its own context.
func (l *Lock) mendFor(own *Lease) string {
	if l.excludesMore(own) {
		return ": release the outer lease first"
	}
	return ": give the inner call the option lockkeeper.Reentrant"
}

// explainOwnHold marks the error of a call whose own context holds the lock.
func (l *Lock) explainOwnHold(ctx context.Context, err error) {
	var held *HeldError
	if !l.isReentrant && errors.As(err, &held) {
		if own := l.leaseIn(ctx); own != nil {
			held.Own, held.mend = true, l.mendFor(own)
		}
	}
}

// A nest has the inner leases of a lease. The client's mutex guards it.
type nest struct {
	inner map[*Lease]struct{} // that are not released, or have inner leases themselves
	turn  chan struct{}       // has a value while one of them has its turn; nil if they take no turns
}

// reenter returns an inner lease of the lease that ctx holds. It returns nil and no error if there is none.
func (l *Lock) reenter(ctx context.Context, how manner) (*Lease, error) {
	for outer := l.leaseIn(ctx); outer != nil; outer = l.leaseIn(ctx) {
		if l.excludesMore(outer) {
			return nil, invalidf("%q: the context shares this lock with other holders, and the call would have to exclude them: release it first", l.name)
		}
		hasTurn, err := outer.awaitTurn(ctx, l, how.wait)
		if err != nil {
			return nil, err
		}
		if !hasTurn {
			continue
		}
		if lease := outer.addInner(l, how.body); lease != nil {
			return lease.applyOptions(ctx, how)
		}
		if ended(ctx) != nil || l.c.isClosed() {
			break
		}
	}
	return nil, nil
}

// awaitTurn waits until no other inner call of the lease has its turn. It returns false if the lease ends first.
func (l *Lease) awaitTurn(ctx context.Context, inner *Lock, wait bool) (bool, error) {
	c := l.lock.c
	c.mu.Lock()
	if l.nest == nil {
		l.nest = &nest{inner: make(map[*Lease]struct{})}
		if !l.IsReader() {
			l.nest.turn = make(chan struct{}, 1)
		}
	}
	turn := l.nest.turn
	c.mu.Unlock()
	if turn == nil {
		return true, nil
	}
	select {
	case turn <- struct{}{}:
		return true, nil
	default:
	}
	if wait {
		inner.noteWait(ctx)
	}
	for long := time.After(longTurnWait); wait; {
		select {
		case turn <- struct{}{}:
			return true, nil
		case <-l.Done():
			return false, nil
		case <-long:
			c.cfg.Logger.Warn("a reentrant call waits for another one with the same context; if that one is its caller, it has to pass down the context of its own lease", "name", inner.name)
		case <-ctx.Done():
			wait = false
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	held := l.heldErrorLocked(c.clock.now())
	held.Own, held.mend = true, ", and another inner call has its turn: if that one is the caller, it has to pass down the context of its own lease"
	return false, inner.failure(ended(ctx), held, nil)
}

// longTurnWait is how long an inner call waits for its turn before the log says so. Short waits are normal.
const longTurnWait = 5 * time.Second

// addInner makes an inner lease for a call that has its turn. It returns nil if the lease has ended meanwhile.
func (l *Lease) addInner(lock *Lock, body bool) *Lease {
	c := l.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.err != nil || l.released || c.closed || l.hold.core.Lease.End() != core.NotEnded {
		l.nest.endTurn()
		return nil
	}
	inner := &Lease{lock: lock, hold: l.hold, outer: l, body: body, turn: l.turn, began: l.began}
	l.nest.inner[inner] = struct{}{}
	return inner
}

func (n *nest) endTurn() {
	if n.turn != nil {
		<-n.turn
	}
}

// applyOptions carries out the options of an inner call that ask for more than the outer lease has.
func (l *Lease) applyOptions(ctx context.Context, how manner) (*Lease, error) {
	c := l.lock.c
	if l.lock.replicas > 0 {
		until := c.endOfCall(ctx, how)
		if err := l.confirm(ctx, until); err != nil {
			l.abandon(ctx, until)
			return nil, l.lock.failure(ended(ctx), nil, err)
		}
	}
	if longest := l.lock.maxHold; longest > 0 {
		c.mu.Lock()
		defer c.mu.Unlock()
		done := l.doneLocked()
		c.start(func() {
			timer := time.NewTimer(longest)
			defer timer.Stop()
			select {
			case <-timer.C:
				l.endOverlong()
			case <-done:
			case <-c.ctx.Done():
			}
		})
	}
	return l, nil
}

// endOverlong ends an inner lease at its WithMaxHold. After the margin it counts as released, as the key of another
// lease would expire then. Otherwise work that hangs would keep its turn and the lock for ever.
func (l *Lease) endOverlong() {
	c := l.lock.c
	l.loseFamily(core.HeldMost)
	if script.Sleep(c.ctx, l.lock.kind.Terms.Margin, nil) != nil || !c.enter() {
		return
	}
	defer c.done()
	c.mu.Lock()
	family := l.familyLocked(nil)
	c.mu.Unlock()
	for _, lease := range family {
		_, _ = lease.release(c.ctx) // its own Release reports the loss
	}
}

// familyLocked appends the lease and all its inner leases.
func (l *Lease) familyLocked(to []*Lease) []*Lease {
	to = append(to, l)
	if l.nest != nil {
		for inner := range l.nest.inner {
			to = inner.familyLocked(to)
		}
	}
	return to
}

// markReleasedLocked records the first release of a lease. It reports whether that was the last lease of the turn, so
// that the lock has to be given back.
func (l *Lease) markReleasedLocked() (isLast bool) {
	l.released = true
	for ; l.released && !l.hasInnerLocked(); l = l.outer {
		if l.outer == nil {
			return true
		}
		delete(l.outer.nest.inner, l)
		l.outer.nest.endTurn()
	}
	return false
}

func (l *Lease) hasInnerLocked() bool { return l.nest != nil && len(l.nest.inner) > 0 }
