package lockkeeper

import (
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// An Option configures a [Lock].
type Option interface{ apply(*Lock) }

type option func(*Lock)

func (f option) apply(l *Lock) { f(l) }

// WithTTL overrides Config.TTL for one lock. The same limits apply, except that zero is invalid. If Config.Margin is
// too large for ttl, the default margin is used.
func WithTTL(ttl time.Duration) Option {
	ttl = roundTTL(ttl)
	return option(func(l *Lock) {
		l.fail(l.c.cfg.checkTTL(ttl))
		l.options.Terms = core.Terms{TTL: ttl, Margin: l.c.cfg.margin(ttl)}
	})
}

// WithLabel overrides Config.Label for one lock.
func WithLabel(label string) Option {
	return option(func(l *Lock) {
		l.fail(checkLabel(label))
		l.options.Label = label
	})
}

// WithMaxWait limits how long each [Lock.Acquire] waits. After d, it returns an error that matches
// [context.DeadlineExceeded] and either [ErrHeld] or [ErrUnavailable]. If d is zero, only the context limits the
// wait.
func WithMaxWait(d time.Duration) Option {
	return option(func(l *Lock) {
		if d < 0 {
			l.fail(invalidf("max wait %s: it can't be negative", d))
		}

		l.maxWait = d
	})
}

// WithMaxHold limits each lease to d, measured from acquisition (of the last lock, in a multi-lock). Zero means no
// limit. [Lease.Extend] doesn't move this limit; use [WithExpiry] for that.
//
// After d, the lease is lost even if Redis is healthy. The work has the safety margin to stop, which is TTL/10 unless
// Config.Margin is set. The client then releases the lock, whether or not Release was called. Release frees it
// sooner, and so does [Client.Close] if no work is running under the lease.
//
// If the holder crashes, the lock expires a few seconds after d plus the margin, or after its TTL if that is sooner.
// The full TTL always applies to adopted locks and to TTLs up to [DefaultTTL].
func WithMaxHold(d time.Duration) Option {
	return option(func(l *Lock) {
		if d < 0 {
			l.fail(invalidf("max hold %s: it can't be negative", d))
		}

		l.maxHold = d
	})
}

// WithExpiry ends each lease d after acquisition (of the last lock, in a multi-lock), unless the holder moves that
// expiry with [Lease.Extend]. Use it for work that can hang and has no known duration, and to replace a lock that its
// holder extends by hand.
//
// At the expiry, the lease is lost even if Redis is healthy. As with [WithMaxHold], the work has the safety margin to
// stop, and the client then releases the lock. Until the expiry, the client renews the lease as usual, so a crashed holder
// blocks others only for the TTL.
//
// Make d at least twice as long as the slowest step of the work. During an outage, Extend can wait for up to d/2, and
// that time counts toward the new expiry.
//
// d must be at least 10 ms. A lock can't also have a WithMaxHold limit or be [Reentrant], but a nested call can reenter
// its lease through a separate, reentrant Lock. In a multi-lock, either all locks have the option or none.
func WithExpiry(d time.Duration) Option {
	return option(func(l *Lock) {
		l.fail(checkExpiry(d))
		l.expiry = d
	})
}

// WithReplicas requires n replicas to acknowledge each acquisition, overriding Config.Replicas. The usual timeout is
// one second or TTL/8, whichever is shorter. If too few replicas respond, the lock is released and the error, which
// gives the reason, matches [ErrUnavailable]. An [Election] instead waits for them to recover. With exactly n
// replicas, every acquisition fails while one is down.
//
// This reduces the risk of losing a lock in a failover, but does not eliminate it. The promoted replica may not have
// the lock, and later changes such as renewals don't wait for replicas. Fencing tokens still protect a data store
// that checks them. With Redis Sentinel, prefer Config.Sentinel.
//
// The option adds one round trip per acquisition and requires permission to run WAIT. The Conn must implement
// [ReplicaWaiter], as the adapters do.
func WithReplicas(n int) Option {
	return option(func(l *Lock) {
		l.fail(checkReplicas(l.c.conn, n))
		l.replicas = n
		l.failsOnTooFew = true
	})
}

// Reentrant lets a nested call reuse the lease that its context holds, instead of blocking on it. The context must
// come from [Lock.Do] or [Lease.Bind] for the same name and client. Otherwise the option has no effect.
//
// A nested call does not contact Redis. Its lease inherits the outer lease's fencing token, owner token, slot, TTL,
// expiry and label, and is lost along with it. The lock is held until the outer lease and all nested leases are
// released.
//
// Because goroutines can share a context, nested calls under the same lease run one at a time, unless it holds a
// shared lock. Each nested call must therefore pass down its own context, from its Do or from Bind after Acquire.
//
// A nested call can't upgrade the lock. These combinations fail with [ErrInvalid]:
//
//   - A mutex inside a shared lock or a semaphore.
//   - A semaphore inside a shared lock, or inside a semaphore with more slots.
func Reentrant() Option { return option(func(l *Lock) { l.isReentrant = true }) }
