package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// cyclesInTurns measures free locks with all systems on the same servers, and returns a sample for each. Each system has a
// process, and only one of them works at a time. The turns are short, so a change in the machine's speed hits all
// systems alike. The whole takes j.For for each system.
func (b *bench) cyclesInTurns(ctx context.Context, t topology, all []system, j job) (samples []sample, err error) {
	length := time.Duration(len(all)) * j.For
	err = b.withTopology(ctx, t, func(p primaries, addr string) error {
		var jobs []job
		for i, sys := range all {
			jobs = append(jobs, job{
				Kind: "rounds", System: sys.name, Addr: addr, TTL: lockTTL, Name: fmt.Sprintf("b%04d", i),
				Goroutines: j.Goroutines, Spawn: j.Spawn, Keys: j.Keys, For: min(turnLength(j.Goroutines), j.For),
			})
		}

		return b.withWorkersOneByOne(ctx, jobs, func(workers []*process) error {
			ctx, cancel := context.WithTimeout(ctx, length+setUpWithin)
			defer cancel()

			totals := make([]turnTotals, len(all))
			// A further round begins if half of it fits into the time. Its order is random, so that no system always
			// follows the same other one.
			var round time.Duration
			for end := time.Now().Add(length); round == 0 || time.Until(end) > round/2; {
				start := time.Now()
				for _, i := range rand.Perm(len(all)) {
					var r cyclesResult
					before, after, err := p.usageDuringCycles(ctx, workers[i], &r)
					if err != nil {
						return fmt.Errorf("the turn of %s: %w", all[i].name, err)
					}

					totals[i].add(r, after.requests(before, all[i]), after.cpu-before.cpu)
				}

				round = time.Since(start)
			}

			for _, total := range totals {
				samples = append(samples, total.sample())
			}

			return nil
		})
	})
	return samples, err
}

// turnLength grows with the goroutines, so that each of them does several cycles in a turn.
func turnLength(goroutines int) time.Duration {
	const shortest, longest, perGoroutine = 8 * time.Millisecond, 100 * time.Millisecond, 400 * time.Microsecond
	return min(max(shortest, time.Duration(goroutines)*perGoroutine), longest)
}

// withWorkersOneByOne is withWorkers, but starts each worker when the one before is ready. If thousands of goroutines
// warmed up at once, the libraries would run into their timeouts.
func (b *bench) withWorkersOneByOne(ctx context.Context, jobs []job, f func(workers []*process) error) error {
	if len(jobs) == 0 {
		return f(nil)
	}

	return b.withWorkers(ctx, jobs[:1], func(first []*process) error {
		return b.withWorkersOneByOne(ctx, jobs[1:], func(rest []*process) error { return f(append(first, rest...)) })
	})
}

// turnTotals sums up the turns of one system.
type turnTotals struct {
	result   cyclesResult
	rates    []float64 // the cycles a second of each turn
	requests float64
	redisCPU time.Duration
}

// add takes the result of a turn. Its counts of cycles include the earlier turns, but its time, CPU and allocations
// do not.
func (t *turnTotals) add(r cyclesResult, requests float64, redisCPU time.Duration) {
	t.rates = append(t.rates, float64(r.Cycles-t.result.Cycles)/r.Elapsed.Seconds())
	r.Elapsed += t.result.Elapsed
	r.CPU += t.result.CPU
	r.Mallocs += t.result.Mallocs
	t.result = r
	t.requests += requests
	t.redisCPU += redisCPU
}

// sample gives each turn the same weight in the rate. So if the machine stalls, a system loses one turn at most.
func (t *turnTotals) sample() sample {
	got := newSample()
	got.addCycles(t.result)
	got.addServer(t.requests, t.redisCPU, t.result)
	got.set("rate", mean(t.rates))
	return got
}
