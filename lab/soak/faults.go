package main

import (
	"context"
	"fmt"
	"strconv"
	"time"
)

func (n *nemesis) killWorker() action {
	return n.onWorker("worker killed", "", func(ctx context.Context, s *slot) bool {
		n.kill(ctx, s, 0)
		return true
	})
}

// kill, freeze and swallow are faults of a worker. The caller has reserved it.
func (n *nemesis) kill(_ context.Context, s *slot, _ time.Duration) {
	n.fleet.kill(s)
	n.refill(s, false)
}

func (n *nemesis) freeze(ctx context.Context, s *slot, d time.Duration) {
	s.Worker.Stop()
	pause(ctx, d)
	s.Worker.Resume()
}

func (n *nemesis) swallow(ctx context.Context, s *slot, d time.Duration) {
	s.Redis.DropTraffic()
	pause(ctx, d)
	s.Redis.Heal()
}

func (n *nemesis) refill(s *slot, closeFirst bool) {
	if err := n.fleet.fill(s, closeFirst); err != nil {
		n.fail(err)
	}
}

func (n *nemesis) stopWorker() action {
	d := n.ttls(0.2, 3)
	return n.onWorker("worker stopped", lasts(d), func(ctx context.Context, s *slot) bool {
		n.freeze(ctx, s, d)
		return true
	})
}

func (n *nemesis) replaceWorker() action {
	closeFirst := n.rng.IntN(2) == 0
	return n.onWorker("worker ended and replaced", "", func(_ context.Context, s *slot) bool {
		n.fleet.end(s)
		n.refill(s, closeFirst)
		return true
	})
}

func (n *nemesis) killConnections() action {
	return n.command("connections killed by the server", "CLIENT", "KILL", "TYPE", "normal", "USER", workerUser)
}

func (n *nemesis) killSubscriptions() action {
	return n.command("subscriptions killed by the server", "CLIENT", "KILL", "TYPE", "pubsub")
}

func (n *nemesis) flushScripts() action {
	return n.command("scripts flushed", "SCRIPT", "FLUSH")
}

func (n *nemesis) pauseClients() action { return n.clientPause("clients paused", "ALL") }
func (n *nemesis) pauseWrites() action  { return n.clientPause("writes paused", "WRITE") }

func (n *nemesis) clientPause(kind, mode string) action {
	d := n.ttls(0.2, 2)
	a := n.command(kind, "CLIENT", "PAUSE", strconv.FormatInt(d.Milliseconds(), 10), mode)
	return action{kind, lasts(d), func(ctx context.Context) bool {
		done := a.run(ctx)
		if done {
			pause(ctx, d) // so that the fault lasts as long in the journal; healing ends it
		}

		return done
	}}
}

func (n *nemesis) cut() action {
	return n.onNetwork("connections cut", "", func(_ context.Context, s *slot) bool {
		s.Redis.ResetConnections()
		return true
	})
}

func (n *nemesis) hole() action {
	d := n.ttls(0.2, 3)
	return n.onNetwork("silent hole", lasts(d), func(ctx context.Context, s *slot) bool {
		n.swallow(ctx, s, d)
		return true
	})
}

func (n *nemesis) loseReplies() action {
	d := n.ttls(0.2, 2)
	return n.onNetwork("replies lost", lasts(d), func(ctx context.Context, s *slot) bool {
		s.Redis.DropReplies()
		pause(ctx, d)
		s.Redis.Heal()
		return true
	})
}

func (n *nemesis) delay() action {
	by, d := n.ttls(0.02, 0.6), n.ttls(0.5, 3)
	return n.onNetwork("delay", "of "+by.String()+" "+lasts(d), func(ctx context.Context, s *slot) bool {
		s.Redis.Delay(by)
		pause(ctx, d)
		s.Redis.Delay(0)
		return true
	})
}

// slowThenBroken makes a worker's network slow, makes its holds long, and strikes during one:
// just after a late answer to a grant or a renewal. A lease that counted from the answer, and not
// from the request, would then outlive its key.
func (n *nemesis) slowThenBroken() action {
	by, after, d := n.ttls(0.15, 0.4), n.ttls(0, 1), n.ttls(1.2, 3)
	strike, what := n.freeze, "stopped "+lasts(d)
	switch n.rng.IntN(4) {
	case 0:
		strike, what = n.swallow, "in a silent hole "+lasts(d)
	case 1:
		strike, what = n.kill, "killed"
	}

	return n.onNetwork("delay, and then the worst", fmt.Sprintf("%s, then %s", by, what), func(ctx context.Context, s *slot) bool {
		if !s.process.TryLock() {
			return false
		}

		defer s.process.Unlock()
		defer s.Redis.Delay(0)

		s.Redis.Delay(by)
		s.Worker.Tell(lingerLine)
		if n.awaitHolder(ctx, s) {
			pause(ctx, by+after) // the worker hears of its grant, and perhaps renews the lease
			strike(ctx, s, d)
		}

		s.Worker.Tell(goOnLine)
		return true
	})
}

// awaitHolder waits a short time until a worker holds a lock.
func (n *nemesis) awaitHolder(ctx context.Context, s *slot) bool {
	for deadline := time.Now().Add(2 * time.Second); ctx.Err() == nil && time.Now().Before(deadline); {
		for _, lock := range n.Locks {
			if n.holder(lock.Name) == s {
				return true
			}
		}

		pause(ctx, 2*time.Millisecond)
	}

	return false
}

func (n *nemesis) refuse() action {
	d := n.ttls(0.2, 2)
	return n.onNetwork("connections cut and refused", lasts(d), func(ctx context.Context, s *slot) bool {
		s.Redis.RefuseNew(true)
		s.Redis.ResetConnections()
		pause(ctx, d)
		s.Redis.Heal()
		return true
	})
}

// lasts describes how long a fault lasts.
func lasts(d time.Duration) string { return fmt.Sprintf("for %s", d) }
