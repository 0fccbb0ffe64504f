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

// A crowd is a worker that is a busy service: its calls for free locks arrive at a fixed rate, also during a fault. The
// other workers wait for each call, so they can't show what a pile of failed calls does.
const (
	crowdRate      = 150 // calls a second
	crowdRoundTrip = 20 * time.Millisecond
	crowdPool      = 20 // the pool size for go-redis and redigo
	crowdPrefix    = "crowd:"
	crowdNames     = 3000 // a name comes again long after its TTL

	// crowdRecovers is how long after the last fault the calls of a crowd have to work again.
	crowdRecovers = 2500 * time.Millisecond
)

// crowdAdapters returns the adapters that work with a topology.
func crowdAdapters(topology string) []string {
	if topology == onCluster {
		return []string{onGoRedis, onRueidis}
	}

	return []string{onGoRedis, onRueidis, onRedigo}
}

// serveCrowd makes the calls of a crowd until ctx ends, and writes down how they have gone.
func (w *worker) serveCrowd(ctx context.Context, link *link, logger *slog.Logger) (err error) {
	w.client, err = lockkeeper.New(link.conn, lockkeeper.Config{Prefix: crowdPrefix + w.Adapter + ":", Logger: logger})
	if err != nil {
		return err
	}

	crowd := &rig.Crowd{Rate: crowdRate, Call: w.callInCrowd, Command: link.ownCommand}
	var running sync.WaitGroup
	running.Go(func() { crowd.Run(ctx) })
	running.Go(func() { w.pulse(ctx) })
	for written := 0; ctx.Err() == nil; pause(ctx, rig.InTime) {
		for _, t := range crowd.Tallies()[written:] {
			if age := time.Since(t.From); age > rig.Moment+rig.InTime {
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

// callInCrowd makes the n-th call of a crowd. The kinds of calls take turns.
func (w *worker) callInCrowd(ctx context.Context, n int) error {
	name := strconv.Itoa(n % crowdNames)
	lock := w.client.Mutex(name)
	if n%10 == 0 { // it waits through every fault
		return lock.Do(ctx, func(context.Context, *lockkeeper.Lease) error { return nil })
	}

	ctx, cancel := context.WithTimeout(ctx, rig.InTime)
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

// silenceCrowds is a long silence for all crowds. The random faults are too short to fill their pools.
func (n *nemesis) silenceCrowds() action {
	d := spellLeast/2 + time.Duration(n.rng.Int64N(int64(spellLeast/2))).Round(time.Millisecond)
	return action{"silence for the crowds", lasts(d), func(ctx context.Context) bool {
		for _, s := range n.fleet.crowds {
			s.Redis.DropTraffic()
		}

		pause(ctx, d)
		for _, s := range n.fleet.crowds {
			s.Redis.Heal()
		}

		return true
	}}
}

// slowRecoveries finds times without faults in which a crowd's calls or its application's commands still fail.
func slowRecoveries(h *history) (found []violation) {
	for _, q := range h.quiets {
		if h.isTooBusy(q.At, q.Until) {
			continue
		}

		from, to := q.At+int64(crowdRecovers), q.Until-int64(rig.InTime+rig.Moment)
		hasStalls := h.stalled(q.At, q.Until) > 0 // then it is enough that the crowd has not stayed down
		for adapter, sum := range h.sumCrowds(from, to) {
			if 10*sum.Working < sum.Calls || !hasStalls && (10*sum.Working < 9*sum.Calls || sum.FailedCommands > 0) {
				found = append(found, violation{at: from, text: fmt.Sprintf("%s after the last fault, %d of %d calls of the crowd on %s worked, and %d commands of its application failed",
					crowdRecovers, sum.Working, sum.Calls, adapter, sum.FailedCommands)})
			}
		}
	}

	return found
}

// mostConnections returns how many connections a crowd may have: a pool for each server, and some to spare, because
// redigo asks all Sentinels for each new connection.
func (h *history) mostConnections() int {
	servers := map[string]int{"": 1, onSentinel: 3, onCluster: 6}[h.Topology]
	return crowdPool*servers + 80
}

// connectionStorms finds crowds that have opened a connection for each failed call.
func connectionStorms(h *history) (found []violation) {
	for adapter, sum := range h.sumCrowds(0, math.MaxInt64) {
		if sum.Connections > h.mostConnections() {
			found = append(found, violation{at: h.zero, text: fmt.Sprintf("the crowd on %s has had %d connections, and may have %d", adapter, sum.Connections, h.mostConnections())})
		}
	}

	return found
}

// sumCrowds adds up the tallies between two times, by adapter.
func (h *history) sumCrowds(from, to int64) map[string]rig.Tally {
	sums := make(map[string]rig.Tally)
	for _, e := range h.events {
		if e.What == tallied && from <= e.At && e.At < to {
			sums[e.Text] = sums[e.Text].Add(*e.Tally)
		}
	}

	return sums
}
