package oracle

import (
	"fmt"
	"slices"
	"strings"
)

// Tickets is O9: a ticket is adopted at most once, with the slot of the hold that was passed on and
// a larger fence. While it lives, no hold exists that the passed one would exclude.
func Tickets(tickets []Ticket, holds []Hold) (found []Violation) {
	all := slices.Clone(holds)
	for i := range tickets {
		t := &tickets[i]
		gap := t.Passed
		gap.Who, gap.From, gap.To = ticketOf+gap.Who, t.Passed.To, t.Until
		for j := range t.Adopted {
			h := &t.Adopted[j]
			wrong := func(text string) {
				found = append(found, Violation{Oracle: "O9", Lock: h.Lock, At: h.From, Text: fmt.Sprintf(
					"%v adopted %s from %v, %s", h, h.Lock, &t.Passed, text)})
			}
			switch {
			case j > 0:
				wrong(fmt.Sprintf("but the ticket was already adopted by %v", &t.Adopted[0]))
			case h.Slot != t.Passed.Slot || h.Slots != t.Passed.Slots:
				wrong("but got a different slot")
			case h.Fence <= t.Passed.Fence:
				wrong("but the fencing token did not increase")
			}

			if j == 0 && h.To >= h.From { // the adoption proves that the ticket has lived until then
				gap.To = h.From
			}
		}

		all = append(all, gap)
	}

	for _, c := range conflicts(all) {
		if isTicket(c.entered) || slices.ContainsFunc(c.beside, isTicket) {
			found = append(found, c.violation("O9"))
		}
	}

	return found
}

// ticketOf begins the name of the holder between a pass and its adoption.
const ticketOf = "the ticket of "

func isTicket(h *Hold) bool { return strings.HasPrefix(h.Who, ticketOf) }
