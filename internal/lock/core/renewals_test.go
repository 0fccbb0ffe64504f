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
func newLease(terms core.Terms, sent core.Instant, maxHold time.Duration) *core.Lease {
	lease := core.NewLease(terms, terms, sent)
	lease.Limit(sent, maxHold)
	return &lease
}

// newKeeper returns a keeper with one lease, whose request was sent at time 0.
func newKeeper(maxHold time.Duration) (*core.Keeper, *core.Lease) {
	keeper := new(core.Keeper)
	lease := newLease(terms, 0, maxHold)
	keeper.Hold(lease)
	return keeper, lease
}

func addLease(keeper *core.Keeper, terms core.Terms, sent core.Instant) *core.Lease {
	lease := newLease(terms, sent, noMaxHold)
	keeper.Hold(lease)
	return lease
}

// assertTickRenews checks that a tick renews exactly these leases, and ends none.
func assertTickRenews(t *testing.T, keeper *core.Keeper, now core.Instant, want ...*core.Lease) {
	t.Helper()
	renew, ended := keeper.Tick(now)
	assert.SliceEqual(t, renew, want, "leases to renew")
	assert.Len(t, ended, 0, "ended leases")
}

// assertTickEnds checks that a tick ends exactly this lease, and renews none.
func assertTickEnds(t *testing.T, keeper *core.Keeper, now core.Instant, lease *core.Lease, reason core.End) {
	t.Helper()
	renew, ended := keeper.Tick(now)
	assert.Len(t, renew, 0, "leases to renew")
	assert.SliceEqual(t, ended, []*core.Lease{lease}, "ended leases")
	assert.Equal(t, lease.End(), reason)
}

func assertTickIsIdle(t *testing.T, keeper *core.Keeper, now core.Instant) {
	t.Helper()
	assertTickRenews(t, keeper, now)
}

func TestNewLeaseCountsFromSending(t *testing.T) {
	lease := newLease(terms, at(100), noMaxHold)

	assertInstant(t, lease.Until(), at(100+validity))
	assert.Equal(t, lease.Holder, nil)
	assert.Equal(t, lease.Terms(), terms)
	assert.Equal(t, lease.End(), core.NotEnded)
}

func TestTickRenewsOnceAndExpiresLeaseWithoutReply(t *testing.T) {
	keeper, lease := newKeeper(noMaxHold)

	assertTickIsIdle(t, keeper, at(renewInterval)-1)
	assertTickRenews(t, keeper, at(renewInterval), lease)
	assertTickIsIdle(t, keeper, at(400)) // the renewal is still in flight

	assertTickIsIdle(t, keeper, at(validity)-1)
	assertTickEnds(t, keeper, at(validity), lease, core.Expired)

	assert.Equal(t, keeper.Len(), 0)
	assert.Equal(t, keeper.Wake(at(validity)), core.Never)
	assertTickIsIdle(t, keeper, at(validity+1))
}

func TestRenewalCountsFromSending(t *testing.T) {
	const sent, replied = 340, 800
	keeper, lease := newKeeper(noMaxHold)
	keeper.Tick(at(renewInterval))

	assert.Equal(t, keeper.Renewal(lease, terms, at(sent), at(replied), core.Renewed), core.NotEnded)

	assertInstant(t, lease.Until(), at(sent+validity))
	assertTickRenews(t, keeper, at(replied), lease) // the reply took longer than renewInterval
}

func TestRenewalNeverShortens(t *testing.T) {
	keeper, lease := newKeeper(noMaxHold)
	keeper.Renewal(lease, terms, at(500), at(510), core.Renewed)
	assertInstant(t, lease.Until(), at(500+validity))

	keeper.Renewal(lease, terms, at(300), at(520), core.Renewed)
	assertInstant(t, lease.Until(), at(500+validity), "after the reply to an earlier renewal")

	keeper.Change(lease, core.Terms{TTL: 30 * ms, Margin: 3 * ms})
	keeper.Renewal(lease, lease.Terms(), at(600), at(610), core.Renewed)
	assertInstant(t, lease.Until(), at(500+validity), "after a renewal with a shorter TTL")
}

func TestRenewalSentBeforeChangeExtendsByOldTTL(t *testing.T) {
	keeper, lease := newKeeper(noMaxHold)
	keeper.Change(lease, longTerms)

	assert.Equal(t, keeper.Renewal(lease, terms, at(10), at(20), core.Renewed), core.NotEnded)

	assertInstant(t, lease.Until(), at(10+validity))
	assertTickRenews(t, keeper, at(10+renewInterval), lease)
}

func TestChangeTakesEffectWithNextRenewal(t *testing.T) {
	const newValidity, newInterval = 2700, 1000
	longer := core.Terms{TTL: 3 * time.Second, Margin: 300 * ms}
	keeper, lease := newKeeper(noMaxHold)

	keeper.Change(lease, longer)
	assertInstant(t, lease.Until(), at(validity))
	assert.Equal(t, lease.Terms(), longer)

	keeper.Renewal(lease, longer, at(10), at(20), core.Renewed)
	assertInstant(t, lease.Until(), at(10+newValidity))
	assertTickIsIdle(t, keeper, at(10+newInterval-1))
	assertTickRenews(t, keeper, at(10+newInterval), lease)
}

func TestLateSuccessNeverRevives(t *testing.T) {
	keeper, lease := newKeeper(noMaxHold)
	keeper.Tick(at(renewInterval))

	// No tick has noticed the expiry yet.
	assert.Equal(t, keeper.Renewal(lease, terms, at(340), at(validity), core.Renewed), core.Expired)
	assertInstant(t, lease.Until(), at(validity))

	assert.Equal(t, keeper.Renewal(lease, terms, at(340), at(validity+10), core.Renewed), core.Expired)
	assertInstant(t, lease.Until(), at(validity))
	assert.Equal(t, keeper.Len(), 0)
	assert.True(t, keeper.Expire(lease, at(1)), "a lost lease stays lost, whatever the time")
}

func TestLeaseEndsImmediatelyIfLockIsTaken(t *testing.T) {
	keeper, lease := newKeeper(noMaxHold)

	assert.Equal(t, keeper.Renewal(lease, terms, at(340), at(350), core.NotOurs), core.Taken)

	assert.Equal(t, lease.End(), core.Taken)
	assert.Equal(t, keeper.Len(), 0)
	assert.Equal(t, keeper.Renewal(lease, terms, at(340), at(360), core.Renewed), core.Taken)
}

func TestDroppedLeaseIsNotReportedAsTaken(t *testing.T) {
	keeper, lease := newKeeper(noMaxHold)
	keeper.Drop(lease)
	assert.Equal(t, lease.End(), core.Withdrawn)

	assert.Equal(t, keeper.Renewal(lease, terms, at(340), at(350), core.NotOurs), core.Withdrawn)

	keeper.Drop(lease)
	assert.Equal(t, lease.End(), core.Withdrawn)
}

func TestFailedRenewalIsRetriedUntilLeaseExpires(t *testing.T) {
	keeper, lease := newKeeper(noMaxHold)

	now := at(renewInterval)
	var sent []core.Instant
	for {
		renew, ended := keeper.Tick(now)
		if len(ended) > 0 {
			break
		}
		if len(renew) > 0 {
			sent = append(sent, now)
			assert.Equal(t, keeper.Renewal(lease, terms, now, now, core.Unsure), core.NotEnded)
		}
		now = keeper.Wake(now)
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
	keeper, lease := newKeeper(noMaxHold)
	failRenewal := func(now core.Instant) {
		keeper.Tick(now)
		keeper.Renewal(lease, terms, now, now, core.Unsure)
	}
	failRenewal(at(renewInterval))
	failRenewal(at(renewInterval + firstBackoff))

	const renewed = renewInterval + 3*firstBackoff
	keeper.Tick(at(renewed))
	keeper.Renewal(lease, terms, at(renewed), at(renewed+1), core.Renewed)
	assertInstant(t, lease.Until(), at(renewed+validity))

	failRenewal(at(renewed + renewInterval))
	assertTickRenews(t, keeper, at(renewed+renewInterval+firstBackoff), lease)
}

func TestShortTTLDoesNotCauseBusyLoop(t *testing.T) {
	keeper := new(core.Keeper)
	lease := addLease(keeper, core.Terms{TTL: 10 * ms, Margin: 2 * ms}, 0)

	renewals := 0
	for now := at(0); lease.End() == core.NotEnded; {
		wake := keeper.Wake(now)
		require.Greater(t, wake, now, "the keeper must sleep")
		now = wake
		if renew, _ := keeper.Tick(now); len(renew) > 0 {
			renewals++
			keeper.Renewal(lease, lease.Terms(), now, now, core.Unsure)
		}
	}

	assert.LessOrEqual(t, renewals, 6)
}

func TestRenewalDoesNotExtendLeaseBeyondMaxHold(t *testing.T) {
	const maxHold = 1200 // less than renewInterval + validity
	keeper, lease := newKeeper(maxHold * ms)
	assertInstant(t, lease.Until(), at(validity))

	keeper.Tick(at(renewInterval))
	keeper.Renewal(lease, terms, at(renewInterval), at(340), core.Renewed)
	assertInstant(t, lease.Until(), at(maxHold))

	// Further renewals are pointless.
	assertTickIsIdle(t, keeper, at(maxHold-1))
	assert.Equal(t, keeper.Renewal(lease, terms, at(maxHold-10), at(maxHold-1), core.Renewed), core.NotEnded)
	assertInstant(t, lease.Until(), at(maxHold))

	assertTickEnds(t, keeper, at(maxHold), lease, core.MaxHoldReached)
}

func TestShortMaxHoldEndsLeaseWithoutRenewal(t *testing.T) {
	keeper, lease := newKeeper(100 * ms)

	assertInstant(t, lease.Until(), at(100))
	assertTickEnds(t, keeper, at(100), lease, core.MaxHoldReached)
}

func TestHugeMaxHoldDoesNotOverflow(t *testing.T) {
	_, lease := newKeeper(math.MaxInt64)

	assertInstant(t, lease.Until(), at(validity))
	assert.Equal(t, core.Instant(5).Add(math.MaxInt64), core.Never)
	assert.Equal(t, core.Never.Add(-1), core.Never)
	assert.Equal(t, core.Instant(5).Add(-3), 2)
}

func TestMaxHoldAppliesToOneTurn(t *testing.T) {
	keeper, lease := newKeeper(100 * ms)

	// The first turn needed no renewal, so a turn without a limit starts with one.
	keeper.Limit(lease, at(50), noMaxHold)
	assertInstant(t, lease.Until(), at(validity))
	assertTickRenews(t, keeper, at(50), lease)
	keeper.Renewal(lease, terms, at(50), at(51), core.Renewed)
	assertInstant(t, lease.Until(), at(50+validity))

	keeper.Limit(lease, at(60), 20*ms)
	assertInstant(t, lease.Until(), at(80))

	keeper.Limit(lease, at(70), 20*ms)
	assertInstant(t, lease.Until(), at(90))
	assertInstant(t, keeper.Wake(at(89)), at(90))
	assertTickEnds(t, keeper, at(90), lease, core.MaxHoldReached)
}

func TestExpireEndsLeaseWithoutTick(t *testing.T) {
	keeper, lease := newKeeper(noMaxHold)

	assert.False(t, keeper.Expire(lease, at(validity)-1), "the lease is still valid")
	assert.True(t, keeper.Expire(lease, at(validity)), "the validity is over")

	assert.Equal(t, lease.End(), core.Expired)
	assert.Equal(t, keeper.Len(), 0)
}

func TestRenewalDeadlineLeavesTimeForRetry(t *testing.T) {
	_, lease := newKeeper(noMaxHold)
	assertInstant(t, lease.Deadline(at(100)), at(100).Add(terms.TTL/4))
	assertInstant(t, lease.Deadline(at(500)), at(700), "half of the time left")
	assertInstant(t, lease.Deadline(at(800)), at(validity))

	short := newLease(core.Terms{TTL: 12 * ms, Margin: 2 * ms}, 0, noMaxHold)
	assertInstant(t, short.Deadline(0), at(5), "the minimum timeout")
}

// A lease joins a batch if it is due within a twentieth of its TTL, which is 49.95 ms.
func TestTickBatchesLeasesThatAreAlmostDue(t *testing.T) {
	keeper, due := newKeeper(noMaxHold)
	almostDue := addLease(keeper, terms, at(49))
	later := addLease(keeper, terms, at(51))

	assertTickRenews(t, keeper, at(renewInterval), due, almostDue)
	assertTickRenews(t, keeper, at(51+renewInterval), later)
}

func TestTickDoesNotBatchLeaseThatIsBackingOff(t *testing.T) {
	keeper, first := newKeeper(noMaxHold)
	second := addLease(keeper, terms, at(40))
	assertTickRenews(t, keeper, at(renewInterval), first, second)

	keeper.Renewal(first, terms, at(renewInterval), at(334), core.Unsure)  // due again at 354
	keeper.Renewal(second, terms, at(renewInterval), at(335), core.Unsure) // due again at 355

	assertTickRenews(t, keeper, at(354), first)
}

func TestTickDoesNotRenewEarlyUnlessAnotherLeaseIsDue(t *testing.T) {
	keeper := new(core.Keeper)
	addLease(keeper, terms, at(20))

	assertTickIsIdle(t, keeper, at(renewInterval))
}

// Timers don't run while the host is suspended, so the keeper checks its leases even when nothing is due.
func TestKeeperWakesEveryHalfMargin(t *testing.T) {
	keeper, _ := newKeeper(noMaxHold)
	assertInstant(t, keeper.Wake(0), at(halfMargin))
	assertInstant(t, keeper.Wake(at(320)), at(renewInterval), "the renewal is due sooner")

	short := addLease(keeper, core.Terms{TTL: 100 * ms, Margin: 10 * ms}, 0)
	assertInstant(t, keeper.Wake(0), at(5), "half of the smallest margin")

	// A few ticks after the short lease ends, the keeper sleeps longer again.
	keeper.Drop(short)
	for range 4 {
		keeper.Tick(at(1))
	}
	assertInstant(t, keeper.Wake(0), at(halfMargin))
}

func TestKeeperChecksAtMostOncePerMillisecond(t *testing.T) {
	keeper := new(core.Keeper)
	addLease(keeper, core.Terms{TTL: 10 * ms, Margin: ms}, 0)

	assertInstant(t, keeper.Wake(0), at(1))
}

func TestKeeperWakesSoonerAfterMarginShrinks(t *testing.T) {
	keeper, lease := newKeeper(noMaxHold)

	keeper.Change(lease, core.Terms{TTL: 100 * ms, Margin: 10 * ms})

	assertInstant(t, keeper.Wake(0), at(5), "half of the new margin")
}

// A caller that acquires and releases a lock in a loop then doesn't have to wake the keeper each time.
func TestKeeperSchedulesOneMoreWakeupAfterShortHold(t *testing.T) {
	keeper := new(core.Keeper)
	assert.Equal(t, keeper.Rest(0), core.Never)

	keeper.Drop(addLease(keeper, core.Terms{TTL: time.Second, Margin: 100 * ms}, 0))

	assertInstant(t, keeper.Rest(0), at(50), "half of the margin")
	assert.Equal(t, keeper.Rest(at(50)), core.Never)
}

func TestKeeperKeepsCheckingForLeaseWithSmallestMargin(t *testing.T) {
	keeper, _ := newKeeper(noMaxHold)
	addLease(keeper, core.Terms{TTL: time.Hour, Margin: 10 * ms}, 0)

	for range 4 { // enough for the keeper to recompute its interval
		keeper.Tick(0)
	}

	assertInstant(t, keeper.Wake(0), at(5), "half of the smallest margin")
}

func TestRenewalBackoffIsAtMostOneSecond(t *testing.T) {
	keeper := new(core.Keeper)
	lease := addLease(keeper, core.Terms{TTL: time.Hour, Margin: time.Minute}, 0)
	now := core.Instant(20 * time.Minute)

	for range 10 {
		assertTickRenews(t, keeper, now, lease)
		keeper.Renewal(lease, lease.Terms(), now, now, core.Unsure)
		now = now.Add(time.Second)
	}
}
