package bench

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// tallied runs workers, and returns the Timing of their operations. If an error has ended them early, it
// returns both.
func (b *bench) tallied(ctx context.Context, d time.Duration, clients []*client, workers []worker) (*Timing, error) {
	before := b.measure(ctx, clients)
	t, err := crew(ctx, d, workers)
	timing := newTiming(t, clients, len(workers), b.measure(ctx, clients).cost(before, t.all))
	var failed int64
	for _, c := range clients {
		failed += c.meter.failed.Load()
	}

	if failed > 0 {
		b.note("%s: the client retried %s that failed or timed out", b.now, count(int(failed), "request", "requests"))
	}

	if timing == nil && err == nil {
		b.note("%s: no operation completed within %s", b.now, d.Round(time.Millisecond))
	}

	return timing, err
}

// roundTrip measures the smallest possible script with one goroutine.
func (b *bench) roundTrip(ctx context.Context, d time.Duration) error {
	const script = "return 1"
	sum := sha1.Sum([]byte(script))
	sha := hex.EncodeToString(sum[:])
	return b.with(ctx, 1, ttl, func(clients []*client) (err error) {
		conn := clients[0].meter
		keys := []string{b.keyPrefix() + b.name("round trip")} // on a cluster, the key selects the node
		loading, cancel := context.WithTimeout(ctx, closeWithin)
		defer cancel()

		if _, err := conn.Eval(loading, script, keys, nil); err != nil {
			return err
		}

		b.out.RoundTrip, err = b.tallied(ctx, d, clients, []worker{func(ctx context.Context, log *samples) error {
			requests, cancel := context.WithTimeout(ctx, d+closeWithin)
			defer cancel()

			for log.goesOn() {
				began := time.Now()
				_, err := conn.EvalSha(requests, sha, keys, nil)
				switch {
				case err == nil:
					log.add(began, time.Now())
				case isTrouble(err) && requests.Err() == nil:
					within(50*time.Millisecond, log.over) // the meter ends the run after a long outage
				default:
					return err
				}
			}

			return nil
		}})
		return err
	})
}

// freeLock measures one goroutine that takes and releases a free lock.
func (b *bench) freeLock(ctx context.Context, d time.Duration) error {
	return b.with(ctx, 1, ttl, func(clients []*client) (err error) {
		lock := clients[0].locks.Mutex(b.use("free"))
		b.out.FreeLock, err = b.tallied(ctx, d, clients, []worker{takeAndGive(lock)})
		if b.o.Goroutines == 1 { // the step with many goroutines is left out
			b.out.FreeLockParallel = b.out.FreeLock
		}

		return err
	})
}

// freeLocks does the same with many goroutines, each with its own lock.
func (b *bench) freeLocks(ctx context.Context, d time.Duration) error {
	return b.with(ctx, 1, ttl, func(clients []*client) (err error) {
		var workers []worker
		for _, name := range b.uses("free", b.o.Goroutines) {
			workers = append(workers, takeAndGive(clients[0].locks.Mutex(name)))
		}

		b.out.FreeLockParallel, err = b.tallied(ctx, d, clients, workers)
		return err
	})
}

func takeAndGive(lock *lockkeeper.Lock) worker {
	return func(ctx context.Context, log *samples) error {
		for log.goesOn() {
			began := time.Now()
			lease, err := lock.Acquire(ctx)
			if err != nil {
				return unlessEnded(ctx, err)
			}

			if err := lease.Release(ctx); err != nil {
				return err
			}

			log.add(began, time.Now())
		}

		return nil
	}
}

// unlessEnded returns err, or nil if ctx has ended and so caused the error.
func unlessEnded(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}

	return err
}
