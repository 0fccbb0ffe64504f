package main

import (
	"context"
	"fmt"
	"time"
)

func semaphoreScenarios(s settings) []scenario {
	names := []string{sortedSetName, "lockkeeper-rueidis", "lockkeeper-goredis"}
	capable := func(sys system) bool { return sys.hasSemaphore }
	busy := crowd{
		processes: 4, clients: 64, goroutines: 1, per: "client", settle: s.slotsSettle, length: s.slotsBusy,
		lock: lockKind{Slots: 5}, holdFor: 20 * time.Millisecond,
	}
	var times, ratios []column
	for _, v := range freeSlotVariants() {
		times = append(times, column{v.name, v.name + " µs", 1})
		if v.lock.Slots > 0 {
			ratios = append(ratios, column{v.ratioKey(), v.name + " ÷ mutex", 2})
		}
	}

	return []scenario{
		{
			name: "S9", title: "a semaphore of 5 slots that are held for 20 ms; 64 clients, each with its own connections, in 4 processes",
			reps: s.reps, systems: names, capable: capable, main: "max wait", cell: busy.measure,
			columns: []column{
				{"max wait", "max wait ms", 0}, {"acquisitions", "holds/s", 0}, {"per acquisition", "requests/hold", 2},
				{"without keep-alives", "without keep-alives", 2},
				{"jain", "Jain", 3}, {"client", "client CPU µs/hold", 0}, {"redis", "Redis CPU µs/hold", 0}, {failedKey, "failed", 0},
			},
		},
		{
			name: "S10", title: "Redis CPU per cycle of one goroutine: a free mutex, and a free slot of a semaphore, alone and beside other holders",
			reps: s.reps, systems: names, capable: capable, main: times[0].Key, columns: append(times, ratios...),
			cell: func(ctx context.Context, b *bench, sys system) (sample, error) {
				return b.measureFreeSlots(ctx, sys, s.rounds)
			},
		},
	}
}

// A freeSlotVariant is one of the locks whose costs S10 compares.
type freeSlotVariant struct {
	name   string
	lock   lockKind
	others int // holders
}

// freeSlotVariants returns the mutex first, with which the others are compared.
func freeSlotVariants() []freeSlotVariant {
	return []freeSlotVariant{
		{"mutex", lockKind{}, 0},
		{"alone", lockKind{Slots: 5}, 0},
		{"beside 2", lockKind{Slots: 5}, 2},
		{"beside 1,000", lockKind{Slots: 2000}, 1000},
	}
}

func (v freeSlotVariant) ratioKey() string { return "ratio " + v.name }

// roundLength is how long one variant runs before the next has its turn.
const roundLength = 25 * time.Millisecond

// measureFreeSlots lets the variants take turns on one server, so that a disturbance of the machine hits all of them.
func (b *bench) measureFreeSlots(ctx context.Context, sys system, rounds int) (sample, error) {
	got, variants := newSample(), freeSlotVariants()
	err := b.withServer(ctx, func(s *server) error {
		var jobs []job
		for i, v := range variants {
			jobs = append(jobs, job{
				Kind: "rounds", System: sys.name, Addr: s.addr, TTL: tryTTL, Name: fmt.Sprint("bench", i),
				Lock: v.lock, Others: v.others, Goroutines: 1, Keys: 1, For: roundLength,
			})
		}

		return b.withWorkers(ctx, jobs, func(workers []*process) error {
			ctx, cancel := context.WithTimeout(ctx, setUpWithin)
			defer cancel()

			cpu, results := make([]time.Duration, len(workers)), make([]cyclesResult, len(workers))
			for range rounds {
				for i, worker := range workers {
					before, after, err := s.usageDuringCycles(ctx, worker, &results[i])
					if err != nil {
						return err
					}

					cpu[i] += after.cpu - before.cpu
				}
			}

			for i, v := range variants {
				got.set(v.name, micros(cpu[i])/float64(results[i].Cycles))
				if i > 0 {
					got.set(v.ratioKey(), got.Values[v.name]/got.Values[variants[0].name])
				}

				got.Violations += results[i].Violations
				got.note(results[i].Note)
			}

			return nil
		})
	})
	return got, err
}

func multiScenarios(s settings) []scenario {
	free := func(names int) scenario {
		return freeScenario(s, fmt.Sprintf("S11-%d", names), fmt.Sprintf("a free lock of %d names taken and given back by one goroutine", names),
			"p50", job{Lock: lockKind{Names: names}, Goroutines: 1, Keys: 64, For: s.free})
	}
	busy := crowd{processes: 8, clients: 8, goroutines: 1, per: "process", settle: s.settle, length: s.processes, lock: lockKind{Names: 2}}
	all := []scenario{free(2), free(8), {
		name: "S11w", title: "one lock of 2 names, 8 processes of one goroutine; a hand-off goes to another process",
		reps: s.reps, main: "handoffs", cell: busy.measure,
		columns: []column{
			{"handoffs", "hand-offs/s", 0}, {"acquisitions", "acquisitions/s", 0}, {"requests", "requests/hand-off", 2},
			{"jain", "Jain", 3}, {"max wait", "max wait ms", 1}, {failedKey, "failed", 0},
		},
	}}
	for i := range all {
		all[i].systems = []string{"redislock-tuned", "lockkeeper-rueidis", "lockkeeper-goredis"}
		all[i].capable = func(sys system) bool { return sys.hasMulti }
	}

	return all
}
