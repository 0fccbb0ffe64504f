package main

import (
	"fmt"
	"time"
)

func semaphoreScenarios(s settings) []scenario {
	names := []string{sortedSetName, "lockkeeper-rueidis", "lockkeeper-goredis"}
	capable := func(sys system) bool { return sys.hasSemaphore }
	busy := clientGroup{
		processes: 4, clients: 64, goroutines: 1, per: "client", settle: s.slotsSettle, length: s.slotsBusy,
		lock: lockKind{Slots: 5}, holdFor: 20 * time.Millisecond,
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
	}
}

func multiScenarios(s settings) []scenario {
	free := func(names int) scenario {
		return freeScenario(s, fmt.Sprintf("S11-%d", names), fmt.Sprintf("a free lock of %d names taken and given back by one goroutine", names),
			"p50", job{Lock: lockKind{Names: names}, Goroutines: 1, Keys: 64, For: s.free})
	}
	contended := func(names int) scenario {
		busy := clientGroup{processes: 8, clients: 8, goroutines: 1, per: "process", settle: s.settle, length: s.processes, lock: lockKind{Names: names}}
		return scenario{
			name:  fmt.Sprintf("S11w-%d", names),
			title: fmt.Sprintf("one lock of %d names, 8 processes of one goroutine; a hand-off goes to another process", names),
			reps:  s.reps, main: "handoffs", cell: busy.measure,
			columns: []column{
				{"handoffs", "hand-offs/s", 0}, {"acquisitions", "acquisitions/s", 0}, {"requests", "requests/hand-off", 2},
				{"jain", "Jain", 3}, {"max wait", "max wait ms", 1}, {failedKey, "failed", 0},
			},
		}
	}
	all := []scenario{free(2), free(8), contended(2), contended(8)}
	for i := range all {
		all[i].systems = []string{"redislock-tuned", "lockkeeper-rueidis", "lockkeeper-goredis"}
		all[i].capable = func(sys system) bool { return sys.hasMulti }
	}

	return all
}
