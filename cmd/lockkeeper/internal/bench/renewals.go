package bench

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// takers is the largest number of goroutines that take the leases.
const takers = 16

// maxBatch is how many renewals the library puts into one request.
const maxBatch = 128

// terms returns how many leases to hold, and their TTL. A short TTL gives many renewals to measure. But each
// lease has to be renewed in time, although the batches go out one after the other, and a longer run should
// survive a stall of 2 s.
func (b *bench) terms(d time.Duration) (leases int, term time.Duration) {
	var rtt time.Duration
	if t := b.out.RoundTrip; t != nil {
		rtt = time.Duration(t.P50 * 1000)
	}

	term = max(min(d/2, ttl), time.Second, 10*rtt).Truncate(time.Millisecond)
	batches := max(1, int(term/8/(rtt+time.Millisecond)))
	return min(b.o.Leases, batches*b.perRequest(maxBatch)), term
}

// renewals holds many leases, and measures the time and the cost of their renewals.
func (b *bench) renewals(ctx context.Context, d time.Duration) error {
	n, term := b.terms(d)
	if n < b.o.Leases {
		b.note("renewing %s instead of %s: at this latency, one connection can't renew more in time",
			count(n, "lease", "leases"), grouped(float64(b.o.Leases)))
	}

	return b.with(ctx, 1, term, func(clients []*client) error {
		c := clients[0]
		begun := time.Now()
		names := b.uses("held", n)
		leases, err := takeMany(ctx, c.locks, names, min(takers, b.o.Goroutines), d/4)
		if err != nil || ctx.Err() != nil {
			return err
		}

		// The locks no longer need their fence counters. If this process dies, they should expire soon.
		expiring, cancel := context.WithTimeout(ctx, closeWithin)
		defer cancel()

		if err := b.onKeys(expiring, c.meter, expireFences, names); err != nil {
			return err
		}

		return b.watchRenewals(ctx, watchFor(d-time.Since(begun), term), clients, leases, term)
	})
}

// watchFor returns how long to watch the renewals: for the rest of the time, but at least for half of the TTL.
// Since a lease is renewed after a third of its TTL, that is enough to see some renewals.
func watchFor(left, term time.Duration) time.Duration { return max(left, term/2) }

// takeMany takes the locks with several goroutines, or as many of them as it can in the time.
func takeMany(ctx context.Context, locks *lockkeeper.Client, names []string, goroutines int, within time.Duration) ([]*lockkeeper.Lease, error) {
	leases := make([]*lockkeeper.Lease, len(names))
	var next atomic.Int64
	var workers []worker
	for range goroutines {
		workers = append(workers, func(ctx context.Context, log *samples) error {
			for log.goesOn() {
				i := int(next.Add(1)) - 1
				if i >= len(names) {
					return nil
				}

				lease, err := locks.Mutex(names[i]).Acquire(ctx)
				if err != nil {
					return unlessEnded(ctx, err)
				}

				leases[i] = lease
			}

			return nil
		})
	}

	_, err := crew(ctx, within, workers)
	return slices.DeleteFunc(leases, func(l *lockkeeper.Lease) bool { return l == nil }), err
}

// watchRenewals measures the client's renewals for d.
func (b *bench) watchRenewals(ctx context.Context, d time.Duration, clients []*client, leases []*lockkeeper.Lease, term time.Duration) error {
	meter, log := clients[0].meter, newRenewalLog()
	before := b.measure(ctx, clients)
	begun := time.Now()
	meter.renewals.Store(log)
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
	case <-ctx.Done():
	}

	meter.renewals.Store(nil)
	reading, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeWithin)
	defer cancel()

	seen, err := log.read(reading)
	if err != nil {
		return err
	}

	elapsed := time.Since(begun)
	after := b.measure(ctx, clients)
	r := &Renewals{
		Complete: ctx.Err() == nil, Leases: len(leases), TTL: *rounded(term.Seconds()), Seconds: *rounded(elapsed.Seconds()),
		Count: seen.renewed, Batches: int(seen.took.n), Failed: seen.failed,
	}
	for _, lease := range leases {
		if lease.Err() != nil {
			r.Lost++
		}
	}

	switch {
	case seen.err != nil && !isTrouble(seen.err):
		return seen.err
	case ctx.Err() != nil:
	case r.Lost > 0 && r.Lost == r.Leases: // no error: the run goes on after a stall, and the next request notices an outage
		r.Complete = false
		b.note("%s lost: Redis was unresponsive for longer than the TTL of %s", count(r.Lost, "lease was", "leases were"), term)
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
