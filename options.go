package lockkeeper

import (
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// An Option changes one lock.
type Option interface{ apply(*Lock) }

type option func(*Lock)

func (f option) apply(l *Lock) { f(l) }

// WithTTL sets the lock's TTL instead of Config.TTL, with the same rules, but 0 is invalid. If
// Config.Margin is too large for this TTL, the default margin is used.
func WithTTL(ttl time.Duration) Option {
	ttl = roundTTL(ttl)
	return option(func(l *Lock) {
		l.fail(l.c.cfg.checkTTL(ttl))
		l.kind.Terms = core.Terms{TTL: ttl, Margin: l.c.cfg.margin(ttl)}
	})
}

// WithLabel sets the holder's name for people instead of Config.Label.
func WithLabel(label string) Option {
	return option(func(l *Lock) {
		l.fail(checkLabel(label))
		l.label = label
	})
}

// WithMaxWait bounds each Acquire: after d it returns an error that matches
// ErrHeld (or ErrUnavailable) and context.DeadlineExceeded. 0 waits for as long as
// the context allows.
func WithMaxWait(d time.Duration) Option {
	return option(func(l *Lock) {
		if d < 0 {
			l.fail(invalidf("max wait %s: it can't be negative", d))
		}
		l.maxWait = d
	})
}

// WithMaxHold limits each lease to d from its grant on. Then the lease is lost, even if Redis works, and the
// work has the margin to stop. After the margin the client frees the lock, also without a Release. The margin is a tenth
// of the TTL unless Config.Margin is set. 0 is no limit. For the locks of All, the time begins with the last grant.
//
// If the holder dies, its key expires a few seconds after the limit and the margin, or after the TTL if that is sooner. A
// TTL up to the default, and that of an adopted lock, always run out in full.
func WithMaxHold(d time.Duration) Option {
	return option(func(l *Lock) {
		if d < 0 {
			l.fail(invalidf("max hold %s: it can't be negative", d))
		}
		l.maxHold = d
	})
}

// WithReplicas makes an acquire succeed only after n replicas of the server have the lock too, instead
// of Config.Replicas. If they do not have it within a second, or an eighth of the TTL, the lock is given
// back, and the error says so and matches ErrUnavailable. An Election stands by until they are back. It
// costs one more round trip for each hold, and needs the right to WAIT.
//
// This narrows the window in which a failover can lose a lock, and does not close it: the promoted server may
// be one that does not have the lock, and later changes, such as renewals, are not waited for. Fences protect
// the data in any case. If the server has only n replicas, every acquire fails while one is away. Behind
// Sentinel, Config.Sentinel is the better choice.
//
// The Conn has to be a ReplicaWaiter, as those of the adapters are.
func WithReplicas(n int) Option {
	return option(func(l *Lock) {
		l.fail(checkReplicas(l.c.conn, n))
		l.replicas, l.failsOnTooFew = n, true
	})
}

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
