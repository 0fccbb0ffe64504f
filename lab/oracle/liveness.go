package oracle

import (
	"fmt"
	"time"
)

// Liveness is O5: once all faults are healed, every open or later wait is over within a given
// time. A wait is not judged if the history ends before that time.
func Liveness(waits []Wait, healed Time, within time.Duration, end Time) (found []Violation) {
	for i := range waits {
		w := &waits[i]
		latest := max(w.From, healed).add(within)
		over := min(w.To, end)
		if over <= latest {
			continue
		}

		fate := "still waiting at the end"
		if w.To <= end {
			fate = "gave up at " + w.To.String()
			if w.Served {
				fate = "served at " + w.To.String()
			}
		}

		found = append(found, Violation{Oracle: "O5", Lock: w.Lock, At: latest, Text: fmt.Sprintf(
			"%s call %d started waiting for %s at %v; faults ended at %v, so it should have returned by %v: %s, %s too late",
			w.Who, w.Call, w.Lock, w.From, healed, latest, fate, latest.until(over))})
	}

	return found
}
