package main

import (
	"slices"
	"testing"
)

// inSlot assigns the most recent hold to a slot of a two-slot semaphore.
func (s *scenario) inSlot(slot int) *scenario {
	for i, e := range slices.Backward(s.events) {
		if e.What == held {
			s.events[i].Slots, s.events[i].Slot = 2, slot
			break
		}
	}
	return s
}

// semaphoreScenario has two concurrent holders and no violations. One holder calls Exec and passes its lease on.
func semaphoreScenario() *scenario {
	s := newScenario()
	s.round.Locks[0].Slots = 2
	return s.hold("w1", 1, 10, 500, 100).inSlot(0).
		hold("w2", 1, 20, 30, 101).inSlot(1).
		emit(25, "w2", 1, event{What: execs, Text: dark}).
		emit(31, "w2", 1, event{What: passed, Text: "ticket", Until: ms(900)}).
		hold("w3", 1, 100, 110, 110).inSlot(1).
		emit(99, "w3", 1, event{What: adopts, Text: "ticket"}).
		emit(105, "w3", 1, event{What: execs, Text: yes}).
		emit(9000, "w3", 1, event{What: ran, N: 1})
}

func TestOraclesCheckSemaphoresTicketsAndExec(t *testing.T) {
	assertValid(t, semaphoreScenario())

	for _, tt := range []struct {
		name, oracle string
		scenario     *scenario
	}{
		{
			name:     "two holders in one slot",
			oracle:   "O1 mutual exclusion",
			scenario: semaphoreScenario().hold("w4", 1, 200, 210, 120).inSlot(0),
		},
		{
			name:     "exclusive holder alongside a shared one",
			oracle:   "O1 mutual exclusion",
			scenario: semaphoreScenario().hold("w4", 1, 200, 210, 120),
		},
		{
			name:     "slot's token decreases",
			oracle:   "O3 fencing tokens increase",
			scenario: semaphoreScenario().hold("w4", 1, 200, 210, 105).inSlot(1),
		},
		{
			name:     "hold between Pass and Adopt",
			oracle:   "O9 tickets are single-use",
			scenario: semaphoreScenario().hold("w4", 1, 50, 60, 105).inSlot(1),
		},
		{
			name:   "ticket adopted twice",
			oracle: "O9 tickets are single-use",
			scenario: semaphoreScenario().
				hold("w4", 1, 200, 210, 120).
				inSlot(1).
				emit(199, "w4", 1, event{What: adopts, Text: "ticket"}),
		},
		{
			name:     "stale write",
			oracle:   "O10 Exec requires the lock",
			scenario: semaphoreScenario().emit(9000, "w2", 1, event{What: ran, N: 2}),
		},
		{
			name:     "duplicate write",
			oracle:   "O10 Exec requires the lock",
			scenario: semaphoreScenario().emit(9000, "w3", 1, event{What: ran, N: 2}),
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if found := tt.scenario.history().judge(); !slices.ContainsFunc(found, reportedBy(tt.oracle)) {
				t.Errorf("got %v, want a violation of %q", found, tt.oracle)
			}
		})
	}
}
