package oracle

import (
	"slices"
	"testing"
)

// slotHold returns a hold of one slot of the semaphore L.
func slotHold(who string, slot, slots int, fence uint64, from, to float64) Hold {
	h := fencedHold("L", who, fence, from, to)
	h.Slot, h.Slots = slot, slots
	return h
}

func TestOverlapsChecksSemaphoreSlots(t *testing.T) {
	a := slotHold("a", 0, 2, 1, 0, 10)
	b := slotHold("b", 1, 2, 2, 1, 10)
	assertViolations(t, "O1", Overlaps([]Hold{a, b, slotHold("c", 2, 3, 3, 2, 10), fencedHold("L", "d", 4, 10, 11)}))

	for _, tt := range []struct {
		name, want string
		third      Hold
	}{
		{name: "too many holders", third: slotHold("c", 2, 2, 3, 2, 10), want: "exceeded by c"},
		{name: "occupied slot", third: slotHold("c", 1, 3, 3, 2, 10), want: "overlaps b"},
		{name: "exclusive holder", third: fencedHold("L", "c", 3, 2, 10), want: "overlaps a"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assertViolations(t, "O1", Overlaps([]Hold{a, b, tt.third}), finding{"L", ms(2), tt.want})
		})
	}

	writer := fencedHold("L", "w", 1, 0, 10)
	assertViolations(t, "O1", Overlaps([]Hold{writer, b}), finding{"L", ms(1), "overlaps w"})
}

func TestFencesChecksSemaphoreSlots(t *testing.T) {
	before := []Hold{fencedHold("L", "w", 10, 0, 1), slotHold("a", 0, 3, 30, 1, 2), slotHold("b", 1, 3, 20, 2, 3)}
	assertViolations(t, "O3", Fences(append(before, slotHold("c", 1, 3, 21, 3, 4), fencedHold("L", "d", 31, 4, 5))))

	for _, tt := range []struct {
		name, want string
		next       Hold
	}{
		{name: "writer below a slot's token", next: fencedHold("L", "c", 25, 3, 4), want: "after a"},
		{name: "below the same slot's token", next: slotHold("c", 1, 3, 15, 3, 4), want: "after b"},
		{name: "below the writer's token", next: slotHold("c", 2, 3, 5, 3, 4), want: "after w"},
		{name: "same as another slot's token", next: slotHold("c", 2, 3, 20, 3, 4), want: "same fencing token"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assertViolations(t, "O3", Fences(append(before, tt.next)), finding{"L", ms(3), tt.want})
		})
	}
}

func TestTicketsDetectsInvalidTransfers(t *testing.T) {
	passed := slotHold("a", 1, 2, 1, 0, 10)
	adopted := slotHold("b", 1, 2, 5, 30, 40)

	for _, tt := range []struct {
		name              string
		adoptions, others []Hold
		want              []finding
	}{
		{name: "valid: another slot is held", adoptions: []Hold{adopted}, others: []Hold{slotHold("c", 0, 2, 2, 5, 50)}},
		{name: "valid: acquired after the ticket expired", others: []Hold{slotHold("c", 1, 2, 2, 20, 25)}},
		{
			name:   "acquired before the ticket expired",
			others: []Hold{fencedHold("L", "c", 2, 19, 25)},
			want:   []finding{{"L", ms(19), "the ticket of a"}},
		},
		{
			name:      "acquired before the adoption",
			adoptions: []Hold{adopted},
			others:    []Hold{slotHold("c", 1, 2, 2, 20, 25)},
			want:      []finding{{"L", ms(20), "the ticket of a"}},
		},
		{
			name:      "adopted twice",
			adoptions: []Hold{adopted, slotHold("c", 1, 2, 6, 50, 60)},
			want:      []finding{{"L", ms(50), "but the ticket was already adopted by b"}},
		},
		{
			name:      "adopted in another slot",
			adoptions: []Hold{slotHold("b", 0, 2, 5, 30, 40)},
			want:      []finding{{"L", ms(30), "different slot"}},
		},
		{
			name:      "adopted with the same token",
			adoptions: []Hold{slotHold("b", 1, 2, 1, 30, 40)},
			want:      []finding{{"L", ms(30), "fencing token did not increase"}},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tickets := []Ticket{{Passed: passed, Until: ms(20), Adopted: tt.adoptions}}
			holds := slices.Concat(tt.others, []Hold{passed}, tt.adoptions)

			assertViolations(t, "O9", Tickets(tickets, holds), tt.want...)
		})
	}
}

func TestExecsDetectsInvalidWrites(t *testing.T) {
	a := slotHold("a", 0, 2, 1, 0, 10)
	b := slotHold("b", 1, 2, 2, 0, 10)
	c := slotHold("c", 0, 2, 3, 10, 20) // follows a in slot 0
	exec := func(h Hold, outcome Outcome, positions ...int) Exec {
		return Exec{Under: h, At: ms(5), Outcome: outcome, Ran: positions}
	}

	assertViolations(t, "O10", Execs([]Exec{
		exec(a, Yes, 1), exec(a, Unknown, 2), exec(c, Yes, 3), exec(b, Yes, 4), exec(a, No), exec(a, Unknown),
	}))

	for _, tt := range []struct {
		name, want string
		exec       Exec
	}{
		{name: "ran twice", exec: exec(b, Yes, 1, 2), want: "2 times"},
		{name: "rejected but ran", exec: exec(b, No, 1), want: "ran, but"},
		{name: "confirmed but never ran", exec: exec(b, Yes), want: "did not run"},
		{name: "stale holder", exec: exec(a, Unknown, 4), want: "after a write by c"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assertViolations(t, "O10", Execs([]Exec{tt.exec, exec(c, Yes, 3)}), finding{"L", ms(5), tt.want})
		})
	}
}
