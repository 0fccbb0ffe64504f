package core_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// The test applies random operations to a watchdog and to a model without a heap. After each, they must agree on which
// leases have ended, which are renewed, and when to wake up.
func TestWatchdogAgreesWithListModel(t *testing.T) {
	for seed := range uint64(300) {
		model := &listModel{rng: rand.New(rand.NewPCG(seed, 1))}
		for range 400 {
			if err := cmp.Or(model.step(), model.compare()); err != nil {
				t.Fatalf("seed %d, at %s: %v", seed, time.Duration(model.now), err)
			}
		}
	}
}

// A listModel drives a watchdog, and tracks the expected state of its leases in a plain list.
type listModel struct {
	watchdog core.Watchdog
	rng      *rand.Rand
	now      core.Instant
	leases   []*modelLease
}

// A modelLease is the expected state of a lease.
type modelLease struct {
	actual     *core.LeaseState
	until      core.Instant
	maxHoldEnd core.Instant
	due        core.Instant
	failures   int
	end        core.End
}

func (l *modelLease) isLive() bool { return l.end == core.NotEnded }

func (l *modelLease) expire() {
	l.end = core.Expired
	if l.until == l.maxHoldEnd {
		l.end = core.MaxHoldReached
	}
}

// extend records a grant or a successful renewal.
func (l *modelLease) extend(sent, now core.Instant) {
	terms := l.actual.Terms()
	l.until = min(l.maxHoldEnd, max(l.until, sent.Add(terms.TTL-terms.Margin)))
	l.failures = 0
	l.due = max(now, sent.Add(terms.TTL/3))
	if l.until == l.maxHoldEnd {
		l.due = core.Never
	}
}

func (l *modelLease) recordRenewal(sent, now core.Instant, outcome core.Outcome) {
	switch {
	case !l.isLive():
	case outcome == core.NotOurs:
		l.end = core.OwnerLost
	case now >= l.until:
		l.expire()
	case outcome == core.Renewed:
		l.extend(sent, now)
	default:
		const firstBackoff = 20 * ms
		ttl := l.actual.Terms().TTL
		delay := min(firstBackoff<<min(l.failures, 16), ttl/10, max(l.until.Sub(now)/4, ttl/20, firstBackoff))
		l.due = max(now.Add(min(delay, firstBackoff)), sent.Add(delay))
		l.failures++
	}
}

// millisBelow returns a random number of milliseconds in [0, n).
func (m *listModel) millisBelow(n int) time.Duration { return time.Duration(m.rng.IntN(n)) * ms }

func (m *listModel) pickLease() *modelLease { return m.leases[m.rng.IntN(len(m.leases))] }

// step advances the time and applies a random operation.
func (m *listModel) step() error {
	m.now = m.now.Add(7 * m.millisBelow(6))
	switch op := m.rng.IntN(10); {
	case op < 3:
		m.addLease()
	case op < 6:
		return m.tick()
	case len(m.leases) == 0: // the other operations need a lease
	case op == 6:
		lease := m.pickLease()
		m.watchdog.Untrack(lease.actual)
		if lease.isLive() {
			lease.end = core.Untracked
		}
	case op == 7:
		if lease := m.pickLease(); m.watchdog.Expire(lease.actual, m.now) && lease.isLive() {
			lease.expire()
		}
	default:
		lease := m.pickLease()
		sent := m.now.Add(-m.millisBelow(60))
		outcomes := []core.Outcome{core.Renewed, core.Renewed, core.Unsure, core.Unsure, core.NotOurs}
		outcome := outcomes[m.rng.IntN(len(outcomes))]
		m.watchdog.Renewal(lease.actual, lease.actual.Terms(), sent, m.now, outcome)
		lease.recordRenewal(sent, m.now, outcome)
	}
	return nil
}

func (m *listModel) addLease() {
	terms := core.Terms{TTL: 100*ms + 100*m.millisBelow(4), Margin: 5*ms + m.millisBelow(20)}
	maxHold := time.Duration(m.rng.IntN(2)) * m.millisBelow(900) // half of the leases have no limit
	lease := &modelLease{actual: newLease(terms, m.now, maxHold), maxHoldEnd: core.Never}
	if maxHold > 0 {
		lease.maxHoldEnd = m.now.Add(maxHold)
	}
	lease.extend(m.now, m.now)

	m.watchdog.Track(lease.actual)
	m.leases = append(m.leases, lease)
}

// tick checks that the watchdog ends exactly the expired leases. It must renew those that are due, and may also renew
// those that are almost due.
func (m *listModel) tick() error {
	renew, ended := m.watchdog.Tick(m.now)
	for _, lease := range m.leases {
		if !lease.isLive() {
			continue
		}

		isExpired := m.now >= lease.until
		if got := slices.Contains(ended, lease.actual); got != isExpired {
			return fmt.Errorf("lease valid until %d: got ended=%t, want %t", lease.until, got, isExpired)
		}
		if isExpired {
			lease.expire()
			continue
		}

		isRenewed := slices.Contains(renew, lease.actual)
		mustRenew := lease.due <= m.now
		mayRenew := mustRenew || lease.failures == 0 && lease.due <= m.now.Add(lease.actual.Terms().TTL/20)
		if mustRenew && !isRenewed || isRenewed && !mayRenew {
			return fmt.Errorf("lease due at %d: got renewed=%t, want %t", lease.due, isRenewed, !isRenewed)
		}
		if isRenewed {
			lease.due = core.Never
		}
	}
	return nil
}

// compare returns the first difference between the watchdog and the model.
func (m *listModel) compare() error {
	const maxSleep = 13 * ms // just over half of the largest margin
	tracked := m.watchdog.Leases()
	live := 0
	wakeBy := core.Never
	for _, lease := range m.leases {
		if got := lease.actual.End(); got != lease.end {
			return fmt.Errorf("got end reason %d, want %d", got, lease.end)
		}
		if got := lease.actual.Until(); got != lease.until {
			return fmt.Errorf("got validity until %d, want %d", got, lease.until)
		}
		if got := slices.Contains(tracked, lease.actual); got != lease.isLive() {
			return fmt.Errorf("lease with end reason %d: got tracked=%t, want %t", lease.end, got, lease.isLive())
		}
		if lease.isLive() {
			live++
			wakeBy = min(wakeBy, lease.until, lease.due, m.now.Add(maxSleep))
		}
	}

	switch wake := m.watchdog.Wake(m.now); {
	case len(tracked) != live:
		return fmt.Errorf("got %d leases, want %d", len(tracked), live)
	case wake > wakeBy:
		return fmt.Errorf("got a wakeup at %d, want one by %d", wake, wakeBy)
	case live == 0 && wake != core.Never:
		return fmt.Errorf("got a wakeup at %d, want none without leases", wake)
	}
	return nil
}
