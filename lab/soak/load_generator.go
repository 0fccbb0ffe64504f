package main

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A load generator is a worker that simulates a busy service: it acquires free locks at a fixed rate, even during a
// fault. The other workers wait for each call, so they can't show what a pile of failed calls does.
const (
	generatorRate      = 150 // calls a second
	generatorRoundTrip = 20 * time.Millisecond
	generatorPool      = 20 // the pool size for go-redis and redigo
	generatorPrefix    = "crowd:"
	generatorNames     = 3000 // a name comes again long after its TTL

	// generatorRecovery is how long after the last fault the calls of a load generator have to work again.
	generatorRecovery = 2500 * time.Millisecond
)

// generatorAdapters returns the adapters that work with a topology.
func generatorAdapters(topology string) []string {
	if topology == onCluster {
		return []string{onGoRedis, onRueidis}
	}

	return []string{onGoRedis, onRueidis, onRedigo}
}

// generateLoad makes the calls of a load generator until ctx ends, and writes down how they have gone.
func (w *worker) generateLoad(ctx context.Context, link *link, logger *slog.Logger) (err error) {
	w.client, err = lockkeeper.New(link.conn, lockkeeper.Config{Prefix: generatorPrefix + w.Adapter + ":", UnsafeFailover: true, Logger: logger})
	if err != nil {
		return err
	}

	generator := &rig.LoadGenerator{Rate: generatorRate, Call: w.generateCall, Command: link.ownCommand}
	var running sync.WaitGroup
	running.Go(func() { generator.Run(ctx) })
	running.Go(func() { w.pulse(ctx) })
	for written := 0; ctx.Err() == nil; pause(ctx, rig.SuccessTimeout) {
		for _, t := range generator.Tallies()[written:] {
			if age := time.Since(t.From); age > rig.Moment+rig.SuccessTimeout {
				w.journal.write(event{At: monotonic() - int64(age), What: tallied, Text: w.Adapter, Tally: &t})
				written++
			}
		}
	}

	running.Wait()
	w.close()
	w.checkLibrary()
	return nil
}

// generateCall makes the n-th call of a load generator. The kinds of calls take turns.
func (w *worker) generateCall(ctx context.Context, n int) error {
	name := strconv.Itoa(n % generatorNames)
	lock := w.client.Mutex(name)
	if n%10 == 0 { // it waits through every fault
		return lock.Do(ctx, func(context.Context, *lockkeeper.Lease) error { return nil })
	}

	ctx, cancel := context.WithTimeout(ctx, rig.SuccessTimeout)
	defer cancel()

	take := lock.Try
	switch n % 10 {
	case 1:
		take = lock.Acquire
	case 2:
		take = w.client.Semaphore(name, 3).Try
	case 3:
		take = w.client.All(lock, w.client.Mutex(name+":too")).Acquire
	}

	lease, err := take(ctx)
	if err != nil {
		return err
	}

	return lease.Release(ctx)
}

// silenceGenerators makes Redis unresponsive to all load generators. Random faults are too short to fill their pools.
func (n *nemesis) silenceGenerators() action {
	d := spellLeast/2 + time.Duration(n.rng.Int64N(int64(spellLeast/2))).Round(time.Millisecond)
	return action{"silence for the load generators", lasts(d), func(ctx context.Context) bool {
		for _, s := range n.fleet.generators {
			s.Redis.DropTraffic()
		}

		pause(ctx, d)
		for _, s := range n.fleet.generators {
			s.Redis.Heal()
		}

		return true
	}}
}

// slowRecoveries finds fault-free periods in which a load generator's calls or application commands still fail.
func slowRecoveries(h *history) (found []violation) {
	for _, q := range h.quiets {
		if h.isTooBusy(q.At, q.Until) {
			continue
		}

		from, to := q.At+int64(generatorRecovery), q.Until-int64(rig.SuccessTimeout+rig.Moment)
		hasStalls := h.stalled(q.At, q.Until) > 0 // then it is enough that the load generator has not stayed down
		for adapter, sum := range h.sumTallies(from, to) {
			if 10*sum.Working < sum.Calls || !hasStalls && (10*sum.Working < 9*sum.Calls || sum.FailedCommands > 0) {
				found = append(found, violation{at: from, text: fmt.Sprintf("%s after the last fault, %d of %d calls by the %s load generator succeeded, and %d application commands failed",
					generatorRecovery, sum.Working, sum.Calls, adapter, sum.FailedCommands)})
			}
		}
	}

	return found
}

// mostConnections returns how many connections a load generator may have: a pool for each server, and some to spare,
// because redigo asks all Sentinels for each new connection.
func (h *history) mostConnections() int {
	servers := map[string]int{"": 1, onSentinel: 3, onCluster: 6}[h.Topology]
	return generatorPool*servers + 80
}

// connectionStorms finds load generators that have opened a connection for each failed call.
func connectionStorms(h *history) (found []violation) {
	for adapter, sum := range h.sumTallies(0, math.MaxInt64) {
		if sum.Connections > h.mostConnections() {
			found = append(found, violation{at: h.zero, text: fmt.Sprintf("the %s load generator had %d connections (limit %d)", adapter, sum.Connections, h.mostConnections())})
		}
	}

	return found
}

// sumTallies adds up the tallies between two times, by adapter.
func (h *history) sumTallies(from, to int64) map[string]rig.Tally {
	sums := make(map[string]rig.Tally)
	for _, e := range h.events {
		if e.What == tallied && from <= e.At && e.At < to {
			sums[e.Text] = sums[e.Text].Add(*e.Tally)
		}
	}

	return sums
}
