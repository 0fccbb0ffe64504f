package bench

import (
	"context"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// handOffClients is the number of clients that want the same lock. It is large enough that others wait
// while the last holder gets in line again.
const handOffClients = 4

// A baton records the last release of the lock.
type baton struct {
	delay time.Duration // before each release

	mu    sync.Mutex
	by    int           // the worker
	at    time.Time     // zero before the first release
	taken chan struct{} // closed when the next worker has the lock
}

// give records that a worker is about to release the lock. It returns a channel that is closed when the
// next worker has the lock.
func (h *baton) give(worker int) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.by, h.at, h.taken = worker, time.Now(), make(chan struct{})
	return h.taken
}

// take records that a worker has the lock. It returns the time of the last release, and whether another
// worker has released the lock.
func (h *baton) take(worker int) (given time.Time, passed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.at.IsZero() {
		return time.Time{}, false
	}

	close(h.taken)
	return h.at, h.by != worker
}

// handOff measures the time from one client's release until another client has the lock. After a release, a
// client waits until another one has the lock, and only then gets in line again.
func (b *bench) handOff(ctx context.Context, d time.Duration) error {
	return b.with(ctx, handOffClients, ttl, func(clients []*client) (err error) {
		name := b.use("hand-off")
		var workers []worker
		var shared baton
		for i, c := range clients {
			workers = append(workers, passOn(c.locks.Mutex(name), &shared, i, true))
		}

		b.out.HandOff, err = b.tallied(ctx, d, clients, workers)
		return err
	})
}

// handOffInProcess measures the same between the goroutines of one client.
func (b *bench) handOffInProcess(ctx context.Context, d time.Duration) error {
	return b.with(ctx, 1, ttl, func(clients []*client) (err error) {
		lock := clients[0].locks.Mutex(b.use("in-process"))
		var workers []worker
		shared := baton{delay: b.o.inProcessDelay}
		for i := range b.o.Goroutines {
			workers = append(workers, passOn(lock, &shared, i, false))
		}

		b.out.HandOffInProcess, err = b.tallied(ctx, d, clients, workers)
		return err
	})
}

// passOn returns a worker that takes the lock and releases it at once. With standBack, it then waits until
// another worker has the lock.
func passOn(lock *lockkeeper.Lock, shared *baton, number int, standBack bool) worker {
	return func(ctx context.Context, log *samples) error {
		for log.goesOn() {
			lease, err := lock.Acquire(ctx)
			if err != nil {
				return unlessEnded(ctx, err)
			}

			if given, passed := shared.take(number); passed {
				log.add(given, time.Now())
			}

			taken := shared.give(number)
			time.Sleep(shared.delay)
			if err := lease.Release(ctx); err != nil {
				return err
			}

			if !standBack {
				continue
			}

			select {
			case <-taken:
			case <-log.over:
			}
		}

		return nil
	}
}
