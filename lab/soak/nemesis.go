package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"
)

// A nemesis injects faults into a round. They come at random times, often several at once.
type nemesis struct {
	*round
	rng     *rand.Rand
	serving sync.Mutex // held by a fault of the server process
	setting sync.Mutex // held by a fault of its settings
	faults  sync.WaitGroup

	mu  sync.Mutex
	err error // an error that ends the round, such as a server that does not start again
}

func newNemesis(r *round) *nemesis {
	return &nemesis{round: r, rng: rand.New(rand.NewPCG(r.Seed, 0))}
}

// meanBetween is the mean time from one fault to the next.
const meanBetween = 600 * time.Millisecond

// An action is a planned fault. Its run reverts the fault after a while, or when ctx ends, and
// reports whether it took effect. The zero value is no fault.
type action struct {
	kind string
	how  string
	run  func(ctx context.Context) bool
}

// A faultKind is an injectable fault. Its plan picks a victim, reserves it, and returns the action, or
// none if another fault has reserved the victim.
type faultKind struct {
	weight int
	loses  bool // it makes the server forget
	plan   func(n *nemesis) action
}

var faultKinds = []faultKind{
	{weight: 4, plan: (*nemesis).killWorker},
	{weight: 8, plan: (*nemesis).stopWorker},
	{weight: 2, plan: (*nemesis).replaceWorker},
	{weight: 2, plan: (*nemesis).killConnections},
	{weight: 2, plan: (*nemesis).killSubscriptions},
	{weight: 2, plan: (*nemesis).floodSubscriptions},
	{weight: 3, plan: (*nemesis).cut},
	{weight: 4, plan: (*nemesis).hole},
	{weight: 4, plan: (*nemesis).loseReplies},
	{weight: 4, plan: (*nemesis).delay},
	{weight: 10, plan: (*nemesis).slowThenBroken},
	{weight: 2, plan: (*nemesis).refuse},
	{weight: 2, plan: (*nemesis).limitConnections},
	{weight: 2, plan: (*nemesis).flushScripts},
	{weight: 2, plan: (*nemesis).busyScript},
	{weight: 2, plan: (*nemesis).pauseClients},
	{weight: 2, plan: (*nemesis).pauseWrites},
	{weight: 3, plan: (*nemesis).stopServer},
	{weight: 3, plan: (*nemesis).restartServer},
	{weight: 2, plan: (*nemesis).slowRestart},
	{weight: 2, plan: (*nemesis).fillMemory},
	{weight: 2, plan: (*nemesis).failDisk},
	{weight: 2, plan: (*nemesis).makeReplica},
	{weight: 2, plan: (*nemesis).makeSilentReplica},
	{weight: 2, plan: (*nemesis).denyScripts},
	{weight: 2, plan: (*nemesis).denyCommand},
	{weight: 2, plan: (*nemesis).denyChannels},
	{weight: 2, plan: (*nemesis).deleteUser},
	{weight: 2, plan: (*nemesis).counterAhead},
	{weight: 3, plan: (*nemesis).clockBack},
	{weight: 10, loses: true, plan: (*nemesis).flushAll},
	{weight: 10, loses: true, plan: (*nemesis).emptyRestart},
	{weight: 10, loses: true, plan: (*nemesis).loseLastWrites},
	{weight: 10, loses: true, plan: (*nemesis).evict},
	{weight: 10, loses: true, plan: (*nemesis).clockForward},
	{weight: 8, loses: true, plan: (*nemesis).deleteLock},
	{weight: 8, loses: true, plan: (*nemesis).overwriteLock},
	{weight: 8, loses: true, plan: (*nemesis).renameLock},
}

// groupFaultKinds are the faults of a group of servers.
var groupFaultKinds = []faultKind{
	{weight: 4, plan: (*nemesis).killWorker},
	{weight: 8, plan: (*nemesis).stopWorker},
	{weight: 2, plan: (*nemesis).replaceWorker},
	{weight: 2, plan: (*nemesis).killSubscriptions},
	{weight: 2, plan: (*nemesis).flushScripts},
	{weight: 3, plan: (*nemesis).cut},
	{weight: 4, plan: (*nemesis).hole},
	{weight: 4, plan: (*nemesis).loseReplies},
	{weight: 4, plan: (*nemesis).delay},
	{weight: 10, plan: (*nemesis).slowThenBroken},
	{weight: 2, plan: (*nemesis).refuse},
	{weight: 15, plan: (*nemesis).killPrimary},
	{weight: 15, plan: (*nemesis).stopPrimary},
	{weight: 15, plan: (*nemesis).cutPrimary},
	{weight: 15, plan: (*nemesis).demotePrimary},
}

// pick returns a random kind of fault, by the weights.
func (n *nemesis) pick() faultKind {
	total, kinds := 0, faultKinds
	if n.group != nil {
		kinds = groupFaultKinds
	}

	for _, k := range kinds {
		if n.Lossy || !k.loses {
			total += k.weight
		}
	}

	at := n.rng.IntN(total)
	for _, k := range kinds {
		if k.loses && !n.Lossy {
			continue
		}

		if at -= k.weight; at < 0 {
			return k
		}
	}

	panic("not reached: the weights add up")
}

// strike makes faults until ctx ends, and then heals everything. It returns when the last fault
// is over.
func (n *nemesis) strike(ctx context.Context) error {
	n.launch(ctx, n.silenceGenerators())
	for {
		pause(ctx, exponential(n.rng, meanBetween))
		if ctx.Err() != nil {
			return n.heal()
		}

		n.launch(ctx, n.pick().plan(n))
	}
}

// blows are the faults of a lull, in which no worker makes new calls. Otherwise the releases of
// later calls would also wake a waiter that a fault has left stranded.
var blows = []func(n *nemesis) action{
	(*nemesis).killWorker, (*nemesis).killWorker, (*nemesis).killSubscriptions, (*nemesis).cut, (*nemesis).restartServer,
}

var groupBlows = []func(n *nemesis) action{
	(*nemesis).killWorker, (*nemesis).killWorker, (*nemesis).killSubscriptions, (*nemesis).cut, (*nemesis).killPrimary,
}

// lastBlow makes some faults at once, and then heals everything.
func (n *nemesis) lastBlow(ctx context.Context) error {
	for range 3 {
		blow := blows[n.rng.IntN(len(blows))]
		if n.group != nil {
			blow = groupBlows[n.rng.IntN(len(groupBlows))]
		}

		n.launch(ctx, blow(n))
	}

	return n.heal()
}

// launch begins a fault.
func (n *nemesis) launch(ctx context.Context, a action) {
	if a.run == nil {
		return
	}

	n.faults.Go(func() {
		from, what := monotonic(), fault
		if !a.run(ctx) {
			what = tried
		}

		n.journal.write(event{What: what, At: from, Until: monotonic(), Kind: a.kind, Text: a.how})
	})
}

// heal waits for the last fault, and repairs everything. It wants several answers of the server:
// a command that a fault has sent to a stopped server may still run, and break the connection of
// heal.
func (n *nemesis) heal() error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	n.faults.Wait()
	n.fleet.heal()
	if n.err != nil {
		return n.err
	}

	if n.group != nil {
		return n.healGroup()
	}

	for answers := 0; answers < 3; {
		err := n.mend(ctx)
		if err == nil {
			answers++
		}

		if ctx.Err() != nil {
			return fmt.Errorf("heal: %w", err)
		}
	}

	return nil
}

func (n *nemesis) fail(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.err == nil {
		n.err = err
	}
}

// ttls returns a random time, between two multiples of the TTL of one of the locks.
func (n *nemesis) ttls(least, most float64) time.Duration {
	ttl := n.Locks[n.rng.IntN(len(n.Locks))].TTL
	return time.Duration((least + (most-least)*n.rng.Float64()) * float64(ttl)).Round(time.Millisecond)
}

// slot picks a victim: mostly the holder of a lock, where a fault matters most, else any
// worker.
func (n *nemesis) slot() *slot {
	if n.rng.Float64() < 0.6 {
		if s := n.holder(n.Locks[n.rng.IntN(len(n.Locks))].Name); s != nil {
			return s
		}
	}

	return n.fleet.slots[n.rng.IntN(len(n.fleet.slots))]
}

// holder returns a worker that holds a lock, by the label of its hold. It is nil if the
// lock is free, or the server does not answer.
func (n *nemesis) holder(name string) *slot {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()

	value := strings.Join(n.liveHolds(ctx, n.spec(name)), " ")
	for _, s := range n.fleet.slots {
		if strings.Contains(value, s.Label()) {
			return s
		}
	}

	return nil
}

// onWorker is a fault of a process.
func (n *nemesis) onWorker(kind, how string, run func(ctx context.Context, s *slot) bool) action {
	s := n.slot()
	if !s.process.TryLock() {
		return action{}
	}

	return action{kind, strings.TrimSpace(how + " of " + s.Worker.Name), func(ctx context.Context) bool {
		defer s.process.Unlock()

		return run(ctx, s)
	}}
}

// onNetwork is a fault of the connections of one worker.
func (n *nemesis) onNetwork(kind, how string, run func(ctx context.Context, s *slot) bool) action {
	s := n.slot()
	if !s.network.TryLock() {
		return action{}
	}

	return action{kind, strings.TrimSpace(how + " of worker " + strconv.Itoa(s.Index+1)), func(ctx context.Context) bool {
		defer s.network.Unlock()

		return run(ctx, s)
	}}
}

// onServer is a fault of the server as a process.
func (n *nemesis) onServer(kind, how string, run func(ctx context.Context) bool) action {
	if !n.serving.TryLock() {
		return action{}
	}

	return action{kind, how, func(ctx context.Context) bool {
		defer n.serving.Unlock()

		// The server is down if it did not start again, and that ends the round.
		return n.server.IsRunning() && run(ctx)
	}}
}

// command is a fault that is one command to the server. Without an answer, because the server is
// down or stopped, it had no effect.
func (n *nemesis) command(kind string, args ...string) action {
	return action{kind, "", func(ctx context.Context) bool { return n.tell(ctx, args...) }}
}

// tell sends a command to the server, and reports whether it was done.
func (n *nemesis) tell(ctx context.Context, args ...string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	_, err := n.redis.do(ctx, args...)
	return err == nil
}
