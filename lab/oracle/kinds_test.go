package oracle

import "testing"

// shares returns a hold of the lock L. With 0 slots, it is that of a mutex.
func shares(who string, slot, slots int, fence uint64, from, to float64) Hold {
	h := has("L", who, from, to)
	h.Slot, h.Slots, h.Fence = slot, slots, fence
	return h
}

func TestOverlapsOfSharers(t *testing.T) {
	a, b := shares("a", 0, 2, 1, 0, 10), shares("b", 1, 2, 2, 1, 10)
	expect(t, "O1", Overlaps([]Hold{a, b, shares("c", 2, 3, 3, 2, 10), shares("d", 0, 0, 4, 10, 11)}))
	for text, c := range map[string]Hold{
		"no room for c": shares("c", 2, 2, 3, 2, 10),
		"while b":       shares("c", 1, 3, 3, 2, 10),
		"while a":       shares("c", 0, 0, 3, 2, 10),
	} {
		expect(t, "O1", Overlaps([]Hold{a, b, c}), broken{"L", ms(2), text})
	}
	expect(t, "O1", Overlaps([]Hold{shares("w", 0, 0, 1, 0, 10), b}), broken{"L", ms(1), "while w"})
}

func TestFencesOfSharers(t *testing.T) {
	before := []Hold{shares("w", 0, 0, 10, 0, 1), shares("a", 0, 3, 30, 1, 2), shares("b", 1, 3, 20, 2, 3)}
	expect(t, "O3", Fences(append(before, shares("c", 1, 3, 21, 3, 4), shares("d", 0, 0, 31, 4, 5))))
	for text, c := range map[string]Hold{
		"after a":   shares("c", 0, 0, 25, 3, 4),
		"after b":   shares("c", 1, 3, 15, 3, 4),
		"after w":   shares("c", 2, 3, 5, 3, 4),
		"one fence": shares("c", 2, 3, 20, 3, 4),
	} {
		expect(t, "O3", Fences(append(before, c)), broken{"L", ms(3), text})
	}
}

func TestTickets(t *testing.T) {
	passed, adopted := shares("a", 1, 2, 1, 0, 10), shares("b", 1, 2, 5, 30, 40)
	judge := func(adoptions []Hold, others ...Hold) []Violation {
		return Tickets([]Ticket{{Passed: passed, Until: ms(20), Adopted: adoptions}}, append(append(others, passed), adoptions...))
	}
	expect(t, "O9", judge([]Hold{adopted}, shares("c", 0, 2, 2, 5, 50)))
	expect(t, "O9", judge(nil, shares("c", 1, 2, 2, 20, 25)))
	expect(t, "O9", judge(nil, shares("c", 0, 0, 2, 19, 25)), broken{"L", ms(19), "the ticket of a"})
	expect(t, "O9", judge([]Hold{adopted}, shares("c", 1, 2, 2, 20, 25)), broken{"L", ms(20), "the ticket of a"})
	expect(t, "O9", judge([]Hold{adopted, shares("c", 1, 2, 6, 50, 60)}), broken{"L", ms(50), "and so has b"})
	expect(t, "O9", judge([]Hold{shares("b", 0, 2, 5, 30, 40)}), broken{"L", ms(30), "another slot"})
	expect(t, "O9", judge([]Hold{shares("b", 1, 2, 1, 30, 40)}), broken{"L", ms(30), "larger fence"})
}

func TestExecs(t *testing.T) {
	a, b, c := shares("a", 0, 2, 1, 0, 10), shares("b", 1, 2, 2, 0, 10), shares("c", 0, 2, 3, 10, 20)
	exec := func(h Hold, told Outcome, ran ...int) Exec { return Exec{Under: h, At: ms(5), Outcome: told, Ran: ran} }
	expect(t, "O10", Execs([]Exec{exec(a, Yes, 1), exec(a, Unknown, 2), exec(c, Yes, 3), exec(b, Yes, 4), exec(a, No), exec(a, Unknown)}))
	for text, e := range map[string]Exec{
		"2 times":            exec(b, Yes, 1, 2),
		"has run, although":  exec(b, No, 1),
		"has not run":        exec(b, Yes),
		"after a write of c": exec(a, Unknown, 4),
	} {
		expect(t, "O10", Execs([]Exec{e, exec(c, Yes, 3)}), broken{"L", ms(5), text})
	}
}
