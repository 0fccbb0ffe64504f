package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestNewQueueIsEmpty(t *testing.T) {
	queue := newQueue(t)

	queue.assertEmpty()
	assert.False(t, queue.IsAsking(), "no request is in flight")
	assert.Equal(t, queue.Len(), 0)
	assert.Equal(t, queue.First(), nil)
	assert.Equal(t, queue.Due(), core.Never)

	assert.Equal(t, queue.Resume(), noAction)
	assert.Equal(t, queue.Close(), noAction)
	assert.Equal(t, queue.Lost(0, nil), noAction)
}

func TestTimeoutsAndIntervalsDependOnTTL(t *testing.T) {
	for _, tt := range []struct {
		terms                            core.Terms
		callerTimeout, backgroundTimeout time.Duration
		handoffTTL, poll, positionTTL    time.Duration
	}{
		{
			terms: core.Terms{TTL: 100 * ms, Margin: 10 * ms}, callerTimeout: 90 * ms, backgroundTimeout: 90 * ms,
			handoffTTL: 100 * ms, poll: 50 * ms, positionTTL: 1150 * ms,
		},
		{
			terms: terms, callerTimeout: 500 * ms, backgroundTimeout: 900 * ms,
			handoffTTL: 999 * ms, poll: 300 * ms, positionTTL: 1900 * ms,
		},
		{
			terms: longTerms, callerTimeout: 500 * ms, backgroundTimeout: 3 * time.Second,
			handoffTTL: 4 * time.Second, poll: time.Second, positionTTL: 4 * time.Second,
		},
		{
			terms:         core.Terms{TTL: time.Hour, Margin: 6 * time.Minute},
			callerTimeout: 500 * ms, backgroundTimeout: 3 * time.Second,
			handoffTTL: 4 * time.Second, poll: time.Second, positionTTL: 4 * time.Second,
		},
	} {
		t.Run(tt.terms.TTL.String(), func(t *testing.T) {
			queue := newQueue(t)
			waiter := &core.Waiter{Options: core.HoldOptions{Terms: tt.terms, Label: "x"}}
			queue.Join(at(3), waiter)
			now := at(5)

			want := core.Request{Owner: "o1", Options: waiter.Options, Sent: now, Deadline: now.Add(tt.callerTimeout)}
			assert.Equal(t, queue.Request(now, core.SentByCaller), want)
			assert.Equal(t, queue.Request(now, core.SentInBackground).Deadline.Sub(now), tt.backgroundTimeout)
			assert.Equal(t, tt.terms.Handoff().TTL, tt.handoffTTL)
			assert.Equal(t, tt.terms.Poll(), tt.poll)
			assert.Equal(t, tt.terms.PositionTTL(), tt.positionTTL)
		})
	}
}

func TestQueueHandlesEachReply(t *testing.T) {
	const now = 10
	grant := granted(newGrant(7))
	unsubscribed := core.Reply{Status: core.Held, Left: time.Hour, IsUnsubscribed: true}
	for _, tt := range []struct {
		name  string
		reply core.Reply
		sent  core.Instant

		wantSleep                              float64 // in milliseconds
		wantServe, wantAsk, wantFail, wantDrop bool
	}{
		{name: "granted", reply: grant, wantServe: true},
		{name: "granted at the last moment", reply: grant, sent: at(now-validity) + 1, wantServe: true},
		{name: "granted but no longer valid", reply: grant, sent: at(now - validity), wantSleep: minBackoff},
		{name: "held", reply: heldFor(time.Hour, 0), wantSleep: pollInterval},
		{name: "held, not subscribed", reply: unsubscribed, wantSleep: 200},
		{name: "held, expires soon", reply: heldFor(40*ms, 0), wantSleep: 41},
		{name: "held, expires soon, two waiters ahead", reply: heldFor(40*ms, 2), wantSleep: 41 + 2*5},
		{name: "held, expires now", reply: heldFor(0, 0), wantSleep: 1},
		{name: "held without a TTL", reply: heldFor(-ms, 0), wantSleep: pollInterval},
		{name: "held, 63 waiters ahead", reply: heldFor(time.Hour, 63), wantSleep: pollInterval},
		{name: "held, 64 waiters ahead", reply: heldFor(time.Hour, 64), wantSleep: 2 * pollInterval},
		{name: "held, a million waiters ahead", reply: heldFor(time.Hour, 1<<20), wantSleep: 10 * pollInterval},
		{name: "late", reply: lateReply, wantAsk: true},
		{name: "transient error", reply: transientError, wantSleep: minBackoff},
		{name: "no reply", reply: noReply, wantSleep: minBackoff},
		{name: "rejected", reply: rejected, wantFail: true, wantDrop: true},
		{name: "rejected without effect", reply: rejectedWithoutEffect, wantFail: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := newQueue(t)
			waiter, req := queue.addFirstWaiter(tt.sent, opts)

			action := queue.reply(at(now), req, tt.reply)

			assert.Equal(t, action.Serve == waiter, tt.wantServe)
			assert.Equal(t, action.Ask, tt.wantAsk)
			assert.Equal(t, action.Fail, tt.wantFail)
			assert.Equal(t, action.Drop, tt.wantDrop)
			if tt.wantDrop {
				assertDropped(t, action, "o1", 0)
			}
			if tt.wantSleep > 0 {
				assertNear(t, queue.Due(), at(now+tt.wantSleep))
				assert.Equal(t, queue.Resume(), askAction)
			} else {
				assert.Equal(t, queue.Due(), core.Never)
			}
			assert.Equal(t, queue.IsEmpty(), tt.wantFail)
			assert.Equal(t, queue.IsAsking(), tt.wantAsk || tt.wantSleep > 0)
		})
	}
}

func TestGrantCountsFromSending(t *testing.T) {
	queue := newQueue(t)
	waiter, req := queue.addFirstWaiter(at(100), opts)

	hold := queue.grant(at(900), req, waiter, newGrant(7))

	assertInstant(t, hold.Lease.Until(), at(100+validity))
	assert.Equal(t, hold.Owner, "o1")
	assert.Equal(t, hold.Options, opts)
	assert.Equal(t, hold.Fence(), 7)
	assert.Equal(t, hold.Turns(), 0)
	assert.Equal(t, hold.Unanswered, core.Unanswered{})
	assert.Equal(t, queue.Len(), 0)
}

func TestExpiredGrantIsRequestedAgainBySameOwner(t *testing.T) {
	queue := newQueue(t)
	waiter, req := queue.addFirstWaiter(0, opts)

	assert.Equal(t, queue.reply(at(validity), req, granted(newGrant(1))), noAction)
	assert.Equal(t, queue.Resume(), askAction)

	req = queue.send(at(925))
	assert.Equal(t, req.Owner, "o1")
	hold := queue.grant(at(926), req, waiter, newGrant(1))
	assertInstant(t, hold.Lease.Until(), at(925+validity))
}

func TestQueueRetriesLateRequestThreeTimesBeforeBackoff(t *testing.T) {
	queue := newQueue(t)
	_, req := queue.addFirstWaiter(0, opts)

	for range 3 {
		assert.Equal(t, queue.reply(at(10), req, lateReply), askAction)
		req = queue.send(at(10))
	}
	assert.Equal(t, queue.reply(at(10), req, lateReply), noAction)
	assertNear(t, queue.Due(), at(10+minBackoff))

	req = queue.poll(at(40))
	assert.Equal(t, queue.reply(at(40), req, lateReply), askAction, "the count restarts after a backoff")
}

func TestQueueBacksOffUntilRedisResponds(t *testing.T) {
	queue := newQueue(t)
	_, req := queue.addFirstWaiter(0, opts)
	delayAfter := func(reply core.Reply) time.Duration {
		assert.Equal(t, queue.reply(0, req, reply), noAction)
		delay := queue.Due().Sub(0)
		assert.Equal(t, queue.Resume(), askAction)
		req = queue.send(0)
		return delay
	}

	failures := []core.Reply{noReply, transientError}
	for i, want := range []time.Duration{25 * ms, 50 * ms, 100 * ms, 200 * ms, 400 * ms, 800 * ms, 1000 * ms, 1000 * ms} {
		delay := delayAfter(failures[i%2])
		jitter := want / 4
		assert.GreaterOrEqual(t, delay, want-jitter)
		assert.LessOrEqual(t, delay, want+jitter)
	}

	delayAfter(held)
	assert.LessOrEqual(t, delayAfter(transientError), 32*ms, "a reply resets the backoff to about 25 ms")
}

func TestPollsAreJittered(t *testing.T) {
	const processes, polls = 50, 20
	distinct := make(map[time.Duration]bool)
	var delays []time.Duration
	for i := range processes {
		queue := newQueue(t)
		queue.WaitQueue = core.NewWaitQueue(func() string { return "o" }, float64(i)/processes)
		_, req := queue.addFirstWaiter(0, longOptions)
		for range polls {
			queue.reply(0, req, held)
			delay := queue.Due().Sub(0)
			delays = append(delays, delay)
			distinct[delay.Round(time.Microsecond)] = true
			req = queue.poll(0)
		}
	}

	// The delays cover the range of 1 s ± 25%.
	assert.GreaterOrEqual(t, slices.Min(delays), 750*ms)
	assert.LessOrEqual(t, slices.Min(delays), 760*ms)
	assert.GreaterOrEqual(t, slices.Max(delays), 1240*ms)
	assert.LessOrEqual(t, slices.Max(delays), 1250*ms)
	assert.GreaterOrEqual(t, len(distinct), processes*polls*9/10)
}

func TestPollsKeepOwnerAndStartOfWait(t *testing.T) {
	const firstReplyTime, laterReplyTime = 77, 99
	queue := newQueue(t)
	_, req := queue.addFirstWaiter(at(7), opts)
	assert.Equal(t, req.Since, 0)

	queue.reply(at(8), req, noReply)
	req = queue.poll(at(33))
	assert.Equal(t, req.Since, 0, "the start is unknown until Redis responds")
	assert.Equal(t, req.Owner, "o1")

	queue.reply(at(34), req, core.Reply{Status: core.Held, Server: firstReplyTime})
	for range 3 {
		req = queue.poll(at(100))
		assert.Equal(t, req.Since, firstReplyTime)
		assert.Equal(t, req.Owner, "o1")
		queue.reply(at(100), req, heldAt(laterReplyTime))
	}
}

func TestQueueServesCallsInArrivalOrder(t *testing.T) {
	queue := newQueue(t)
	first, req := queue.addFirstWaiter(0, opts)
	second := queue.addWaiter(0, opts)
	third := queue.addWaiter(0, opts)
	fourth := queue.addWaiter(0, opts)
	require.Equal(t, queue.Len(), 4)
	require.Equal(t, queue.First(), first)

	queue.grant(at(1), req, first, newGrant(1))
	assert.Equal(t, queue.removeWaiter(third), noAction)

	for i, want := range []*core.Waiter{second, fourth} {
		assert.Equal(t, queue.endTurn(at(2)), turnEnd{next: want})
		assert.Equal(t, queue.Hold().Fence(), uint64(i+2))
		assert.Equal(t, queue.Hold().Turns(), i+1)
	}
	assert.Equal(t, queue.endTurn(at(3)), releaseOnly)
	assert.Equal(t, queue.Len(), 0)
}

func TestLastCallToLeaveDropsQueuePosition(t *testing.T) {
	t.Run("with a request in flight", func(t *testing.T) {
		queue := newQueue(t)
		first, _ := queue.addFirstWaiter(0, opts)
		second := queue.addWaiter(0, opts)

		assert.Equal(t, queue.removeWaiter(first), noAction)
		assert.Equal(t, queue.First(), second)

		action := queue.removeWaiter(second)
		assertDropped(t, action, "o1", 1)
		assert.Equal(t, action.Position.Unanswered, unansweredUntil(1, validity))
		queue.assertEmpty()

		queue.assertIgnored(queue.Leave(second))
	})

	t.Run("between polls", func(t *testing.T) {
		queue := newQueue(t)
		first := queue.waitInRedis(opts)
		second := queue.addWaiter(at(2), opts)

		assert.Equal(t, queue.removeWaiter(second), noAction)
		assertDropped(t, queue.removeWaiter(first), "o1", 0)

		queue.assertEmpty()
		assert.Equal(t, queue.Due(), core.Never)
	})

	t.Run("during a release", func(t *testing.T) {
		queue := newQueue(t)
		holder, req := queue.addFirstWaiter(0, opts)
		queue.grant(at(1), req, holder, singleTurnGrant)
		second := queue.addWaiter(at(2), opts)
		third := queue.addWaiter(at(2), opts)
		assert.Equal(t, queue.removeWaiter(second), noAction)
		require.Equal(t, queue.endTurn(at(3)), releaseAndRejoin)
		req = queue.send(at(3))

		assert.Equal(t, queue.removeWaiter(third), noAction)
		assert.False(t, queue.IsEmpty(), "the release is still in flight")

		assertDropped(t, queue.Released(at(4), "o1", req, noReply), "o2", 1)
		queue.assertEmpty()
	})
}

func TestHolderCannotLeave(t *testing.T) {
	queue := newQueue(t)
	holder, req := queue.addFirstWaiter(0, opts)
	queue.grant(at(1), req, holder, newGrant(1))

	queue.assertIgnored(queue.Leave(holder))
}

func TestCloseDropsQueuePosition(t *testing.T) {
	t.Run("with a request in flight", func(t *testing.T) {
		queue := newQueue(t)
		waiter, _ := queue.addFirstWaiter(0, opts)

		assertDropped(t, queue.Close(), "o1", 1)

		assert.Equal(t, queue.removeWaiter(waiter), noAction)
		queue.assertEmpty()
	})

	t.Run("between polls", func(t *testing.T) {
		queue := newQueue(t)
		queue.waitInRedis(opts)

		assertDropped(t, queue.Close(), "o1", 0)
	})
}

func TestCloseLeavesReleaseToHolder(t *testing.T) {
	queue := newHoldingQueue(t, newGrant(1))

	assert.Equal(t, queue.Close(), noAction)

	queue.EndTurn(at(2))
	assert.Equal(t, queue.Released(at(3), "o1", noRejoin, core.Reply{}), noAction)
	queue.assertEmpty()
}

func TestResumeDuringRequestPollsOnceAfterReply(t *testing.T) {
	queue := newQueue(t)
	waiter, req := queue.addFirstWaiter(0, opts)

	assert.Equal(t, queue.Resume(), noAction)
	assert.Equal(t, queue.reply(at(1), req, held), askAction)
	assert.Equal(t, queue.reply(at(2), queue.send(at(1)), held), noAction)

	// Between polls, Resume takes effect immediately. After the grant, it has no effect.
	assert.Equal(t, queue.Resume(), askAction)
	queue.grant(at(4), queue.send(at(3)), waiter, newGrant(1))
	assert.Equal(t, queue.Resume(), noAction)
	assert.Equal(t, queue.Due(), core.Never)
}

func TestQueueIgnoresFormerOwner(t *testing.T) {
	queue := newQueue(t)
	waiter, oldReq := queue.addFirstWaiter(0, opts)
	queue.removeWaiter(waiter)

	queue.assertIgnored(queue.Replied(at(1), oldReq, granted(newGrant(1))))
	queue.assertIgnored(queue.Replied(at(1), oldReq, held))
	queue.assertIgnored(queue.Replied(at(1), oldReq, noReply))

	_, newReq := queue.addFirstWaiter(at(2), opts)
	assert.Equal(t, newReq.Owner, "o2")

	queue.assertIgnored(queue.Replied(at(3), oldReq, granted(newGrant(1))))
	queue.assertIgnored(queue.HandleHandoff(at(3), "o1", newGrant(1)))
	queue.assertAsking()
}

// The last request has no effect, but an earlier one has left something in Redis, or still may.
func TestRejectionUndoesEarlierRequests(t *testing.T) {
	for _, tt := range []struct {
		name           string
		earlier        core.Reply
		repliedAt      core.Instant
		wantUnanswered int
	}{
		{name: "unanswered request", earlier: noReply, repliedAt: at(100), wantUnanswered: 1},
		{name: "queue position", earlier: held, repliedAt: at(1)},
		{name: "grant that came too late", earlier: granted(newGrant(1)), repliedAt: at(validity)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := newQueue(t)
			_, req := queue.addFirstWaiter(0, opts)
			assert.Equal(t, queue.reply(tt.repliedAt, req, tt.earlier), noAction)
			req = queue.poll(queue.Due())

			action := queue.reply(req.Sent.Add(ms), req, rejectedWithoutEffect)

			assert.True(t, action.Fail, "the call must fail")
			assertDropped(t, action, "o1", tt.wantUnanswered)
			queue.assertEmpty()
		})
	}
}

func TestWatchdogReturnsQueuesInOrderOfDueTime(t *testing.T) {
	watchdog, _ := newWatchdog(noMaxHold)
	watchQueue := func(due time.Duration) *queueFixture {
		queue := newQueue(t)
		_, req := queue.addFirstWaiter(0, opts)
		queue.reply(0, req, heldFor(due-ms, 0)) // a waiter polls 1 ms after the lock expires
		watchdog.Watch(&queue.WaitQueue)
		return queue
	}
	rescheduled := watchQueue(10 * ms)
	abandoned := watchQueue(4 * ms)
	dueAt8, dueAt6, dueAt2 := watchQueue(8*ms), watchQueue(6*ms), watchQueue(2*ms)
	assertInstant(t, watchdog.Wake(0), at(2))
	assert.Equal(t, watchdog.DueQueue(at(2)-1), nil)

	abandoned.removeWaiter(abandoned.First())
	watchdog.Watch(&abandoned.WaitQueue)
	watchdog.Watch(&abandoned.WaitQueue) // Watch is idempotent
	rescheduled.reply(at(1), rescheduled.poll(at(1)), heldFor(2*ms, 0))
	watchdog.Watch(&rescheduled.WaitQueue)

	assertDue := func(queue *queueFixture, due core.Instant) {
		t.Helper()
		assert.Equal(t, watchdog.DueQueue(due-1), nil, "no queue is due yet")
		assert.Equal(t, watchdog.DueQueue(due), &queue.WaitQueue)
	}
	assertDue(dueAt2, at(2))
	assertDue(rescheduled, at(4))
	assertDue(dueAt6, at(6))
	assertDue(dueAt8, at(8))
	assert.Equal(t, watchdog.DueQueue(core.Never), nil, "the abandoned queue is never due")

	assertInstant(t, watchdog.Wake(0), at(halfMargin), "only the lease is left")
	watchdog.Untrack(watchdog.Leases()[0])
	assert.Equal(t, watchdog.Wake(0), core.Never)
}

// A queue position has the TTL and label of the first call.
func TestLeaveUpdatesQueuePositionOnlyIfOptionsChange(t *testing.T) {
	queue := newQueue(t)
	first := queue.waitInRedis(opts)
	second := queue.addWaiter(at(2), opts)
	third := queue.addWaiter(at(2), longOptions)
	queue.addWaiter(at(2), longOptions)

	assert.Equal(t, queue.removeWaiter(third), noAction)
	assert.Equal(t, queue.removeWaiter(first), noAction)
	assert.Equal(t, queue.removeWaiter(second), askAction)
}

func TestCloseKeepsHoldInQueue(t *testing.T) {
	queue := newHoldingQueue(t, newGrant(1))

	queue.Close()

	assert.False(t, queue.IsEmpty(), "the lock has yet to be released")
}

func TestLateGrantIsAcceptedOnlyIfValidAndOwnerIsCurrent(t *testing.T) {
	grant := granted(newGrant(1))
	setup := func(t *testing.T) (*queueFixture, *core.Waiter, core.Request) {
		queue := newQueue(t)
		waiter, req := queue.addFirstWaiter(0, opts)
		queue.reply(at(500), req, noReply)
		return queue, waiter, req
	}

	t.Run("valid", func(t *testing.T) {
		queue, waiter, req := setup(t)

		action, isAccepted := queue.RepliedLate(at(validity)-1, req, grant)

		assert.True(t, isAccepted, "the grant is still valid")
		require.Equal(t, action.Serve, waiter)
		assert.Equal(t, queue.Hold().Unanswered.Count, 0)
	})

	t.Run("expired", func(t *testing.T) {
		queue, _, req := setup(t)

		queue.assertIgnored(queue.RepliedLate(at(validity), req, grant))
	})

	t.Run("not a grant", func(t *testing.T) {
		queue, _, req := setup(t)

		queue.assertIgnored(queue.RepliedLate(at(600), req, held))
	})

	t.Run("contradicted by a later reply", func(t *testing.T) {
		queue, _, req := setup(t)
		queue.reply(at(530), queue.poll(at(525)), held)

		queue.assertIgnored(queue.RepliedLate(at(600), req, grant))
	})

	t.Run("owner is being undone", func(t *testing.T) {
		queue, _, req := setup(t)
		queue.Close()

		queue.assertIgnored(queue.RepliedLate(at(600), req, grant))
	})
}

// A short TTL limits how long a poll whose reply is lost can block the lock.
func TestPollRequestsShortTTLAndExtendsItBeforeServing(t *testing.T) {
	queue := newQueue(t)
	waiter := queue.waitInRedis(core.HoldOptions{Terms: core.Terms{TTL: time.Hour, Margin: time.Minute}})

	poll := queue.poll(at(1000))
	assert.Equal(t, poll.PollTTL, 10*time.Second)
	require.Equal(t, queue.reply(at(1001), poll, granted(newGrant(1))), askAction)

	extension := queue.send(at(1001))
	assert.Equal(t, extension.PollTTL, 0)
	queue.grant(at(1002), extension, waiter, newGrant(1))
}

// After a crash, such a lock would outlast the TTL that its holder chose.
func TestGrantWithLongerTTLOfDepartedCallIsUndone(t *testing.T) {
	queue := newQueue(t)
	first, req := queue.addFirstWaiter(0, longOptions)
	queue.addWaiter(0, opts)
	queue.removeWaiter(first)
	grant := newGrant(1)

	action := queue.reply(at(1), req, granted(grant))

	assert.True(t, action.Drop, "the owner must be undone")
	assert.Equal(t, action.Position.Owner, "o1")
	assert.True(t, action.Ask, "a new owner must request the lock")
	queue.assertAsking()

	req = queue.send(at(1))
	assert.Equal(t, req.Owner, "o2")
	assert.Equal(t, req.Since, grant.Server, "the new owner inherits the queue position")
	assert.Equal(t, req.Options.Terms.TTL, (terms.TTL * 7 / 8).Truncate(ms))

	queue.reply(at(500), req, noReply)
	assert.Equal(t, queue.poll(at(525)).Options, opts, "a slow network may need the full TTL")
}

func TestGrantWithShorterTTLOfDepartedCallIsRequestedAgainOnce(t *testing.T) {
	queue := newQueue(t)
	first, req := queue.addFirstWaiter(0, opts)
	second := queue.addWaiter(0, core.HoldOptions{Terms: core.Terms{TTL: 5 * time.Second, Margin: 100 * ms}})
	third := queue.addWaiter(0, longOptions)

	queue.removeWaiter(first)
	require.Equal(t, queue.reply(at(1), req, granted(newGrant(1))), askAction)

	req = queue.send(at(1))
	queue.removeWaiter(second)
	hold := queue.grant(at(2), req, third, newGrant(1))

	assert.Equal(t, hold.Options, longOptions)
	assertInstant(t, hold.Lease.Until(), at(1).Add(second.Options.Terms.TTL-longTerms.Margin))
}

func TestSecondGrantForDepartedCallIsUsedIfItCanBeRenewedInTime(t *testing.T) {
	const grantedTTL, earlyRenewal = 8000, 100
	longer := core.Terms{TTL: 30 * time.Second, Margin: 3000 * ms}
	sameTTL := core.Terms{TTL: grantedTTL * ms, Margin: 2500 * ms}
	for _, tt := range []struct {
		name      string
		options   core.HoldOptions
		repliedAt core.Instant
		wantUntil core.Instant // 0 if the queue must not rely on the grant
	}{
		{name: "reduced margin", options: core.HoldOptions{Terms: longer}, wantUntil: at(grantedTTL * 3 / 4)},
		{name: "whole margin", options: core.HoldOptions{Terms: longer, WholeMargin: true}, wantUntil: at(grantedTTL - 3000)},
		{name: "same TTL", options: core.HoldOptions{Terms: sameTTL}, wantUntil: at(grantedTTL - 2500)},
		{name: "too late to renew", options: core.HoldOptions{Terms: longer}, repliedAt: at(grantedTTL / 2)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := newQueue(t)
			first, req := queue.addFirstWaiter(0, opts)
			second := queue.addWaiter(0, core.HoldOptions{Terms: core.Terms{TTL: grantedTTL * ms, Margin: 100 * ms}})
			third := queue.addWaiter(0, tt.options)
			queue.removeWaiter(first)
			queue.reply(0, req, granted(newGrant(1)))
			req = queue.send(0)
			queue.removeWaiter(second)

			action := queue.reply(tt.repliedAt, req, granted(newGrant(1)))

			if tt.wantUntil == 0 {
				assert.Equal(t, action, askAction)
				return
			}
			require.Equal(t, action.Serve, third)
			lease := &queue.Hold().Lease
			assertInstant(t, lease.Until(), tt.wantUntil)

			watchdog := new(core.Watchdog)
			watchdog.Track(lease)
			assertTickIsIdle(t, watchdog, at(earlyRenewal)-1)
			assertTickRenews(t, watchdog, at(earlyRenewal), lease)
		})
	}
}

func TestGrantForDepartedCallIsUndoneIfRetryIsRejected(t *testing.T) {
	queue := newQueue(t)
	first, req := queue.addFirstWaiter(0, opts)
	queue.addWaiter(0, longOptions)
	queue.removeWaiter(first)
	require.Equal(t, queue.reply(at(1), req, granted(newGrant(1))), askAction)

	action := queue.reply(at(2), queue.send(at(1)), rejectedWithoutEffect)

	assertDropped(t, action, "o1", 0)
}

func TestReplacementOwnerUsesItsFirstGrant(t *testing.T) {
	for name, tt := range map[string]struct{ margin, wantTTL time.Duration }{
		"small margin, reduced TTL": {margin: 100 * ms, wantTTL: time.Second * 7 / 8},
		"large margin, full TTL":    {margin: 600 * ms, wantTTL: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			queue := newQueue(t)
			first, req := queue.addFirstWaiter(0, longOptions)
			second := queue.addWaiter(0, core.HoldOptions{Terms: core.Terms{TTL: time.Second, Margin: tt.margin}})
			queue.removeWaiter(first)
			queue.reply(at(1), req, granted(newGrant(1)))
			queue.reply(at(2), queue.send(at(1)), held) // o1 has yet to be undone

			hold := queue.grant(at(4), queue.poll(at(3)), second, newGrant(2))

			assert.Equal(t, hold.Owner, "o2")
			assertInstant(t, hold.Lease.Until(), at(3).Add(tt.wantTTL-tt.margin))
		})
	}
}

func TestClientPanicEndsWaitAndUndoesRequest(t *testing.T) {
	queue := newQueue(t)
	_, req := queue.addFirstWaiter(0, opts)

	action := queue.reply(at(1), req, core.Reply{Status: core.NoAnswer, Panicked: true})

	assert.True(t, action.Fail, "the call must fail")
	assertDropped(t, action, "o1", 1)
}

func TestGrantToFormerOwnerIsStaleDuringNextHold(t *testing.T) {
	queue := newQueue(t)
	first, oldReq := queue.addFirstWaiter(0, opts)
	queue.removeWaiter(first)
	second, req := queue.addFirstWaiter(at(1), opts)
	queue.grant(at(2), req, second, newGrant(2))

	queue.assertIgnored(queue.Replied(at(3), oldReq, granted(newGrant(1))))
}
