package main

import (
	"context"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// This file tests WithExpiry in scenes.

// moveExpiry usually calls Extend, and writes down the result. Sometimes it moves the expiry to before the end of the work.
func (c *caller) moveExpiry(lease *lockkeeper.Lease) {
	d := c.load.Expiry
	switch n := c.rng.IntN(4); {
	case n == 0:
		return
	case n == 1 && c.load.Use != ticketUse: // Pass needs the time
		d = sceneWork / 3
	}

	from := monotonic()
	err := lease.Extend(context.Background(), d)
	e := event{What: extended, At: from, N: monotonic(), Value: int64(d), Text: string(kindOf(lease.Err()))}
	if err != nil && e.Text == "" && kindOf(err) != kindUnavailable {
		c.parts[0].reportViolation("Extend failed under a valid lease: %v", err)
	}

	for _, part := range c.parts {
		e.Until = monotonicAt(lease.Of(part.spec.Name).Deadline())
		part.note(e)
	}
}

// endedByExpiry reports whether the error of a lease names WithExpiry as the reason.
func (s *span) endedByExpiry() bool { return strings.Contains(s.loss.Error, "WithExpiry") }

// clockSlack covers the difference between the library's clock and that of the journal.
const clockSlack = 5 * time.Millisecond

// wrongExpiries finds leases that have expired too early, or not in time.
func wrongExpiries(w workloadHistory) (found []violation) {
	for _, s := range w.allHolds() {
		if w.load.Expiry == 0 || w.isRival(s) {
			continue
		}

		for _, v := range oracle.Expiries([]oracle.ExpiringHold{w.expiringHold(s)}, clockSlack) {
			found = append(found, blame(s.attempt, int64(v.At), "violates %s: %s", v.Oracle, v.Text))
		}
	}

	return found
}

// expiringHold returns what is certain about the expiry of a hold.
func (w workloadHistory) expiringHold(s *span) oracle.ExpiringHold {
	granted := s.attempt.from
	if w.isCalm(s.from-int64(w.load.Expiry), s.from) {
		granted = max(granted, s.from-unnoticed)
	}

	h := oracle.ExpiringHold{Lock: s.name, Who: s.who, ValidTo: oracle.Time(s.to)}
	h.Expiries = []oracle.Expiry{{From: oracle.Time(granted), To: oracle.Time(s.from), After: w.load.Expiry}}
	if s.endedByExpiry() {
		h.ExpiredBy = oracle.Time(s.loss.At)
	}

	for _, e := range s.extends {
		if e.Text != "" { // the lease has ended, before or after the call could move its expiry
			h.ValidTo, h.ExpiredBy = h.Expiries[len(h.Expiries)-1].From, 0
			break
		}

		h.Expiries = append(h.Expiries, oracle.Expiry{From: oracle.Time(e.At), To: oracle.Time(e.N), After: time.Duration(e.Value)})
	}

	return h
}
