package schedule

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// ttlSlack is how long before the next tick an extended TTL expires, to allow for clock skew and latency.
const ttlSlack = time.Second

// lengthenTTL extends a guarded run's lock to Config.RunTTL until stop is called. The extension ends before the
// following tick (zero if there is none), so it doesn't add to that tick's delay after a crash.
//
// A margin that the client sets explicitly doesn't grow with the TTL, so all the extra time is available for an outage.
func (s *shared) lengthenTTL(ctx context.Context, lease *lockkeeper.Lease, following time.Time) (stop func()) {
	left := func() time.Duration {
		if following.IsZero() {
			return math.MaxInt64
		}

		return following.Sub(s.cfg.Now()) - ttlSlack
	}
	long := s.cfg.RunTTL
	usual := s.locks.TTL()
	if min(long, left()) <= usual {
		return func() {}
	}

	return goUntilStopped(ctx, func(ctx context.Context) {
		extend := func(ttl time.Duration) {
			// After any other error, either the next renewal requests this TTL or the run is notified of the lost lease.
			if err := lease.Extend(ctx, ttl); errors.Is(err, lockkeeper.ErrInvalid) {
				s.cfg.Logger.Warn("can't apply the run TTL; using the client's TTL", "schedule", s.cfg.Name, "error", err)
			}
		}

		if left() > long {
			extend(long)
		}

		for left() > long && ctx.Err() == nil {
			_ = sleep(ctx, min(left()-long, long)) // sleep in steps, because the wall clock may jump
		}

		extend(max(usual, min(long, left())))
		extend(usual) // this doesn't shorten the time already granted
	})
}
