package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// FuzzWatchdog tracks, renews, changes and untracks leases, and delivers replies, in any order. A lease must be valid
// only as long as the replies justify, must never be revived, and must not be forgotten.
func FuzzWatchdog(f *testing.F) {
	f.Add([]byte{4, 2, 0, 1, 0, 0, 0, 5, 6, 9, 0, 0, 0, 6, 6})                   // held, renewed, renewed late
	f.Add([]byte{4, 2, 0, 1, 0, 0, 0, 5, 6, 12, 0, 4, 0, 9, 0, 0, 0, 6, 6})      // changed during a renewal
	f.Add([]byte{4, 2, 0, 0, 1, 2, 13, 0, 1, 0, 3, 6, 14, 0, 9, 0, 0})           // max hold set, untracked
	f.Add([]byte{4, 1, 1, 1, 0, 0, 4, 3, 0, 0, 0, 0, 0, 4, 6, 9, 0, 2, 0, 3, 6}) // two leases, one without a reply

	f.Fuzz(func(t *testing.T, data []byte) {
		input := &fuzzInput{data: data[:min(len(data), 600)]}
		sim := &watchdogSim{t: t, now: core.Instant(time.Hour)}
		for len(input.data) > 0 && !t.Failed() {
			sim.step(input)
			sim.checkInvariants()
		}

		// Every lease ends eventually, even with renewals in flight.
		sim.now = sim.now.Add(10000 * time.Hour)
		sim.tick()
		sim.checkInvariants()
		assert.Equal(t, len(sim.watchdog.Leases()), 0)
		assert.Equal(t, sim.watchdog.Wake(sim.now), core.Never)
	})
}

// A fuzzInput turns the fuzzer's bytes into choices.
type fuzzInput struct{ data []byte }

// intN consumes a byte and returns a number in [0, n). Exhausted input reads as 0xff.
func (in *fuzzInput) intN(n int) int {
	if len(in.data) == 0 {
		return 0xff % n
	}
	first := in.data[0]
	in.data = in.data[1:]
	return int(first) % n
}

func pick[T any](in *fuzzInput, choices ...T) T { return choices[in.intN(len(choices))] }

func pickTerms(in *fuzzInput) core.Terms {
	ttl := pick(in, 10*ms, 100*ms, 900*ms, 10*time.Second, time.Hour)
	return core.Terms{TTL: ttl, Margin: pick(in, ttl/10, ttl/4, 2*ms)}
}

// A watchdogSim drives a watchdog, and independently derives each lease's validity from the requests and replies.
type watchdogSim struct {
	t        *testing.T
	watchdog core.Watchdog
	now      core.Instant
	leases   []*simLease
	inFlight []simRenewal
}

// A simLease is a lease with its expected state.
type simLease struct {
	actual         core.LeaseState
	terms          core.Terms
	confirmedUntil core.Instant
	maxHoldEnd     core.Instant
	end            core.End
}

type simRenewal struct {
	lease *simLease
	sent  core.Instant
	terms core.Terms
}

func (l *simLease) until() core.Instant { return min(l.confirmedUntil, l.maxHoldEnd) }
func (l *simLease) isLive() bool        { return l.end == core.NotEnded }

func (l *simLease) limit(now core.Instant, maxHold time.Duration) {
	l.maxHoldEnd = core.Never
	if maxHold > 0 {
		l.maxHoldEnd = now.Add(maxHold)
	}
}

// step applies the next operation in the input.
func (s *watchdogSim) step(in *fuzzInput) {
	switch op := in.intN(16); {
	case op < 4:
		s.now = s.now.Add(pick(in, 0, 1, ms, 3*ms, 30*ms, 300*ms, 3*time.Second, time.Hour))
	case op < 6 || len(s.leases) == 0:
		s.addLease(in)
	case op < 9:
		s.tick()
	case op < 12 && len(s.inFlight) > 0:
		s.reply(in.intN(len(s.inFlight)), pick(in, core.Renewed, core.Renewed, core.Unsure, core.NotOurs))
	case op == 12:
		if lease := pick(in, s.leases...); lease.isLive() { // like Extend, which checks the lease first
			lease.terms = pickTerms(in)
			s.watchdog.Change(&lease.actual, lease.terms)
			s.sendRenewal(lease)
		}
	case op == 13:
		if lease := pick(in, s.leases...); lease.isLive() {
			limit := pick(in, core.HoldLimit{}, core.HoldLimit{After: 5 * ms}, core.HoldLimit{After: time.Minute}, movable(5*ms), movable(time.Minute))
			lease.limit(s.now, limit.After)
			s.watchdog.SetMaxHold(&lease.actual, s.now, limit)
		}
	case op == 14:
		lease := pick(in, s.leases...)
		s.watchdog.Untrack(&lease.actual)
		if lease.isLive() {
			s.recordEnd(lease, core.Untracked)
		}
	case op == 15:
		if lease := pick(in, s.leases...); s.watchdog.Expire(&lease.actual, s.now) {
			s.recordEnd(lease, lease.actual.End())
		} else {
			assert.Less(s.t, s.now, lease.until(), "Expire must end an expired lease")
		}
	}
}

func (s *watchdogSim) addLease(in *fuzzInput) {
	terms := pickTerms(in)
	grantedTerms := pick(in, terms.Handoff(), terms)
	sent := s.now.Add(-pick(in, 0, ms, 50*ms, time.Second))
	maxHold := pick(in, noMaxHold, noMaxHold, 5*ms, time.Minute)
	lease := &simLease{actual: core.NewLeaseState(terms, grantedTerms, sent), terms: terms, confirmedUntil: grantedTerms.Until(sent)}
	if lease.confirmedUntil <= s.now {
		return // the root package doesn't keep an expired lease
	}

	lease.limit(s.now, maxHold)
	s.leases = append(s.leases, lease)

	lease.actual.Holder = lease
	lease.actual.SetMaxHold(s.now, core.HoldLimit{After: maxHold})
	s.watchdog.Track(&lease.actual)
}

// recordEnd checks and records the watchdog's report that a lease has ended.
func (s *watchdogSim) recordEnd(lease *simLease, reason core.End) {
	assert.NotEqual(s.t, reason, core.NotEnded)
	assert.Equal(s.t, lease.actual.End(), reason)
	if !lease.isLive() {
		assert.Equal(s.t, reason, lease.end, "the reason must not change")
	} else if reason == core.Expired || reason == core.MaxHoldReached {
		assert.GreaterOrEqual(s.t, s.now, lease.until(), "a lease must not expire early")
	}
	lease.end = reason
}

func (s *watchdogSim) tick() {
	renew, ended := s.watchdog.Tick(s.now)
	for _, actual := range ended {
		lease := actual.Holder.(*simLease)
		assert.Equal(s.t, lease.end, core.NotEnded, "a lease must end only once")
		s.recordEnd(lease, actual.End())
	}
	for _, actual := range renew {
		lease := actual.Holder.(*simLease)
		assert.Equal(s.t, lease.end, core.NotEnded, "an ended lease must not be renewed")
		s.sendRenewal(lease)
	}

	for _, lease := range s.leases {
		if lease.isLive() {
			assert.Less(s.t, s.now, lease.until(), "Tick must end every expired lease")
		}
	}
}

func (s *watchdogSim) sendRenewal(lease *simLease) {
	s.inFlight = append(s.inFlight, simRenewal{lease: lease, sent: s.now, terms: lease.terms})
}

// reply completes the in-flight renewal at index i.
func (s *watchdogSim) reply(i int, outcome core.Outcome) {
	renewal := s.inFlight[i]
	s.inFlight = slices.Delete(s.inFlight, i, i+1)
	lease := renewal.lease
	if outcome == core.Renewed && lease.isLive() && s.now < lease.until() {
		lease.confirmedUntil = max(lease.confirmedUntil, renewal.terms.Until(renewal.sent))
	}

	if end := s.watchdog.Renewal(&lease.actual, renewal.terms, renewal.sent, s.now, outcome); end != core.NotEnded {
		s.recordEnd(lease, end)
		return
	}
	assert.Equal(s.t, lease.end, core.NotEnded, "Renewal must not revive a lease")
	assert.NotEqual(s.t, outcome, core.NotOurs, "Renewal must end a lease whose owner has lost the lock")
	assert.Less(s.t, s.now, lease.until(), "Renewal must end an expired lease")
}

func (s *watchdogSim) checkInvariants() {
	wake := s.watchdog.Wake(s.now)
	live := 0
	for _, lease := range s.leases {
		assert.Equal(s.t, lease.actual.End(), lease.end)
		if !lease.isLive() {
			continue
		}

		live++
		assert.LessOrEqual(s.t, lease.actual.Until(), lease.until(), "the replies must justify the validity")
		assert.LessOrEqual(s.t, wake, lease.until(), "the watchdog must wake by the end of the lease")
		assert.LessOrEqual(s.t, wake.Sub(s.now), max(lease.terms.Margin/2, ms), "and within half a margin")
		assert.True(s.t, slices.Contains(s.watchdog.Leases(), &lease.actual), "the watchdog must have every live lease")
	}
	assert.Equal(s.t, len(s.watchdog.Leases()), live)
}
