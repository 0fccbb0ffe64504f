package oracle

import (
	"fmt"
	"slices"
	"strings"
)

// Answers is O7: what a call told its caller is true at that moment. So a lock that another
// process holds and an unreachable server are never taken for each other.
func Answers(answers []Answer) (found []Violation) {
	for i := range answers {
		a := &answers[i]
		if slices.Contains(a.Allowed, a.Said) {
			continue
		}

		allowed := "expected no such result"
		if len(a.Allowed) > 0 {
			allowed = "expected " + strings.Join(a.Allowed, " or ")
		}

		found = append(found, Violation{Oracle: "O7", Lock: a.Lock, At: a.At,
			Text: fmt.Sprintf("%s got %q for %s at %v: %s", a.Who, a.Said, a.Lock, a.At, allowed)})
	}

	return found
}

// Losses is the other half of O7, while the server keeps its memory: no process is told that its
// lock is lost while the server's answers still prove the lease.
func Losses(holds []Hold) (found []Violation) {
	for i := range holds {
		h := &holds[i]
		if h.Early == 0 {
			continue
		}

		text := fmt.Sprintf("%s was lost before expiry: %v was notified at %v", h.Lock, h, h.Early)
		if len(h.Proofs) > 0 {
			expiry := h.confirmedUntil()
			if h.Early >= expiry {
				continue
			}

			text += fmt.Sprintf(", %s too early", h.Early.until(expiry))
		}

		found = append(found, Violation{Oracle: "O7", Lock: h.Lock, At: h.Early, Text: text})
	}

	return found
}
