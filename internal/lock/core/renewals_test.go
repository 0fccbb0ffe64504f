package core_test

import (
	"math"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	noMaxHold  = 0
	halfMargin = 49.5 // of terms, in milliseconds
)

// newLease returns the lease for a request that was sent at that time.
func newLease(terms core.Terms, sent core.Instant, maxHold time.Duration) *core.LeaseState {
	lease := core.NewLeaseState(terms, terms, sent)
	lease.SetMaxHold(sent, core.HoldLimit{After: maxHold})
	return &lease
}

// newWatchdog returns a watchdog with one lease, whose request was sent at time 0.
func newWatchdog(maxHold time.Duration) (*core.Watchdog, *core.LeaseState) {
	watchdog := new(core.Watchdog)
	lease := newLease(terms, 0, maxHold)
	watchdog.Track(lease)
	return watchdog, lease
}

func addLease(watchdog *core.Watchdog, terms core.Terms, sent core.Instant) *core.LeaseState {
	lease := newLease(terms, sent, noMaxHold)
	watchdog.Track(lease)
	return lease
}

// assertTickRenews checks that a tick renews exactly these leases, and ends none.
func assertTickRenews(t *testing.T, watchdog *core.Watchdog, now core.Instant, want ...*core.LeaseState) {
	t.Helper()
	renew, ended := watchdog.Tick(now)
	assert.SliceEqual(t, renew, want, "leases to renew")
	assert.Len(t, ended, 0, "ended leases")
}

// assertTickEnds checks that a tick ends exactly this lease, and renews none.
func assertTickEnds(t *testing.T, watchdog *core.Watchdog, now core.Instant, lease *core.LeaseState, reason core.End) {
	t.Helper()
	renew, ended := watchdog.Tick(now)
	assert.Len(t, renew, 0, "leases to renew")
	assert.SliceEqual(t, ended, []*core.LeaseState{lease}, "ended leases")
	assert.Equal(t, lease.End(), reason)
}

func assertTickIsIdle(t *testing.T, watchdog *core.Watchdog, now core.Instant) {
	t.Helper()
	assertTickRenews(t, watchdog, now)
}

func TestNewLeaseStateCountsFromSending(t *testing.T) {
	lease := newLease(terms, at(100), noMaxHold)

	assertInstant(t, lease.Until(), at(100+validity))
	assert.Equal(t, lease.Holder, nil)
	assert.Equal(t, lease.Terms(), terms)
	assert.Equal(t, lease.End(), core.NotEnded)
}

func TestTickRenewsOnceAndExpiresLeaseWithoutReply(t *testing.T) {
	watchdog, lease := newWatchdog(noMaxHold)

	assertTickIsIdle(t, watchdog, at(renewInterval)-1)
	assertTickRenews(t, watchdog, at(renewInterval), lease)
	assertTickIsIdle(t, watchdog, at(400)) // the renewal is still in flight

	assertTickIsIdle(t, watchdog, at(validity)-1)
	assertTickEnds(t, watchdog, at(validity), lease, core.Expired)

	assert.Equal(t, len(watchdog.Leases()), 0)
	assert.Equal(t, watchdog.Wake(at(validity)), core.Never)
	assertTickIsIdle(t, watchdog, at(validity+1))
}

func TestRenewalCountsFromSending(t *testing.T) {
	const sent, replied = 340, 800
	watchdog, lease := newWatchdog(noMaxHold)
	watchdog.Tick(at(renewInterval))

	assert.Equal(t, watchdog.Renewal(lease, terms, at(sent), at(replied), core.Renewed), core.NotEnded)

	assertInstant(t, lease.Until(), at(sent+validity))
	assertTickRenews(t, watchdog, at(replied), lease) // the reply took longer than renewInterval
}

func TestRenewalNeverShortens(t *testing.T) {
	watchdog, lease := newWatchdog(noMaxHold)
	watchdog.Renewal(lease, terms, at(500), at(510), core.Renewed)
	assertInstant(t, lease.Until(), at(500+validity))

	watchdog.Renewal(lease, terms, at(300), at(520), core.Renewed)
	assertInstant(t, lease.Until(), at(500+validity), "after the reply to an earlier renewal")

	watchdog.Change(lease, core.Terms{TTL: 30 * ms, Margin: 3 * ms})
	watchdog.Renewal(lease, lease.Terms(), at(600), at(610), core.Renewed)
	assertInstant(t, lease.Until(), at(500+validity), "after a renewal with a shorter TTL")
}

func TestRenewalSentBeforeChangeExtendsByOldTTL(t *testing.T) {
	watchdog, lease := newWatchdog(noMaxHold)
	watchdog.Change(lease, longTerms)

	assert.Equal(t, watchdog.Renewal(lease, terms, at(10), at(20), core.Renewed), core.NotEnded)

	assertInstant(t, lease.Until(), at(10+validity))
	assertTickRenews(t, watchdog, at(10+renewInterval), lease)
}

func TestChangeTakesEffectWithNextRenewal(t *testing.T) {
	const newValidity, newInterval = 2700, 1000
	longer := core.Terms{TTL: 3 * time.Second, Margin: 300 * ms}
	watchdog, lease := newWatchdog(noMaxHold)

	watchdog.Change(lease, longer)
	assertInstant(t, lease.Until(), at(validity))
	assert.Equal(t, lease.Terms(), longer)

	watchdog.Renewal(lease, longer, at(10), at(20), core.Renewed)
	assertInstant(t, lease.Until(), at(10+newValidity))
	assertTickIsIdle(t, watchdog, at(10+newInterval-1))
	assertTickRenews(t, watchdog, at(10+newInterval), lease)
}

func TestLateSuccessNeverRevives(t *testing.T) {
	watchdog, lease := newWatchdog(noMaxHold)
	watchdog.Tick(at(renewInterval))

	// No tick has noticed the expiry yet.
	assert.Equal(t, watchdog.Renewal(lease, terms, at(340), at(validity), core.Renewed), core.Expired)
	assertInstant(t, lease.Until(), at(validity))

	assert.Equal(t, watchdog.Renewal(lease, terms, at(340), at(validity+10), core.Renewed), core.Expired)
	assertInstant(t, lease.Until(), at(validity))
	assert.Equal(t, len(watchdog.Leases()), 0)
	assert.True(t, watchdog.Expire(lease, at(1)), "a lost lease stays lost, whatever the time")
}

func TestLeaseEndsImmediatelyIfOwnerIsLost(t *testing.T) {
	watchdog, lease := newWatchdog(noMaxHold)

	assert.Equal(t, watchdog.Renewal(lease, terms, at(340), at(350), core.NotOurs), core.OwnerLost)

	assert.Equal(t, lease.End(), core.OwnerLost)
	assert.Equal(t, len(watchdog.Leases()), 0)
	assert.Equal(t, watchdog.Renewal(lease, terms, at(340), at(360), core.Renewed), core.OwnerLost)
}

func TestUntrackedLeaseIsNotReportedAsLost(t *testing.T) {
	watchdog, lease := newWatchdog(noMaxHold)
	watchdog.Untrack(lease)
	assert.Equal(t, lease.End(), core.Untracked)

	assert.Equal(t, watchdog.Renewal(lease, terms, at(340), at(350), core.NotOurs), core.Untracked)

	watchdog.Untrack(lease)
	assert.Equal(t, lease.End(), core.Untracked)
}

func TestFailedRenewalIsRetriedUntilLeaseExpires(t *testing.T) {
	watchdog, lease := newWatchdog(noMaxHold)

	now := at(renewInterval)
	var sent []core.Instant
	for {
		renew, ended := watchdog.Tick(now)
		if len(ended) > 0 {
			break
		}
		if len(renew) > 0 {
			sent = append(sent, now)
			assert.Equal(t, watchdog.Renewal(lease, terms, now, now, core.Unsure), core.NotEnded)
		}
		now = watchdog.Wake(now)
	}

	assertInstant(t, now, at(validity))
	assertInstant(t, lease.Until(), at(validity))

	// The delays are 20, 40 and 80 ms, a tenth of the TTL, and then a quarter of the time left, but at least a
	// twentieth of the TTL.
	want := []float64{333, 353, 393, 473, 572.9, 654.675, 716.00625, 765.95625, 815.90625, 865.85625}
	require.Len(t, sent, len(want))
	for i := range want {
		assertNear(t, sent[i], at(want[i]))
	}
}

func TestSuccessfulRenewalResetsBackoff(t *testing.T) {
	const firstBackoff = 20
	watchdog, lease := newWatchdog(noMaxHold)
	failRenewal := func(now core.Instant) {
		watchdog.Tick(now)
		watchdog.Renewal(lease, terms, now, now, core.Unsure)
	}
	failRenewal(at(renewInterval))
	failRenewal(at(renewInterval + firstBackoff))

	const renewed = renewInterval + 3*firstBackoff
	watchdog.Tick(at(renewed))
	watchdog.Renewal(lease, terms, at(renewed), at(renewed+1), core.Renewed)
	assertInstant(t, lease.Until(), at(renewed+validity))

	failRenewal(at(renewed + renewInterval))
	assertTickRenews(t, watchdog, at(renewed+renewInterval+firstBackoff), lease)
}

func TestShortTTLDoesNotCauseBusyLoop(t *testing.T) {
	watchdog := new(core.Watchdog)
	lease := addLease(watchdog, core.Terms{TTL: 10 * ms, Margin: 2 * ms}, 0)

	renewals := 0
	for now := at(0); lease.End() == core.NotEnded; {
		wake := watchdog.Wake(now)
		require.Greater(t, wake, now, "the watchdog must sleep")
		now = wake
		if renew, _ := watchdog.Tick(now); len(renew) > 0 {
			renewals++
			watchdog.Renewal(lease, lease.Terms(), now, now, core.Unsure)
		}
	}

	assert.LessOrEqual(t, renewals, 6)
}

func TestRenewalDoesNotExtendLeaseBeyondMaxHold(t *testing.T) {
	const maxHold = 1200 // less than renewInterval + validity
	watchdog, lease := newWatchdog(maxHold * ms)
	assertInstant(t, lease.Until(), at(validity))

	watchdog.Tick(at(renewInterval))
	watchdog.Renewal(lease, terms, at(renewInterval), at(340), core.Renewed)
	assertInstant(t, lease.Until(), at(maxHold))

	// Further renewals are pointless.
	assertTickIsIdle(t, watchdog, at(maxHold-1))
	assert.Equal(t, watchdog.Renewal(lease, terms, at(maxHold-10), at(maxHold-1), core.Renewed), core.NotEnded)
	assertInstant(t, lease.Until(), at(maxHold))

	assertTickEnds(t, watchdog, at(maxHold), lease, core.MaxHoldReached)
}

func TestShortMaxHoldEndsLeaseWithoutRenewal(t *testing.T) {
	watchdog, lease := newWatchdog(100 * ms)

	assertInstant(t, lease.Until(), at(100))
	assertTickEnds(t, watchdog, at(100), lease, core.MaxHoldReached)
}

func TestHugeMaxHoldDoesNotOverflow(t *testing.T) {
	_, lease := newWatchdog(math.MaxInt64)

	assertInstant(t, lease.Until(), at(validity))
	assert.Equal(t, core.Instant(5).Add(math.MaxInt64), core.Never)
	assert.Equal(t, core.Never.Add(-1), core.Never)
	assert.Equal(t, core.Instant(5).Add(-3), 2)
}

func TestMaxHoldAppliesToOneTurn(t *testing.T) {
	watchdog, lease := newWatchdog(100 * ms)

	// The first turn needed no renewal, so a turn without a limit starts with one.
	watchdog.SetMaxHold(lease, at(50), core.HoldLimit{})
	assertInstant(t, lease.Until(), at(validity))
	assertTickRenews(t, watchdog, at(50), lease)
	watchdog.Renewal(lease, terms, at(50), at(51), core.Renewed)
	assertInstant(t, lease.Until(), at(50+validity))

	watchdog.SetMaxHold(lease, at(60), core.HoldLimit{After: 20 * ms})
	assertInstant(t, lease.Until(), at(80))

	watchdog.SetMaxHold(lease, at(70), core.HoldLimit{After: 20 * ms})
	assertInstant(t, lease.Until(), at(90))
	assertInstant(t, watchdog.Wake(at(89)), at(90))
	assertTickEnds(t, watchdog, at(90), lease, core.MaxHoldReached)
}

func movable(after time.Duration) core.HoldLimit {
	return core.HoldLimit{After: after, IsMovable: true}
}

func TestRenewalsIgnoreMovableLimit(t *testing.T) {
	const limit = renewInterval + 10
	watchdog, lease := newWatchdog(noMaxHold)
	unlimited := newLease(terms, 0, noMaxHold)
	watchdog.SetMaxHold(lease, 0, movable(limit*ms))

	assertTickRenews(t, watchdog, at(renewInterval), lease)
	assert.Equal(t, lease.RenewalTerms(at(renewInterval), terms.Margin, core.DefaultMargin), terms)
	assertInstant(t, lease.Deadline(at(renewInterval)), unlimited.Deadline(at(renewInterval)))
	watchdog.Renewal(lease, terms, at(renewInterval), at(renewInterval+1), core.Renewed)

	assertInstant(t, lease.RenewBy(), at(renewInterval+validity))
	assertTickEnds(t, watchdog, at(limit), lease, core.MaxHoldReached)
}

func TestMovingLimitDoesNotRepeatInFlightRenewal(t *testing.T) {
	watchdog, lease := newWatchdog(noMaxHold)
	watchdog.SetMaxHold(lease, 0, movable(time.Minute))
	assertTickRenews(t, watchdog, at(renewInterval), lease)

	watchdog.SetMaxHold(lease, at(renewInterval), movable(time.Hour))

	assertTickIsIdle(t, watchdog, at(renewInterval+1))
	assertInstant(t, lease.Until(), at(validity))
}

func TestMovableLimitResumesRenewalsThatFixedLimitStopped(t *testing.T) {
	watchdog, lease := newWatchdog(100 * ms)

	watchdog.SetMaxHold(lease, at(50), movable(100*ms))

	assertTickRenews(t, watchdog, at(50), lease)
}

func TestExpireEndsLeaseWithoutTick(t *testing.T) {
	watchdog, lease := newWatchdog(noMaxHold)

	assert.False(t, watchdog.Expire(lease, at(validity)-1), "the lease is still valid")
	assert.True(t, watchdog.Expire(lease, at(validity)), "the validity is over")

	assert.Equal(t, lease.End(), core.Expired)
	assert.Equal(t, len(watchdog.Leases()), 0)
}

func TestRenewalDeadlineLeavesTimeForRetry(t *testing.T) {
	_, lease := newWatchdog(noMaxHold)
	assertInstant(t, lease.Deadline(at(100)), at(100).Add(terms.TTL/4))
	assertInstant(t, lease.Deadline(at(500)), at(700), "half of the time left")
	assertInstant(t, lease.Deadline(at(800)), at(validity))

	short := newLease(core.Terms{TTL: 12 * ms, Margin: 2 * ms}, 0, noMaxHold)
	assertInstant(t, short.Deadline(0), at(5), "the minimum timeout")
}

// A lease joins a batch if it is due within a twentieth of its TTL, which is 49.95 ms.
func TestTickBatchesLeasesThatAreAlmostDue(t *testing.T) {
	watchdog, due := newWatchdog(noMaxHold)
	almostDue := addLease(watchdog, terms, at(49))
	later := addLease(watchdog, terms, at(51))

	assertTickRenews(t, watchdog, at(renewInterval), due, almostDue)
	assertTickRenews(t, watchdog, at(51+renewInterval), later)
}

func TestTickDoesNotBatchLeaseThatIsBackingOff(t *testing.T) {
	watchdog, first := newWatchdog(noMaxHold)
	second := addLease(watchdog, terms, at(40))
	assertTickRenews(t, watchdog, at(renewInterval), first, second)

	watchdog.Renewal(first, terms, at(renewInterval), at(334), core.Unsure)  // due again at 354
	watchdog.Renewal(second, terms, at(renewInterval), at(335), core.Unsure) // due again at 355

	assertTickRenews(t, watchdog, at(354), first)
}

func TestTickDoesNotRenewEarlyUnlessAnotherLeaseIsDue(t *testing.T) {
	watchdog := new(core.Watchdog)
	addLease(watchdog, terms, at(20))

	assertTickIsIdle(t, watchdog, at(renewInterval))
}

// Timers don't run while the host is suspended, so the watchdog checks its leases even when nothing is due.
func TestWatchdogWakesEveryHalfMargin(t *testing.T) {
	watchdog, _ := newWatchdog(noMaxHold)
	assertInstant(t, watchdog.Wake(0), at(halfMargin))
	assertInstant(t, watchdog.Wake(at(320)), at(renewInterval), "the renewal is due sooner")

	short := addLease(watchdog, core.Terms{TTL: 100 * ms, Margin: 10 * ms}, 0)
	assertInstant(t, watchdog.Wake(0), at(5), "half of the smallest margin")

	// A few ticks after the short lease ends, the watchdog sleeps longer again.
	watchdog.Untrack(short)
	for range 4 {
		watchdog.Tick(at(1))
	}
	assertInstant(t, watchdog.Wake(0), at(halfMargin))
}

func TestWatchdogChecksAtMostOncePerMillisecond(t *testing.T) {
	watchdog := new(core.Watchdog)
	addLease(watchdog, core.Terms{TTL: 10 * ms, Margin: ms}, 0)

	assertInstant(t, watchdog.Wake(0), at(1))
}

func TestWatchdogWakesSoonerAfterMarginShrinks(t *testing.T) {
	watchdog, lease := newWatchdog(noMaxHold)

	watchdog.Change(lease, core.Terms{TTL: 100 * ms, Margin: 10 * ms})

	assertInstant(t, watchdog.Wake(0), at(5), "half of the new margin")
}

// A caller that acquires and releases a lock in a loop then doesn't have to wake the watchdog each time.
func TestWatchdogSchedulesOneMoreWakeupAfterShortHold(t *testing.T) {
	watchdog := new(core.Watchdog)
	assert.Equal(t, watchdog.PlanSleep(0), core.Never)

	watchdog.Untrack(addLease(watchdog, core.Terms{TTL: time.Second, Margin: 100 * ms}, 0))

	assertInstant(t, watchdog.PlanSleep(0), at(50), "half of the margin")
	assert.Equal(t, watchdog.PlanSleep(at(50)), core.Never)
}

func TestWatchdogKeepsCheckingForLeaseWithSmallestMargin(t *testing.T) {
	watchdog, _ := newWatchdog(noMaxHold)
	addLease(watchdog, core.Terms{TTL: time.Hour, Margin: 10 * ms}, 0)

	for range 4 { // enough for the watchdog to recompute its interval
		watchdog.Tick(0)
	}

	assertInstant(t, watchdog.Wake(0), at(5), "half of the smallest margin")
}

func TestRenewalBackoffIsAtMostOneSecond(t *testing.T) {
	watchdog := new(core.Watchdog)
	lease := addLease(watchdog, core.Terms{TTL: time.Hour, Margin: time.Minute}, 0)
	now := core.Instant(20 * time.Minute)

	for range 10 {
		assertTickRenews(t, watchdog, now, lease)
		watchdog.Renewal(lease, lease.Terms(), now, now, core.Unsure)
		now = now.Add(time.Second)
	}
}
