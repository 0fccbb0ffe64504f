package main

import (
	"context"
	"fmt"
	"time"
)

func freeScenarios(s settings) []scenario {
	s2 := func(goroutines int) scenario {
		return freeScenario(s, fmt.Sprintf("S2-%d", goroutines), fmt.Sprintf("free locks, %d goroutines, each with a lock of its own", goroutines),
			"rate", job{Goroutines: goroutines, Keys: 1, For: s.throughput})
	}
	return []scenario{
		freeScenario(s, "S1", "a free lock taken and given back by one goroutine, distinct keys", "p50",
			job{Goroutines: 1, Keys: 64, For: s.free}),
		freeScenario(s, "S1try", "a failed try of a lock that another client holds, one goroutine", "p50",
			job{Goroutines: 1, Keys: 64, For: s.free, Try: true, Others: 1}),
		s2(4),
		freeScenario(s, "S2-4-spawn", "free locks, 4 callers, each cycle on a new goroutine", "rate",
			job{Goroutines: 4, Keys: 1, For: s.throughput, Spawn: true}),
		s2(16), s2(64), s2(512),
	}
}

func cycleColumns() []column {
	return []column{
		{"p50", "p50 µs", 1}, {"p99", "p99 µs", 1}, {"rate", "cycles/s", 0},
		{"requests", "requests/cycle", 2}, {"allocs", "allocations/cycle", 1},
		{"client", "client CPU µs/cycle", 1}, {"redis", "Redis CPU µs/cycle", 1},
		{"stuck", "stuck", 0}, {failedKey, "failed", 0},
	}
}

// freeScenario measures the cycles of a job.
func freeScenario(s settings, name, title, main string, j job) scenario {
	columns := cycleColumns()
	if j.takesTurnsWithRaw() {
		columns = append(columns, column{"raw", "raw p50 µs", 1}, column{"added", "added µs", 1})
	}

	var systems []string
	if !j.Try && j.Lock == (lockKind{}) {
		systems = append(defaultSystems(), "scripts-goredis", "scripts-rueidis")
	}

	free := scenario{
		name: name, title: title, reps: s.reps, systems: systems, main: main, ratio: j.Goroutines > 1, columns: columns,
		byClient: j.Lock == lockKind{},
	}
	if j.Goroutines > 1 {
		free.inTurns = func(ctx context.Context, b *bench, all []system) ([]sample, error) {
			return b.cyclesInTurns(ctx, singleServer, all, j)
		}
	} else {
		free.cell = func(ctx context.Context, b *bench, sys system) (sample, error) { return b.cycles(ctx, sys, j) }
	}

	return free
}

// takesTurnsWithRaw reports whether the raw loop, which has only a mutex, can run in turns with the job.
func (j job) takesTurnsWithRaw() bool { return j.Goroutines == 1 && j.Lock == lockKind{} }

// tryTTL is the TTL of locks that are held for a whole cell without a renewal.
const tryTTL = time.Minute

// cycles measures locks without waiters.
func (b *bench) cycles(ctx context.Context, sys system, j job) (sample, error) {
	got := newSample()
	err := b.withServer(ctx, func(s *server) error {
		j.Kind, j.System, j.Addr, j.TTL, j.Name = "cycles", sys.name, s.addr, lockTTL, "bench"
		if j.Try {
			j.TTL = tryTTL
		}

		if j.takesTurnsWithRaw() {
			j.Beside = sys.raw
		}

		return b.withWorkers(ctx, []job{j}, func(workers []*process) error {
			ctx, cancel := context.WithTimeout(ctx, 2*j.For+setUpWithin)
			defer cancel()

			var r cyclesResult
			before, after, err := s.usageDuringCycles(ctx, workers[0], &r)
			if err != nil {
				return err
			}

			got.addCycles(r)
			got.addServer(after.requests(before, sys), after.cpu-before.cpu, r)
			if j.Beside == "" {
				return nil
			}

			return got.compare(ctx, workers[0])
		})
	})
	return got, err
}

// usageDuringCycles lets a worker do its cycles, and returns the server's counters from before and after them.
func (p primaries) usageDuringCycles(ctx context.Context, worker *process, r *cyclesResult) (before, after usage, err error) {
	if before, err = p.usage(ctx); err != nil {
		return before, after, err
	}

	if err := worker.send("go", nil); err != nil {
		return before, after, err
	}

	if err := worker.receive(ctx, "result", r); err != nil {
		return before, after, err
	}

	after, err = p.usage(ctx)
	return before, after, err
}

func (s *sample) addCycles(r cyclesResult) {
	var times histogram
	times.addSparse(r.Times)
	n := float64(r.Cycles)
	s.set("p50", times.quantile(0.50)/1000)
	s.set("p99", times.quantile(0.99)/1000)
	s.set("rate", n/r.Elapsed.Seconds())
	s.set("allocs", float64(r.Mallocs)/n)
	s.set("client", micros(r.CPU)/n)
	s.set("stuck", float64(r.Stuck))
	s.set(failedKey, float64(r.Failed))
	s.Violations = r.Violations
	s.note(r.Note)
}

func (s *sample) addServer(requests float64, cpu time.Duration, r cyclesResult) {
	s.set("requests", requests/float64(r.Cycles))
	s.set("redis", micros(cpu)/float64(r.Cycles))
}

// compare lets the worker take turns with the raw loop, for the ratio and the difference between the two. A ratio
// between two cells would include disturbances of the machine that hit only one of them.
func (s *sample) compare(ctx context.Context, worker *process) error {
	if err := worker.send("compare", nil); err != nil {
		return err
	}

	var t turns
	if err := worker.receive(ctx, "compared", &t); err != nil {
		return err
	}

	var own, beside histogram
	own.addSparse(t.Times)
	beside.addSparse(t.Beside)
	raw := beside.quantile(0.5)
	s.set(ratioKey, own.quantile(0.5)/raw)
	s.set("raw", raw/1000)
	s.set("added", (own.quantile(0.5)-raw)/1000)
	return nil
}
