package core

import (
	"cmp"
	"time"
)

// If the server's clock is set back, a key lives that much longer, and would block the lock after its holder has crashed.
// Renewals can't correct this: they may run late and in any order, so they never shorten a TTL. A separate request, the
// trim, does so once a renewal has reported Overlong.
//
// A trim may run late too, even after an Extend. Until its reply has arrived, renewals therefore request no more than the
// TTL that it sets.

// trims is the part of a LeaseState that tracks its trims.
type trims struct {
	longestTTL  time.Duration // that the hold has ever requested
	pending     int           // trims that may still run
	shortestTTL time.Duration // of those
}

// BeginTrim handles an Overlong renewal that was sent at sent with the terms asked, after Watchdog.Renewal. It returns the
// TTL for a trim, or false if an earlier renewal explains the key's TTL. Call EndTrim once the trim can't run any more.
func (l *LeaseState) BeginTrim(asked Terms, sent Instant) (time.Duration, bool) {
	if l.end != NotEnded || l.confirmedUntil > asked.Until(sent) {
		return 0, false
	}

	t := &l.trims
	t.pending++
	t.shortestTTL = cmp.Or(t.shortestTTL, t.longestTTL) // longestTTL only grows
	return t.longestTTL, true
}

// EndTrim records that a trim has run, or never will.
func (l *LeaseState) EndTrim() {
	l.trims.pending--
	if l.trims.pending == 0 {
		l.trims.shortestTTL = 0
	}
}

// limit returns terms that a pending trim can't cut short. marginOf returns the margin that a TTL needs.
func (t *trims) limit(terms Terms, marginOf func(ttl time.Duration) time.Duration) Terms {
	if t.pending == 0 || terms.TTL <= t.shortestTTL {
		return terms
	}

	return Terms{TTL: t.shortestTTL, Margin: marginOf(t.shortestTTL)}
}
