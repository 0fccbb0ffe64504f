package oracle

import (
	"fmt"
	"time"
)

// An ExpiringHold is the hold of a lock with WithExpiry.
type ExpiringHold struct {
	Lock, Who string
	Expiries  []Expiry // the acquisition, and then each Extend under the valid lease
	ValidTo   Time     // the lease lasted until then at least
	ExpiredBy Time     // when the lease was seen to be lost because of its expiry; 0 if it wasn't
}

// An Expiry is a call that set the end of a lease to After, counted from some instant between From and To.
type Expiry struct {
	From, To Time
	After    time.Duration
}

// Expiries is O11: a lease ends at the expiry that was set last, whether or not Redis responded to that call. It doesn't
// outlast an expiry, and doesn't expire before it. slack is the tolerance in both directions.
func Expiries(holds []ExpiringHold, slack time.Duration) (found []Violation) {
	for _, h := range holds {
		for i, e := range h.Expiries {
			validTo := h.ValidTo
			if i+1 < len(h.Expiries) {
				validTo = h.Expiries[i+1].From
			}

			if late := time.Duration(validTo-e.To) - e.After; late > slack {
				found = append(found, h.violation(validTo, "was still valid %s after its expiry of %s", late, e.After))
			}
		}

		last := h.Expiries[len(h.Expiries)-1]
		if early := last.After - time.Duration(h.ExpiredBy-last.From); h.ExpiredBy > 0 && early > slack {
			found = append(found, h.violation(h.ExpiredBy, "expired %s before its expiry of %s", early, last.After))
		}
	}

	return found
}

func (h *ExpiringHold) violation(at Time, format string, args ...any) Violation {
	return Violation{Oracle: "O11", Lock: h.Lock, At: at, Text: "the lease of " + h.Who + " " + fmt.Sprintf(format, args...)}
}
