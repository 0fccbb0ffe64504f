package bench

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// timeWorkers runs workers and returns their Timing. If one fails, it returns the partial Timing and the error.
func (b *bench) timeWorkers(ctx context.Context, d time.Duration, clients []*client, workers []worker) (*Timing, error) {
	before := b.measure(ctx, clients)
	t, err := runWorkers(ctx, d, workers)
	timing := newTiming(t, clients, len(workers), b.measure(ctx, clients).cost(before, t.all))
	var failed int64
	for _, c := range clients {
		failed += c.meter.failed.Load()
	}

	if failed > 0 {
		b.note("%s: the client retried %s that failed or timed out", b.currentStep, count(int(failed), "request", "requests"))
	}

	if timing == nil && err == nil {
		b.note("%s: no operation completed within %s", b.currentStep, d.Round(time.Millisecond))
	}

	return timing, err
}

// roundTrip measures the smallest possible script with one goroutine.
func (b *bench) roundTrip(ctx context.Context, d time.Duration) error {
	const script = "return 1"
	sum := sha1.Sum([]byte(script))
	sha := hex.EncodeToString(sum[:])
	return b.withClients(ctx, 1, ttl, func(clients []*client) (err error) {
		conn := clients[0].meter
		keys := []string{b.o.Prefix + b.name("round trip")} // on a cluster, the key selects the node
		loading, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()

		if _, err := conn.Eval(loading, script, keys, nil); err != nil {
			return err
		}

		b.out.RoundTrip, err = b.timeWorkers(ctx, d, clients, []worker{func(ctx context.Context, log *samples) error {
			requests, cancel := context.WithTimeout(ctx, d+requestTimeout)
			defer cancel()

			for log.isRunning() {
				began := time.Now()
				_, err := conn.EvalSha(requests, sha, keys, nil)
				switch {
				case err == nil:
					log.add(began, time.Now())
				case isOutage(err) && requests.Err() == nil:
					_ = backoff.Sleep(ctx, 50*time.Millisecond, log.over) // the meter ends the run after a long outage
				default:
					return err
				}
			}

			return nil
		}})
		return err
	})
}

// freeLock measures one goroutine acquiring and releasing an uncontended lock.
func (b *bench) freeLock(ctx context.Context, d time.Duration) error {
	return b.withClients(ctx, 1, ttl, func(clients []*client) (err error) {
		lock := clients[0].locks.Mutex(b.newLockName("free"))
		b.out.FreeLock, err = b.timeWorkers(ctx, d, clients, []worker{acquireAndRelease(lock)})
		if b.o.Goroutines == 1 { // the concurrent step is skipped
			b.out.FreeLockParallel = b.out.FreeLock
		}

		return err
	})
}

// freeLocks is like freeLock with many goroutines, each using its own lock.
func (b *bench) freeLocks(ctx context.Context, d time.Duration) error {
	return b.withClients(ctx, 1, ttl, func(clients []*client) (err error) {
		var workers []worker
		for _, name := range b.newLockNames("free", b.o.Goroutines) {
			workers = append(workers, acquireAndRelease(clients[0].locks.Mutex(name)))
		}

		b.out.FreeLockParallel, err = b.timeWorkers(ctx, d, clients, workers)
		return err
	})
}

func acquireAndRelease(lock *lockkeeper.Lock) worker {
	return func(ctx context.Context, log *samples) error {
		for log.isRunning() {
			began := time.Now()
			lease, err := lock.Acquire(ctx)
			if err != nil {
				return ignoreIfCanceled(ctx, err)
			}

			if err := lease.Release(ctx); err != nil {
				return err
			}

			log.add(began, time.Now())
		}

		return nil
	}
}

// ignoreIfCanceled returns err, or nil if ctx is canceled.
func ignoreIfCanceled(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}

	return err
}
