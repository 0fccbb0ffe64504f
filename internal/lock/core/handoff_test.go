package core_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A handoff's validity counts from the send time of the last request that found the lock held, or else of the first
// request. A third of the validity must be left.
func TestHandoffCountsFromLastPoll(t *testing.T) {
	const handoffValidity, lastPoll = 3000, 1000
	for _, tt := range []struct {
		name       string
		hasPolled  bool
		notifiedAt core.Instant
		wantUntil  core.Instant // 0 if the queue must not rely on the handoff
	}{
		{name: "before any reply", notifiedAt: at(1500), wantUntil: at(handoffValidity)},
		{name: "before any reply, at the last moment", notifiedAt: at(2000), wantUntil: at(handoffValidity)},
		{name: "before any reply, too late", notifiedAt: at(2000) + 1},
		{name: "after a poll", hasPolled: true, notifiedAt: at(3000), wantUntil: at(lastPoll + handoffValidity)},
		{name: "after a poll, too late", hasPolled: true, notifiedAt: at(3001)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := newQueue(t)
			waiter, req := queue.addFirstWaiter(0, longOptions)
			if tt.hasPolled {
				queue.reply(at(1), req, held)
				queue.reply(at(1100), queue.poll(at(lastPoll)), held)
				queue.poll(at(1100)) // still in flight, so it proves nothing
			}

			action := queue.handOff(tt.notifiedAt, "o1", newGrant(5))

			if tt.wantUntil == 0 {
				assert.Equal(t, action.Serve, nil)
				queue.assertAsking()
				return
			}
			require.Equal(t, action.Serve, waiter)
			hold := queue.Hold()
			assertInstant(t, hold.Lease.Until(), tt.wantUntil)
			assert.Equal(t, hold.Fence(), 5)
			assert.Equal(t, hold.Owner, "o1")
			assert.Equal(t, hold.Unanswered.Count, 1)
		})
	}
}

func TestStaleHandoffIsDetectedByServerTime(t *testing.T) {
	queue := newQueue(t)
	_, req := queue.addFirstWaiter(0, opts)
	queue.reply(at(1), req, heldAt(serverTime(0)))

	// The lock is handed to o1 at 10 ms, but both the notification and the process stall. The key expires at 1009 ms,
	// and another process acquires the lock.
	stale := core.Grant{Fence: 5, LastReservedFence: 70000, IsSubscribed: true, Server: serverTime(10)}
	queue.reply(at(1101), queue.poll(at(1100)), heldAt(serverTime(1100)))
	action := queue.handOff(at(1102), "o1", stale)

	assert.Equal(t, action.Serve, nil)
	assert.Equal(t, queue.Hold(), nil)
}

// If the server's clock jumps back, only the current holder's fencing token shows that a notification is stale.
func TestStaleHandoffIsDetectedByFencingToken(t *testing.T) {
	const holderFence = 70005
	beforeJump := core.Reply{Status: core.Held, Left: time.Hour, Server: serverTime(2000), Fence: 4}
	afterJump := core.Reply{Status: core.Held, Left: time.Hour, Server: serverTime(1100), Fence: holderFence}
	for fence, wantServe := range map[uint64]bool{5: false, holderFence: false, holderFence + 1: true} {
		t.Run(fmt.Sprint("token ", fence), func(t *testing.T) {
			queue := newQueue(t)
			_, req := queue.addFirstWaiter(0, opts)
			queue.reply(at(1), req, beforeJump)
			queue.reply(at(1101), queue.poll(at(1100)), afterJump)
			grant := newGrant(fence)
			grant.Server = serverTime(2010)

			action := queue.handOff(at(1102), "o1", grant)

			assert.Equal(t, action.Serve != nil, wantServe)
		})
	}
}

// The handoff has the TTL of a call that has left, which barely exceeds the next call's margin. That lease would end
// before it could be renewed.
func TestHandoffIsNotUsedIfMarginConsumesItsTTL(t *testing.T) {
	queue := newQueue(t)
	first := queue.waitInRedis(core.HoldOptions{Terms: core.Terms{TTL: longTerms.Margin + 50*ms, Margin: 100 * ms}})
	queue.addWaiter(at(1), longOptions)
	queue.removeWaiter(first)

	action := queue.handOff(at(20), "o1", newGrant(5))

	assert.Equal(t, action.Serve, nil)
	queue.assertAsking()
}

func TestHandoffHasShorterTTLOfLaterRequest(t *testing.T) {
	queue := newQueue(t)
	first := queue.waitInRedis(longOptions)
	second := queue.addWaiter(at(1), opts)
	queue.removeWaiter(first)
	queue.reply(at(101), queue.poll(at(100)), held)

	require.Equal(t, queue.handOff(at(200), "o1", newGrant(5)).Serve, second)

	assertInstant(t, queue.Hold().Lease.Until(), at(100+validity))
}

func TestHandoffAssumesShorterTTLIfRequestOrderIsUnknown(t *testing.T) {
	queue := newQueue(t)
	first, req := queue.addFirstWaiter(0, opts)
	queue.addWaiter(0, longOptions)
	queue.reply(at(1), req, noReply)
	queue.removeWaiter(first)
	queue.poll(at(26)) // may run before the first request

	action := queue.handOff(at(30), "o1", newGrant(5))

	assert.Equal(t, action.Serve, nil, "the key may live for only 999 ms, less than the call's margin")
}

func TestHandoffDoesNotOutlastShortTTL(t *testing.T) {
	queue := newQueue(t)
	waiter := queue.waitInRedis(opts)

	require.Equal(t, queue.handOff(at(100), "o1", newGrant(5)).Serve, waiter)

	assertInstant(t, queue.Hold().Lease.Until(), at(validity))
	assert.Equal(t, queue.Hold().Unanswered.Count, 0)
}

func TestReplyAfterHandoffKeepsHold(t *testing.T) {
	for _, tt := range []struct {
		name           string
		reply          core.Reply
		wantUnanswered int
	}{
		{name: "granted", reply: granted(newGrant(9))},
		{name: "held", reply: held},
		{name: "transient error", reply: transientError},
		{name: "no reply", reply: noReply, wantUnanswered: 1},
		{name: "late", reply: lateReply},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := newQueue(t)
			waiter := queue.waitInRedis(opts)
			req := queue.poll(at(300))
			require.Equal(t, queue.handOff(at(301), "o1", newGrant(5)).Serve, waiter)
			hold := queue.Hold()

			assert.Equal(t, queue.reply(at(302), req, tt.reply), noAction)

			assert.Equal(t, queue.Hold(), hold)
			assert.Equal(t, hold.Unanswered.Count, tt.wantUnanswered)
			assert.Equal(t, hold.Fence(), 5)
			assert.Equal(t, queue.handOff(at(303), "o1", newGrant(5)), noAction, "duplicate notification")
		})
	}
}

func TestHandoffAfterGrantHasNoEffect(t *testing.T) {
	queue := newHoldingQueue(t, newGrant(5))

	assert.Equal(t, queue.handOff(at(2), "o1", newGrant(5)), noAction)
}

func TestLateHandoffDuringPollCausesAnotherPoll(t *testing.T) {
	queue := newQueue(t)
	waiter := queue.waitInRedis(opts)
	req := queue.poll(at(700))

	require.Equal(t, queue.handOff(at(701), "o1", newGrant(5)), noAction, "too little validity is left")

	assert.Equal(t, queue.reply(at(702), req, held), askAction, "the poll ran before the handoff")
	queue.grant(at(703), queue.send(at(702)), waiter, newGrant(5))
}

func TestThirdMissedHandoffMovesWaiterToBackOfQueue(t *testing.T) {
	queue := newQueue(t)
	queue.waitInRedis(opts)

	for i, wantSince := range []int64{held.Server, held.Server, 0} {
		tooLate := at(700 + 1000*float64(i))
		assert.Equal(t, queue.handOff(tooLate, "o1", newGrant(uint64(i))), askAction)

		req := queue.send(tooLate)
		assert.Equal(t, req.Since, wantSince, fmt.Sprint("after handoff ", i+1))
		assert.Equal(t, req.Owner, "o1")
		queue.reply(tooLate, req, transientError)
	}

	requeuedAt := serverTime(7000)
	queue.reply(at(3000), queue.poll(at(3000)), heldAt(requeuedAt))
	assert.Equal(t, queue.poll(at(3300)).Since, requeuedAt)
}

func TestHandoffIsRenewedEarlyOnlyIfItHasLessThanFullTTL(t *testing.T) {
	const notified, earlyRenewal = 10, 100
	for name, tt := range map[string]struct {
		options core.HoldOptions
		wantDue core.Instant
	}{
		"reduced TTL": {options: longOptions, wantDue: at(notified + earlyRenewal)},
		"full TTL":    {options: opts, wantDue: at(renewInterval)},
	} {
		t.Run(name, func(t *testing.T) {
			queue := newQueue(t)
			waiter := queue.waitInRedis(tt.options)
			require.Equal(t, queue.handOff(at(notified), "o1", newGrant(5)).Serve, waiter)
			watchdog := new(core.Watchdog)
			watchdog.Track(&queue.Hold().Lease)

			assertTickIsIdle(t, watchdog, tt.wantDue-1)
			assertTickRenews(t, watchdog, tt.wantDue, &queue.Hold().Lease)
		})
	}
}

func TestHandoffWithOwnTTLIsUsedDespiteLargeMargin(t *testing.T) {
	queue := newQueue(t)
	waiter := queue.waitInRedis(core.HoldOptions{Terms: core.Terms{TTL: time.Second, Margin: 600 * ms}})

	assert.Equal(t, queue.handOff(at(10), "o1", newGrant(5)).Serve, waiter)
}

func TestHandoffIsNotUsedIfLostRequestMaySetLongerTTL(t *testing.T) {
	queue := newQueue(t)
	first, req := queue.addFirstWaiter(0, longOptions)
	queue.addWaiter(0, opts)
	queue.reply(at(1), req, noReply)
	queue.removeWaiter(first)
	queue.reply(at(3), queue.send(at(2)), held)

	assert.Equal(t, queue.handOff(at(10), "o1", newGrant(5)), askAction)
}

func TestCountOfMissedHandoffsRestartsAtBackOfQueue(t *testing.T) {
	queue := newQueue(t)
	queue.waitInRedis(opts)
	stale := core.Grant{Fence: 5, Server: held.Server - 1}

	var since []int64
	for range 6 {
		queue.handOff(at(10), "o1", stale)
		req := queue.send(at(10))
		since = append(since, req.Since)
		queue.reply(at(10), req, held)
	}

	assert.SliceEqual(t, since, []int64{held.Server, held.Server, 0, held.Server, held.Server, 0})
}

func TestHandoffIsNotUsedIfCallNeedsWholeMargin(t *testing.T) {
	queue := newQueue(t)
	queue.waitInRedis(core.HoldOptions{Terms: core.Terms{TTL: time.Minute, Margin: 6 * time.Second}, WholeMargin: true})

	assert.Equal(t, queue.handOff(at(10), "o1", newGrant(5)), askAction)
}
