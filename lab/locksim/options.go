package locksim

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// settings are the options that all clients of a history share. The zero value has none.
type settings struct {
	ofCalls  bool          // each call draws options of its own
	pause    time.Duration // Config.FailoverPause
	fenceTTL time.Duration
	maxQueue int
	replicas int
	sentinel bool

	awayFrom, awayTo oracle.Time // the replica acknowledges nothing in this time
}

// drawOptions gives a history random options. Each is drawn by itself, so that every pair meets.
func (p *params) drawOptions(rng *rand.Rand) {
	sometimes := func() bool { return rng.IntN(3) == 0 }
	p.ofCalls, p.sentinel = true, sometimes()
	if sometimes() && p.drift == 0 { // a hand-off has a smaller margin than these
		p.ttls[0] = pick(rng, []time.Duration{6, 12}) * time.Second
		for i := range p.margins {
			p.margins[i] = pick(rng, []time.Duration{0, 1500 * time.Millisecond})
		}
	}

	if sometimes() {
		p.pause, p.lossy = slices.Max(p.ttls), rng.IntN(2) == 0
	}

	if sometimes() {
		p.fenceTTL = time.Minute
	}

	if sometimes() {
		p.maxQueue = 1 + rng.IntN(3)
	}

	if sometimes() {
		p.replicas = 1
	}

	if sometimes() {
		from := upTo(rng, p.until)
		p.awayFrom, p.awayTo = oracle.Time(time.Second+from), oracle.Time(time.Second+min(p.until, from+upTo(rng, p.until)))
	}
}

// config returns the settings of a process.
func (p *process) config() lockkeeper.Config {
	sim := p.sim
	cfg := lockkeeper.Config{Prefix: prefix, Margin: p.margin, Label: p.name, FenceTTL: sim.fenceTTL, MaxQueue: sim.maxQueue}
	cfg.Logger = slog.New(slog.DiscardHandler) // every injected fault causes a warning
	if sim.pause > 3*p.margin {
		cfg.TTL, cfg.FailoverPause = sim.pause, sim.pause
	} else if sim.pause > 0 { // the margin fits no TTL of this history
		cfg.TTL, cfg.FailoverPause, cfg.Margin = sim.pause, sim.pause, 0
	}

	cfg.Replicas = sim.replicas
	if sim.sentinel {
		cfg.Sentinel = &lockkeeper.Sentinel{Name: "locksim", Addrs: []string{address}, Dial: sim.server.dialSentinel}
	}

	return cfg
}

// dialSentinel connects to a Sentinel that knows no replica, and so makes no failover.
func (s *server) dialSentinel(context.Context, string, string) (net.Conn, error) {
	client, sentinel := net.Pipe()
	s.sessions.Go(func() {
		for in := bufio.NewReader(sentinel); ; {
			if _, err := readCommand(in); err != nil {
				return
			}

			_, _ = sentinel.Write([]byte("*0\r\n")) // the next read fails too
		}
	})
	return client, nil
}

// callOptions are the options of one call.
type callOptions struct {
	ttl, maxHold, maxWait time.Duration
	expiry                time.Duration
	withReplicas          bool
	slots                 int // of a semaphore, or lockkeeper.MaxSlots for a reader; 0 for a mutex
}

// drawOptions chooses the options of a call.
func (k *worker) drawOptions(c *call, ttl time.Duration) []lockkeeper.Option {
	sometimes := func() bool { return k.sim.ofCalls && k.rng.IntN(4) == 0 }
	if c.ttl = ttl; sometimes() {
		c.maxHold = upTo(k.rng, pick(k.rng, []time.Duration{k.sim.length, ttl}))
	}

	if sometimes() {
		c.maxWait = upTo(k.rng, 500*time.Millisecond)
	}

	options := []lockkeeper.Option{lockkeeper.WithTTL(ttl), lockkeeper.WithMaxHold(c.maxHold), lockkeeper.WithMaxWait(c.maxWait)}
	if c.withReplicas = sometimes(); c.withReplicas {
		options = append(options, lockkeeper.WithReplicas(1))
	}

	return options
}

func (c *call) countsReplicas() bool { return c.withReplicas || c.k.sim.replicas > 0 }

// waitsBehindGrant reports whether the call's process has a lock that no worker knows of, since it waits
// for replicas or came too late for its call. sim.mu must be held.
func (c *call) waitsBehindGrant() bool {
	sim := c.k.sim
	return slices.ContainsFunc(sim.order, func(o *owner) bool {
		return o.p == c.p && o.lock == c.lock && o.learned > 0 && (o.freed == 0 || o.freed >= c.from)
	})
}

// EvalWait implements lockkeeper.ReplicaWaiter, with one replica that is sometimes away.
func (t *tap) EvalWait(ctx context.Context, src string, keys, args []string, _ int, timeout time.Duration) (any, int, error) {
	sim := t.p.sim
	reply, err := t.Eval(ctx, src, keys, args)
	if err != nil {
		return nil, 0, err
	}

	if now := sim.now(); sim.awayFrom <= now && now < sim.awayTo {
		if err := sleep(ctx, min(timeout, time.Duration(sim.awayTo-now))); err != nil || sim.now() < sim.awayTo {
			return reply, 0, err
		}
	}

	sim.mu.Lock()
	defer sim.mu.Unlock()

	sim.owner(t.p, keys[0], args[0]).replicated = true
	if scriptOf(keys, args) == "renew" { // it may confirm a batch of grants
		for i, key := range renewedLocks(keys) {
			sim.owner(t.p, key, args[2*i]).replicated = true
		}
	}

	return reply, 1, nil
}

// checkGrant checks the guarantees of a call's options when it has got its lease.
func (c *call) checkGrant(h *hold) {
	sim := c.k.sim
	margin := marginOf(c.p.margin, c.ttl)
	if c.p.margin == 0 && c.maxHold == 0 && c.expiry == 0 {
		margin = min(margin, time.Second) // see Config.Margin
	}

	lasts := time.Until(h.lease.Deadline())
	left := sim.server.grants(c.lock)[h.Owner].left - lasts
	if left < margin-sim.slack() && !sim.lossy && h.lease.Err() == nil {
		sim.reportViolation(c.p.name, c.lock, fmt.Sprintf("has %s left of a margin of %s", left, margin))
	}

	sim.mu.Lock()
	replicated := h.owner.replicated
	sim.mu.Unlock()
	if c.countsReplicas() && !replicated {
		sim.reportViolation(c.p.name, c.lock, "has a lock that no replica has")
	}
}

// checkMaxHold checks the length of a hold that has ended.
func (c *call) checkMaxHold(h *hold) {
	if held := time.Duration(h.To - h.From); c.maxHold > 0 && held > c.maxHold {
		c.k.sim.reportViolation(c.p.name, c.lock, fmt.Sprintf("has held for %s, with WithMaxHold(%s)", held, c.maxHold))
	}
}

// deadline returns when a call has to end.
func (c *call) deadline(ctx context.Context) oracle.Time { return c.deadlineWith(ctx, 3*time.Second) }

// latestReturn is deadline with the 6 s more that Lock.Try has for replicas on a slow link.
func (c *call) latestReturn(ctx context.Context) oracle.Time {
	if c.countsReplicas() || c.k.sim.sentinel {
		return c.deadlineWith(ctx, 9*time.Second)
	}

	return c.deadline(ctx)
}

func (c *call) deadlineWith(ctx context.Context, maxTry time.Duration) oracle.Time {
	end := oracle.Never
	if at, ok := ctx.Deadline(); ok {
		end = oracle.Time(at.Sub(c.k.sim.zero))
	}

	switch {
	case c.how == byTry:
		return min(end, c.from+oracle.Time(maxTry))
	case c.how != byRun && c.maxWait > 0:
		return min(end, c.from+oracle.Time(c.maxWait))
	}

	return end
}

// features are the options, and the ways in which a call can get a lock. A hold has one of the last three.
var features = []string{
	"FailoverPause", "FenceTTL", "MaxQueue", "Replicas", "Sentinel", "Margin", "WithReplicas", "WithMaxHold", "WithExpiry", "WithMaxWait", "Extend", "Election",
	"free", "handed off", "passed",
}

// countPairs records which features a hold has combined.
func (c *call) countPairs(h *hold) {
	sim := c.k.sim
	sim.mu.Lock()
	defer sim.mu.Unlock()

	passed, queued := h.lease.Owner() != h.Owner, h.owner.place != nil
	has := []bool{
		sim.pause > 0, sim.fenceTTL > 0, sim.maxQueue > 0, sim.replicas > 0, sim.sentinel, c.p.margin > 0, c.withReplicas, c.maxHold > 0, c.expiry > 0, c.maxWait > 0, h.extended, c.how == byRun,
		!passed && !queued, !passed && queued, passed,
	}
	for i := range has {
		for j := range i {
			if has[i] && has[j] {
				sim.pairs[[2]string{features[j], features[i]}] = true
			}
		}
	}
}
