package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// faultInterval is the time from the start of one fault to the start of the next of the same sort.
const faultInterval = 2 * time.Second

// A nemesis makes the faults of one sort: those of processes, or those of servers and connections.
// The seed decides the faults, but not what the workers do at that moment.
type nemesis struct {
	fleet  *fleet
	redis  *rig.Redis
	engine *flush.Engine
	rng    *rand.Rand
	say    func(format string, args ...any)
	rest   func(ctx context.Context, began time.Time) // waits after a fault

	mu       *sync.Mutex // guards count
	count    map[string]int
	accepted []string // stale writes and acknowledgements that were not refused
}

// A fault is one kind of disturbance. Its run also ends the disturbance.
type fault struct {
	name string
	run  func(n *nemesis, ctx context.Context) error
}

// errMissed is the error of a fault that has found no worker to hit. It is not counted.
var errMissed = errors.New("missed")

var ofProcesses = []fault{
	{"worker frozen before a write", func(n *nemesis, ctx context.Context) error { return n.freeze(ctx, freezeWrite, refusedDB) }},
	{"worker frozen before an acknowledgement", func(n *nemesis, ctx context.Context) error { return n.freeze(ctx, freezeAck, refusedAck) }},
	{"active worker killed", (*nemesis).killActive},
	{"worker killed", func(n *nemesis, _ context.Context) error { return n.fleet.replace(n.any(), n.rng.IntN(2) == 0) }},
	{"active worker stopped", (*nemesis).stopActive},
	{"asked to step down", (*nemesis).stepDown},
}

var ofConnections = []fault{
	{"connections to Redis cut", func(n *nemesis, _ context.Context) error { n.anyOrActive().Redis.ResetConnections(); return nil }},
	{"replies of Redis lost", (*nemesis).loseRedis},
	{"Redis slow", (*nemesis).slowRedis},
	{"Redis killed", (*nemesis).restartRedis},
	{"scripts flushed", func(n *nemesis, ctx context.Context) error {
		_, err := n.redis.Do(ctx, "SCRIPT", "FLUSH")
		return err
	}},
	// Deaf workers do not scan, and the others then scan at the same time as this process.
	{"counters scanned by an operator", func(n *nemesis, ctx context.Context) error {
		_, err := n.engine.Scan(ctx, counterTable)
		return err
	}},
	// One table only, because marking all keys again would repair earlier losses.
	{"keys of a table marked again", func(n *nemesis, ctx context.Context) error {
		_, err := n.engine.Resync(ctx, "chaos_string", nil)
		return err
	}},
}

// ofServers are the faults of a database server, which SQLite does not have.
var ofServers = []fault{
	{"database killed", (*nemesis).restartDatabase},
	{"connections to the database cut", func(n *nemesis, _ context.Context) error { n.anyOrActive().db.ResetConnections(); return nil }},
	{"replies of the database lost", (*nemesis).loseDatabase},
	{"database slow", (*nemesis).slowDatabase},
	{"database killed", (*nemesis).restartDatabase},
}

// run makes one fault after the other until ctx ends. All faults occur once before any is repeated.
// If ctx ends during a fault, run first completes the fault.
func (n *nemesis) run(ctx context.Context, faults []fault) error {
	order := append([]fault(nil), faults...)
	for round := 0; ; round++ {
		if round > 0 { // in the first round, the faults that every run needs come first
			n.rng.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
		}

		for _, f := range order {
			start := time.Now()
			n.say("%s", f.name)
			switch err := f.run(n, context.WithoutCancel(ctx)); {
			case err == nil:
				n.mu.Lock()
				n.count[f.name]++
				n.mu.Unlock()
			case !errors.Is(err, errMissed):
				return fmt.Errorf("%s: %w", f.name, err)
			}

			if n.rest(ctx, start); ctx.Err() != nil {
				return nil
			}
		}
	}
}

func (n *nemesis) any() *slot { return n.fleet.slots[n.rng.IntN(len(n.fleet.slots))] }

// anyOrActive mostly returns the active worker, because a fault of another one does less harm.
func (n *nemesis) anyOrActive() *slot {
	if s, _, _ := n.fleet.current(); s != nil && n.rng.IntN(4) > 0 {
		return s
	}

	return n.any()
}

func (n *nemesis) span(least, most time.Duration) time.Duration { return least + n.upTo(most-least) }

func (n *nemesis) upTo(most time.Duration) time.Duration {
	return time.Duration(n.rng.Int64N(int64(most)))
}

func (n *nemesis) killActive(ctx context.Context) error {
	s, _ := n.fleet.await(ctx, 0, 5*time.Second)
	if s == nil {
		s = n.any()
	}

	_ = pause(ctx, n.upTo(200*time.Millisecond)) // ctx does not end
	return n.fleet.replace(s, n.rng.IntN(3) > 0)
}

// stopActive stops the active worker for longer than its TTL, at any point of its work.
func (n *nemesis) stopActive(ctx context.Context) error {
	s, _ := n.fleet.await(ctx, 0, 5*time.Second)
	if s == nil {
		s = n.any()
	}

	_ = pause(ctx, n.upTo(200*time.Millisecond)) // ctx does not end
	s.Worker.Stop()
	_ = pause(ctx, n.span(ttl*3/2, 3*ttl))
	s.Worker.Resume()
	return nil
}

// freeze stops a deaf worker before a write or before an acknowledgement, and resumes it when another
// worker is active and has had time to write. It tries up to three times, because a batch may have no
// rows, be written in parts, or have only streams.
func (n *nemesis) freeze(ctx context.Context, where, want string) error {
	for range 3 {
		if s, epoch := n.deafActive(ctx); s != nil && n.freezeOne(ctx, s, epoch, where, want) {
			return nil
		}
	}

	return nil
}

// freezeOne freezes one worker, and reports whether it was refused as wanted.
func (n *nemesis) freezeOne(ctx context.Context, s *slot, epoch int64, where, want string) bool {
	for len(s.said) > 0 {
		<-s.said
	}

	s.Worker.Tell(where)
	if s.says(ctx, 3*time.Second, freezing) == "" {
		s.Worker.Tell(neverMind)
		return false
	}

	s.Worker.Stop()
	next, _ := n.fleet.await(ctx, epoch, 15*time.Second)
	if next != nil {
		_ = pause(ctx, n.span(200*time.Millisecond, time.Second)) // ctx does not end
	}

	s.Worker.Resume()
	s.Worker.Tell(goOn)
	said := s.says(ctx, 10*time.Second, refusedDB, refusedAck, wrote)
	s.Worker.Tell(neverMind)
	if said == wrote && next != nil {
		n.accepted = append(n.accepted, fmt.Sprintf("not refused: worker %d was told to %s, and completed its batch of epoch %d after another worker's claim", s.Index+1, where, epoch))
	}

	return said == want
}

// deafActive waits until a deaf worker is active. It replaces active workers that are not deaf.
func (n *nemesis) deafActive(ctx context.Context) (*slot, int64) {
	for range 4 {
		s, epoch := n.fleet.await(ctx, 0, 5*time.Second)
		switch {
		case s == nil:
		case s.deaf:
			return s, epoch
		default:
			if err := n.fleet.replace(s, true); err != nil {
				return nil, 0
			}
		}
	}

	return nil, 0
}

func (n *nemesis) stepDown(ctx context.Context) error {
	_, epoch := n.fleet.await(ctx, 0, 5*time.Second)
	_ = n.engine.StepDown(ctx, epoch) // it may fail while Redis is down, which is a good test too
	return nil
}

func (n *nemesis) loseRedis(ctx context.Context) error { return n.lose(ctx, n.anyOrActive().Redis) }

func (n *nemesis) slowRedis(ctx context.Context) error { return n.slow(ctx, n.anyOrActive().Redis) }

func (n *nemesis) loseDatabase(ctx context.Context) error { return n.lose(ctx, n.anyOrActive().db) }

func (n *nemesis) slowDatabase(ctx context.Context) error { return n.slow(ctx, n.anyOrActive().db) }

// lose makes a proxy drop all replies for some time.
func (n *nemesis) lose(ctx context.Context, way *redistest.Proxy) error {
	way.DropReplies()
	_ = pause(ctx, n.span(300*time.Millisecond, 2*time.Second)) // ctx does not end
	way.Heal()
	return nil
}

// slow makes a proxy delay everything for some time.
func (n *nemesis) slow(ctx context.Context, way *redistest.Proxy) error {
	way.Delay(n.span(20*time.Millisecond, 300*time.Millisecond))
	_ = pause(ctx, n.span(time.Second, 2*time.Second)) // ctx does not end
	way.Delay(0)
	return nil
}

func (n *nemesis) restartRedis(ctx context.Context) error {
	n.redis.Kill()
	_ = pause(ctx, n.upTo(time.Second)) // ctx does not end
	return n.redis.Start()
}

func (n *nemesis) restartDatabase(ctx context.Context) error {
	n.fleet.db.Server.Kill()
	_ = pause(ctx, n.upTo(time.Second)) // ctx does not end
	return n.fleet.db.Server.Restart()
}
