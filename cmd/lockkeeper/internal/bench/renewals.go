package bench

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// maxAcquirers limits the goroutines that acquire the leases.
const maxAcquirers = 16

// maxBatch is how many renewals the library puts into one request.
const maxBatch = 128

// planRenewals chooses the number of leases and their TTL. A short TTL yields more renewals to measure, but it must
// leave time to send all batches sequentially, and a longer run should survive a 2 s stall.
func (b *bench) planRenewals(d time.Duration) (leases int, leaseTTL time.Duration) {
	var rtt time.Duration
	if t := b.out.RoundTrip; t != nil {
		rtt = time.Duration(t.P50 * 1000)
	}

	leaseTTL = max(min(d/2, ttl), time.Second, 10*rtt).Truncate(time.Millisecond)
	batches := max(1, int(leaseTTL/8/(rtt+time.Millisecond)))
	return min(b.o.Leases, batches*b.perRequest(maxBatch)), leaseTTL
}

// renewals holds many leases, and measures the time and the cost of their renewals.
func (b *bench) renewals(ctx context.Context, d time.Duration) error {
	n, leaseTTL := b.planRenewals(d)
	if n < b.o.Leases {
		b.note("renewing %s instead of %s: at this latency, one connection can't renew more in time",
			count(n, "lease", "leases"), grouped(float64(b.o.Leases)))
	}

	return b.withClients(ctx, 1, leaseTTL, func(clients []*client) error {
		c := clients[0]
		begun := time.Now()
		names := b.newLockNames("held", n)
		leases, err := acquireMany(ctx, c.locks, names, min(maxAcquirers, b.o.Goroutines), d/4)
		if err != nil || ctx.Err() != nil {
			return err
		}

		// The fencing token counters are no longer needed. Shorten their TTL in case this process dies.
		expiring, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()

		if err := b.onKeys(expiring, c.meter, expireFences, names); err != nil {
			return err
		}

		return b.watchRenewals(ctx, watchFor(d-time.Since(begun), leaseTTL), clients, leases, leaseTTL)
	})
}

// watchFor returns how long to measure renewals: the remaining time, but at least half of the TTL. That is enough
// to see some, because leases are renewed after a third of it.
func watchFor(left, leaseTTL time.Duration) time.Duration { return max(left, leaseTTL/2) }

// acquireMany concurrently acquires as many of the named locks as it can within the time limit.
func acquireMany(ctx context.Context, locks *lockkeeper.Client, names []string, goroutines int, within time.Duration) ([]*lockkeeper.Lease, error) {
	leases := make([]*lockkeeper.Lease, len(names))
	var next atomic.Int64
	var workers []worker
	for range goroutines {
		workers = append(workers, func(ctx context.Context, log *samples) error {
			for log.isRunning() {
				i := int(next.Add(1)) - 1
				if i >= len(names) {
					return nil
				}

				lease, err := locks.Mutex(names[i]).Acquire(ctx)
				if err != nil {
					return ignoreIfCanceled(ctx, err)
				}

				leases[i] = lease
			}

			return nil
		})
	}

	_, err := runWorkers(ctx, within, workers)
	return slices.DeleteFunc(leases, func(l *lockkeeper.Lease) bool { return l == nil }), err
}

// watchRenewals measures the client's renewals for d.
func (b *bench) watchRenewals(ctx context.Context, d time.Duration, clients []*client, leases []*lockkeeper.Lease, leaseTTL time.Duration) error {
	meter, log := clients[0].meter, newRenewalLog()
	before := b.measure(ctx, clients)
	begun := time.Now()
	meter.renewals.Store(log)

	_ = backoff.Sleep(ctx, d, nil) // an interrupted step still reports its renewals

	meter.renewals.Store(nil)
	reading, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()

	seen, err := log.read(reading)
	if err != nil {
		return err
	}

	elapsed := time.Since(begun)
	after := b.measure(ctx, clients)
	r := &Renewals{
		Complete: ctx.Err() == nil, Leases: len(leases), TTL: *rounded(leaseTTL.Seconds()), Seconds: *rounded(elapsed.Seconds()),
		Count: seen.renewed, Batches: int(seen.took.n), Failed: seen.failed,
	}
	for _, lease := range leases {
		if lease.Err() != nil {
			r.Lost++
		}
	}

	switch {
	case seen.err != nil && !isOutage(seen.err):
		return seen.err
	case ctx.Err() != nil:
	case r.Lost > 0 && r.Lost == r.Leases: // not an error: the run survives a stall, and the next request detects an outage
		r.Complete = false
		b.note("%s lost: Redis was unresponsive for longer than the TTL of %s", count(r.Lost, "lease was", "leases were"), leaseTTL)
	case r.Count == 0:
		b.note("no renewal was due within %s; increase --duration", d.Round(time.Millisecond))
	}

	if r.Count == 0 {
		return nil
	}

	r.PerBatch = *rounded(float64(r.Count) / float64(r.Batches))
	r.BatchP50, r.BatchP99 = micros(seen.took.percentile(0.50)), micros(seen.took.percentile(0.99))
	r.Cost = after.cost(before, r.Count)
	r.project(seen.busy)
	b.out.Renewals = r
	return nil
}
