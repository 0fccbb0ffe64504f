package schedule

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// ttlSlack is how long before the following tick a longer TTL ends, since clocks differ and requests take time.
const ttlSlack = time.Second

// lengthenTTL gives the lock of a guarded run Config.RunTTL, until stop is called. The added time never reaches the
// following tick, which is zero if there is none, so a crash delays that tick no more than with the client's TTL.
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

	ctx, cancel := context.WithCancel(ctx)
	extend := func(ttl time.Duration) {
		// After other errors the next renewal asks for this TTL, or the run hears of the loss.
		if err := lease.Extend(ctx, ttl); errors.Is(err, lockkeeper.ErrInvalid) {
			s.cfg.Logger.Warn("can't apply the run TTL; using the client's TTL", "schedule", s.cfg.Name, "error", err)
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		if left() > long {
			extend(long)
		}

		for left() > long && ctx.Err() == nil {
			_ = sleep(ctx, min(left()-long, long)) // in steps, because the wall clock may be set
		}

		extend(max(usual, min(long, left())))
		extend(usual) // Redis keeps the time that it has granted
	})
	return func() {
		cancel()
		wg.Wait()
	}
}
