package bench

import (
	"context"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// handOffClients is the number of clients that contend for the lock. It is large enough that others are waiting
// while the previous holder rejoins the wait queue.
const handOffClients = 4

// A handoffTracker records the lock's most recent release.
type handoffTracker struct {
	delay time.Duration // before each release

	mu    sync.Mutex
	by    int           // the releasing worker
	at    time.Time     // zero before the first release
	taken chan struct{} // closed when the lock is next acquired
}

// recordRelease is called just before a worker releases the lock. The returned channel is closed when the lock is
// next acquired.
func (h *handoffTracker) recordRelease(worker int) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.by, h.at, h.taken = worker, time.Now(), make(chan struct{})
	return h.taken
}

// recordAcquire is called when a worker acquires the lock. It returns the time of the last release, and whether
// that was by a different worker.
func (h *handoffTracker) recordAcquire(worker int) (given time.Time, passed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.at.IsZero() {
		return time.Time{}, false
	}

	close(h.taken)
	return h.at, h.by != worker
}

// handOff measures the time from one client's release to the next client's acquisition. A client rejoins the wait
// queue only after another has acquired the lock.
func (b *bench) handOff(ctx context.Context, d time.Duration) error {
	return b.withClients(ctx, handOffClients, ttl, func(clients []*client) (err error) {
		name := b.newLockName("hand-off")
		var workers []worker
		var shared handoffTracker
		for i, c := range clients {
			workers = append(workers, handoffWorker(c.locks.Mutex(name), &shared, i, true))
		}

		b.out.HandOff, err = b.timeWorkers(ctx, d, clients, workers)
		return err
	})
}

// handOffInProcess measures handoffs between goroutines that share a client.
func (b *bench) handOffInProcess(ctx context.Context, d time.Duration) error {
	return b.withClients(ctx, 1, ttl, func(clients []*client) (err error) {
		lock := clients[0].locks.Mutex(b.newLockName("in-process"))
		var workers []worker
		shared := handoffTracker{delay: b.o.inProcessDelay}
		for i := range b.o.Goroutines {
			workers = append(workers, handoffWorker(lock, &shared, i, false))
		}

		b.out.HandOffInProcess, err = b.timeWorkers(ctx, d, clients, workers)
		return err
	})
}

// handoffWorker returns a worker that acquires the lock and releases it immediately. With awaitNext, it then waits
// until another worker has acquired it.
func handoffWorker(lock *lockkeeper.Lock, shared *handoffTracker, number int, awaitNext bool) worker {
	return func(ctx context.Context, log *samples) error {
		for log.isRunning() {
			lease, err := lock.Acquire(ctx)
			if err != nil {
				return ignoreIfCanceled(ctx, err)
			}

			if given, passed := shared.recordAcquire(number); passed {
				log.add(given, time.Now())
			}

			taken := shared.recordRelease(number)
			time.Sleep(shared.delay)
			if err := lease.Release(ctx); err != nil {
				return err
			}

			if !awaitNext {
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
