package main

import (
	"slices"
	"testing"
)

// inSlot makes the last hold of the story one of a semaphore with two slots.
func (s *story) inSlot(slot int) *story {
	for i, e := range slices.Backward(s.events) {
		if e.What == held {
			s.events[i].Slots, s.events[i].Slot = 2, slot
			break
		}
	}
	return s
}

// withKinds is a history without violations: two sharers, of which one writes and passes its lease on.
func withKinds() *story {
	s := newStory()
	s.round.Locks[0].Slots = 2
	return s.has("w1", 1, 10, 500, 100).inSlot(0).
		has("w2", 1, 20, 30, 101).inSlot(1).
		says(25, "w2", 1, event{What: execs, Text: dark}).
		says(31, "w2", 1, event{What: passed, Text: "ticket", Until: ms(900)}).
		has("w3", 1, 100, 110, 110).inSlot(1).
		says(99, "w3", 1, event{What: adopts, Text: "ticket"}).
		says(105, "w3", 1, event{What: execs, Text: yes}).
		says(9000, "w3", 1, event{What: ran, N: 1})
}

func TestOraclesJudgeAllKinds(t *testing.T) {
	for _, v := range withKinds().history().judge() {
		t.Errorf("%s: %s", v.oracle, v.text)
	}
	for _, c := range []struct {
		mistake, oracle string
		story           *story
	}{
		{"a slot twice", "O1 no two holders", withKinds().has("w4", 1, 200, 210, 120).inSlot(0)},
		{"a writer beside a sharer", "O1 no two holders", withKinds().has("w4", 1, 200, 210, 120)},
		{"a smaller fence in a slot", "O3 fences grow", withKinds().has("w4", 1, 200, 210, 105).inSlot(1)},
		{"a hold under a ticket", "O9 a ticket works once", withKinds().has("w4", 1, 50, 60, 105).inSlot(1)},
		{"a second adoption", "O9 a ticket works once", withKinds().has("w4", 1, 200, 210, 120).inSlot(1).
			says(199, "w4", 1, event{What: adopts, Text: "ticket"})},
		{"a late write", "O10 Exec needs its lock", withKinds().says(9000, "w2", 1, event{What: ran, N: 2})},
		{"a write twice", "O10 Exec needs its lock", withKinds().says(9000, "w3", 1, event{What: ran, N: 2})},
	} {
		if found := c.story.history().judge(); !slices.ContainsFunc(found, func(v violation) bool { return v.oracle == c.oracle }) {
			t.Errorf("%s: got %v, want a violation of %q", c.mistake, found, c.oracle)
		}
	}
}
