package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

func holdScenarios(s settings) []scenario {
	hold := func(name, title string, systems []string, burning bool) scenario {
		return scenario{
			name: name, title: title, reps: 1, main: "client", systems: systems,
			capable: func(sys system) bool { return sys.kind != rawLoop }, // the raw loops renew nothing
			columns: []column{
				{"client", "client CPU s/min", 2}, {"redis", "Redis CPU s/min", 2}, {"requests", "requests/s", 0},
				{"goroutines", "goroutines", 0}, {"resident", "RSS MiB", 1}, {"lost", "leases lost", 0},
				{"stuck", "lock calls stuck at first", 0}, {"taken", "taken/s at first", 0},
			},
			cell: func(ctx context.Context, b *bench, sys system) (sample, error) { return b.hold(ctx, sys, s, burning) },
		}
	}
	title := fmt.Sprintf("holding %s locks of TTL %s for %s, renewed", rig.Thousands(s.leases), s.holdTTL, s.hold)
	return []scenario{
		hold("S5", title, s.holders, false),
		hold("S5busy", title+", beside a busy loop on every CPU", s.busy, true),
	}
}

// hold measures the cost of many held locks.
func (b *bench) hold(ctx context.Context, sys system, set settings, burning bool) (sample, error) {
	got := newSample()
	err := b.withServer(ctx, func(s *server) (err error) {
		if burning {
			burner, err := startWorker(job{Kind: "burn"})
			if err != nil {
				return err
			}
			defer burner.Kill()

			if err := burner.receive(ctx, "ready", nil); err != nil {
				return err
			}
		}

		j := job{Kind: "hold", System: sys.name, Addr: s.addr, TTL: set.holdTTL, Name: "bench", Keys: set.leases, For: set.hold}
		return b.withWorkers(ctx, []job{j}, func(workers []*process) error {
			ctx, cancel := context.WithTimeout(ctx, set.hold+2*setUpWithin)
			defer cancel()

			return b.watchHolder(ctx, s, sys, workers[0], set.hold, &got)
		})
	})
	return got, err
}

func (b *bench) watchHolder(ctx context.Context, s *server, sys system, holder *process, length time.Duration, got *sample) error {
	before, err := s.usage(ctx)
	if err != nil {
		return err
	}

	if err := holder.send("go", nil); err != nil {
		return err
	}

	if err := holder.receive(ctx, "held", nil); err != nil {
		return err
	}

	after, err := s.usage(ctx)
	if err != nil {
		return err
	}

	if err := holder.send("probe", nil); err != nil {
		return err
	}

	var r holdResult
	if err := holder.receive(ctx, "result", &r); err != nil {
		return err
	}

	got.set("client", r.CPU.Seconds()/length.Minutes())
	got.set("redis", (after.cpu-before.cpu).Seconds()/length.Minutes())
	got.set("requests", after.requests(before, sys)/length.Seconds())
	got.set("goroutines", float64(r.Goroutines))
	got.set("resident", float64(r.Resident)/(1<<20))
	got.set("lost", float64(r.Lost))
	got.set("stuck", float64(r.Stuck))
	got.set("taken", r.TakenPerSecond)
	got.Violations = r.Violations
	got.note(r.Note)
	return nil
}

func stallScenarios(s settings) []scenario {
	return []scenario{{
		name: "S8", title: fmt.Sprintf("Redis is paused for %s while a client asks for a free lock", s.stall),
		reps: s.reps, main: "late", systems: append(defaultSystems(), "rueidislock-loop"),
		columns: []column{
			{"late", "end of the stall to locked ms", 2},
			{"stuck", fmt.Sprintf("stuck after %s (share)", s.stuckAfter), 2},
		},
		cell: func(ctx context.Context, b *bench, sys system) (sample, error) { return b.stall(ctx, sys, s) },
	}}
}

// stall pauses the server, makes the worker ask for a lock, and resumes the server.
func (b *bench) stall(ctx context.Context, sys system, set settings) (sample, error) {
	got := newSample()
	err := b.withServer(ctx, func(s *server) error {
		j := job{Kind: "stall", System: sys.name, Addr: s.addr, TTL: lockTTL, Name: "bench", For: set.stuckAfter}
		return b.withWorkers(ctx, []job{j}, func(workers []*process) error {
			ctx, cancel := context.WithTimeout(ctx, set.stuckAfter+setUpWithin)
			defer cancel()

			if err := pause(ctx, s); err != nil {
				return err
			}

			err := workers[0].send("go", nil)
			time.Sleep(set.stall)
			resumed := b.clock.now()
			s.Resume()
			if err != nil {
				return err
			}

			var r stallResult
			if err := workers[0].receive(ctx, "result", &r); err != nil {
				return err
			}

			got.set("stuck", 1)
			if r.LockedAt != 0 {
				got.set("stuck", 0)
				got.set("late", float64(r.LockedAt-resumed)/1e6)
			}

			got.Violations = r.Violations
			got.note(r.Note)
			return nil
		})
	})
	return got, err
}
