package core_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Limits on passing a hold between calls. The times are in milliseconds.
const (
	maxContendedPasses = 8
	maxContendedTime   = 10
	maxUncontendedTime = 1000
)

// newHoldingQueue returns a queue whose owner o1 has held the lock since time 0.
func newHoldingQueue(t *testing.T, grant core.Grant) *queueFixture {
	t.Helper()
	queue := newQueue(t)
	holder, req := queue.addFirstWaiter(0, kind)
	queue.grant(0, req, holder, grant)
	return queue
}

// newReleasingQueue returns a queue with one waiter and a release in flight. That request was sent at 10 ms, and also
// rejoins the wait queue as o2.
func newReleasingQueue(t *testing.T) (*queueFixture, *core.Waiter, core.Request) {
	t.Helper()
	queue := newHoldingQueue(t, singleTurnGrant)
	waiter := queue.addWaiter(0, kind)
	require.Equal(t, queue.endTurn(at(10)), releaseAndRejoin)
	return queue, waiter, queue.send(at(10))
}

func TestDonePassesHoldOrRejoinsWaitQueue(t *testing.T) {
	const lastPass = validity * 3 / 4
	contended := core.Grant{Fence: 1, Last: 100, Others: true, IsSubscribed: true}
	unsubscribed := core.Grant{Fence: 1, Last: 100}
	longerTTL := core.Terms{TTL: terms.TTL + ms, Margin: terms.Margin}
	for _, tt := range []struct {
		name     string
		grant    core.Grant
		nextKind core.Kind // by default, the holder's
		now      core.Instant
		wantPass bool
	}{
		{name: "immediately", grant: newGrant(1), wantPass: true},
		{name: "just enough validity", grant: newGrant(1), now: at(lastPass), wantPass: true},
		{name: "too little validity", grant: newGrant(1), now: at(lastPass) + 1},
		{name: "no validity", grant: newGrant(1), now: at(validity)},
		{name: "different label", grant: newGrant(1), nextKind: core.Kind{Terms: terms, Label: "other"}},
		{name: "different TTL", grant: newGrant(1), nextKind: core.Kind{Terms: longerTTL}},
		{name: "one token left", grant: core.Grant{Fence: 1, Last: 2, IsSubscribed: true}, wantPass: true},
		{name: "no token left", grant: core.Grant{Fence: 1, Last: 1, IsSubscribed: true}},
		{name: "no tokens reserved", grant: core.Grant{Fence: 1, IsSubscribed: true}},
		{name: "contended", grant: contended, now: at(maxContendedTime) - 1, wantPass: true},
		{name: "contended for too long", grant: contended, now: at(maxContendedTime)},
		{name: "unsubscribed", grant: unsubscribed, now: at(maxContendedTime) - 1, wantPass: true},
		{name: "unsubscribed for too long", grant: unsubscribed, now: at(maxContendedTime)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := newHoldingQueue(t, tt.grant)
			nextKind := cmp.Or(tt.nextKind, kind)
			waiter := queue.addWaiter(0, nextKind)
			hold := queue.Hold()

			got := queue.endTurn(tt.now)

			require.Equal(t, queue.Hold(), hold)
			if !tt.wantPass {
				require.Equal(t, got, releaseAndRejoin)
				deadline := tt.now.Add(nextKind.Terms.TTL - nextKind.Terms.Margin)
				want := core.Request{Owner: "o2", Kind: nextKind, Sent: tt.now, Deadline: deadline}
				assert.Equal(t, queue.send(tt.now), want)
				return
			}
			require.Equal(t, got, turnEnd{next: waiter})
			assert.Equal(t, hold.Fence(), 2)
			assert.Equal(t, hold.Turns(), 1)
			assert.Equal(t, hold.Used(), 2)
			assert.Equal(t, queue.Len(), 0)
			queue.assertIgnored(queue.Leave(waiter))
		})
	}
}

func TestUncontendedHoldPassesForOneSecond(t *testing.T) {
	queue := newQueue(t)
	holder, req := queue.addFirstWaiter(0, longKind)
	queue.grant(0, req, holder, newGrant(1))
	for range 2000 {
		queue.addWaiter(0, longKind)
	}

	for i := range maxUncontendedTime - 1 {
		now := at(float64(i))
		require.NotEqual(t, queue.endTurn(now).next, nil, time.Duration(now))
	}

	assert.Equal(t, queue.endTurn(at(maxUncontendedTime)), releaseAndRejoin)
}

func TestContentionLimitsCountFromGrantNotFromNotification(t *testing.T) {
	t.Run("passes", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))
		for range 21 {
			queue.addWaiter(0, kind)
		}
		for range maxContendedPasses + 4 {
			require.NotEqual(t, queue.endTurn(at(1)).next, nil, "an uncontended hold must pass")
		}

		queue.Wanted("o1")

		assert.Equal(t, queue.endTurn(at(1)), releaseAndRejoin)
	})

	t.Run("time", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))
		queue.addWaiter(0, kind)

		queue.Wanted("o1")

		assert.Equal(t, queue.endTurn(at(maxContendedTime)), releaseAndRejoin)
	})
}

func TestPassesAreLimitedIfAnotherProcessMayBeWaiting(t *testing.T) {
	const calls = 20
	countPasses := func(queue *queueFixture) (passes int) {
		for range calls {
			queue.addWaiter(at(2), kind)
		}
		for queue.endTurn(at(2)).next != nil {
			passes++
		}
		return passes
	}

	t.Run("never notified", func(t *testing.T) {
		assert.Equal(t, countPasses(newHoldingQueue(t, newGrant(1))), calls)
	})

	t.Run("notified about other owners", func(t *testing.T) {
		queue := newQueue(t)
		waiter, req := queue.addFirstWaiter(0, kind)
		queue.Wanted("o0")
		queue.grant(at(1), req, waiter, newGrant(1))
		queue.Wanted("o2")
		queue.Wanted("")

		assert.Equal(t, countPasses(queue), calls)
	})

	t.Run("notified about the previous owner", func(t *testing.T) {
		queue := newQueue(t)
		previous, _ := queue.addFirstWaiter(0, kind)
		queue.Wanted("o1")
		queue.removeWaiter(previous)
		waiter, req := queue.addFirstWaiter(0, kind)
		queue.grant(at(1), req, waiter, newGrant(1))

		assert.Equal(t, countPasses(queue), calls)
	})

	t.Run("notified before the grant", func(t *testing.T) {
		queue := newQueue(t)
		waiter, req := queue.addFirstWaiter(0, kind)
		queue.Wanted("o1")
		queue.grant(at(1), req, waiter, newGrant(1))

		assert.Equal(t, countPasses(queue), maxContendedPasses)
	})

	t.Run("notified before the handoff", func(t *testing.T) {
		queue := newQueue(t)
		queue.waitInRedis(kind)
		queue.Wanted("o1")
		queue.handOff(at(1), "o1", newGrant(1))

		assert.Equal(t, countPasses(queue), maxContendedPasses)
	})

	t.Run("notified after the grant", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))
		queue.Wanted("o1")

		assert.Equal(t, countPasses(queue), maxContendedPasses)
	})

	t.Run("reported in the grant", func(t *testing.T) {
		queue := newHoldingQueue(t, core.Grant{Fence: 1, Last: 65536, IsSubscribed: true, Others: true})

		assert.Equal(t, countPasses(queue), maxContendedPasses)
	})

	t.Run("not subscribed", func(t *testing.T) {
		queue := newHoldingQueue(t, core.Grant{Fence: 1, Last: 65536})

		assert.Equal(t, countPasses(queue), maxContendedPasses)
	})

	t.Run("subscription lost", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))
		queue.Hold().NoteUnsubscribed()

		assert.Equal(t, countPasses(queue), maxContendedPasses)
	})
}

func TestUsedReportsLastFencingTokenUnlessRedisKnowsIt(t *testing.T) {
	const forCurrentTurn = true
	for _, tt := range []struct {
		name                  string
		lastReserved, raiseTo uint64
		passes                int
		wantFence, wantUsed   uint64
		wantPass              bool
	}{
		{name: "none reserved", wantFence: 5},
		{name: "reserved but unused", lastReserved: 9, wantFence: 5, wantUsed: 5, wantPass: true},
		{name: "all used", lastReserved: 6, passes: 1, wantFence: 6, wantUsed: 6},
		{name: "reservation below the first token", lastReserved: 3, wantFence: 5},
		{name: "raised", lastReserved: 9, raiseTo: 70, wantFence: 70},
		{name: "raised in the second turn", lastReserved: 9, passes: 1, raiseTo: 70, wantFence: 70, wantUsed: 70},
		{name: "raised to the same token", lastReserved: 9, raiseTo: 5, wantFence: 5, wantUsed: 5, wantPass: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := newHoldingQueue(t, core.Grant{Fence: 5, Last: tt.lastReserved})
			queue.addWaiter(0, kind)
			queue.addWaiter(0, kind)

			for range tt.passes {
				queue.Done(0)
			}
			if tt.raiseTo != 0 {
				queue.Hold().Raise(tt.raiseTo, forCurrentTurn)
			}

			assert.Equal(t, queue.Hold().Fence(), tt.wantFence)
			assert.Equal(t, queue.Hold().Used(), tt.wantUsed)
			assert.Equal(t, queue.endTurn(0).next != nil, tt.wantPass)
		})
	}

	t.Run("acquired without waiting", func(t *testing.T) {
		assert.Equal(t, core.NewHold("t1", kind, 0, core.Grant{Fence: 4}).Used(), 0)
	})
}

func TestHoldAcquiredWithoutWaitingPassesToWaiters(t *testing.T) {
	queue := newQueue(t)
	hold := core.NewHold("t1", kind, at(-100), core.Grant{Fence: 4, Last: 9, IsSubscribed: true})

	queue.Take(0, hold)
	assertInstant(t, hold.Lease.Until(), at(-100+validity))
	assert.False(t, queue.IsEmpty(), "the queue has a hold")
	assert.Equal(t, queue.Hold(), hold)
	assert.Equal(t, hold.Fence(), 4)

	waiter := queue.addWaiter(at(1), kind)
	assert.Equal(t, queue.endTurn(at(2)), turnEnd{next: waiter})
	assert.Equal(t, hold.Fence(), 5)

	queue.addWaiter(at(3), kind)
	queue.Wanted("t1")
	assert.Equal(t, queue.endTurn(at(maxContendedTime)), releaseAndRejoin, "the limit counts from Take")
	assert.Equal(t, queue.send(at(maxContendedTime)).Owner, "o1")
}

func TestRejoiningReleaseCanReacquireLock(t *testing.T) {
	queue, waiter, req := newReleasingQueue(t)

	require.Equal(t, queue.Released(at(20), "o1", req, granted(newGrant(9))), core.Action{Serve: waiter})

	hold := queue.Hold()
	assertInstant(t, hold.Lease.Until(), at(10+validity))
	assert.Equal(t, hold.Owner, "o2")
	assert.Equal(t, hold.Fence(), 9)
	assert.Equal(t, hold.Turns(), 0)
}

func TestRejoiningReleaseEndsHoldWithoutGrant(t *testing.T) {
	for _, tt := range []struct {
		name           string
		reply          core.Reply
		want           core.Action
		wantSleep      float64 // in milliseconds
		wantUnanswered int
	}{
		{name: "held", reply: held, wantSleep: pollInterval},
		{name: "too late to rejoin", reply: lateReply, want: askAction},
		{name: "no reply", reply: noReply, wantSleep: minBackoff, wantUnanswered: 1},
		{name: "transient error", reply: errorWithoutEffect, wantSleep: minBackoff},
		{name: "rejected", reply: rejectedWithoutEffect, want: core.Action{Fail: true}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue, waiter, req := newReleasingQueue(t)

			require.Equal(t, queue.Released(at(20), "o1", req, tt.reply), tt.want)

			assert.Equal(t, queue.Hold(), nil)
			assert.Equal(t, queue.IsEmpty(), tt.want.Fail)
			if tt.wantSleep == 0 {
				return
			}
			assertNear(t, queue.Due(), at(20+tt.wantSleep))

			action := queue.removeWaiter(waiter)
			if tt.reply.NoEffect {
				assert.Equal(t, action, noAction, "no request of o2 has run, so it needs no undo")
			} else {
				assertDropped(t, action, "o2", tt.wantUnanswered)
			}
		})
	}
}

func TestCallThatJoinsDuringRelease(t *testing.T) {
	t.Run("sends its request afterward", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))
		require.Equal(t, queue.endTurn(at(1)), releaseOnly)
		waiter := queue.addWaiter(at(2), kind)

		assert.Equal(t, queue.Released(at(3), "o1", noRejoin, lateReply), askAction)

		req := queue.send(at(3))
		assert.Equal(t, req.Owner, "o2")
		assert.Equal(t, queue.Hold(), nil)
		queue.grant(at(4), req, waiter, newGrant(9))
	})

	t.Run("inherits the queue position of a call that left", func(t *testing.T) {
		queue, previous, req := newReleasingQueue(t)
		queue.removeWaiter(previous)
		waiter := queue.addWaiter(at(12), kind)

		assert.Equal(t, queue.Released(at(13), "o1", req, granted(newGrant(9))).Serve, waiter)
	})
}

func TestReleaseWithoutWaitersEmptiesQueue(t *testing.T) {
	queue := newHoldingQueue(t, newGrant(1))
	queue.Done(at(1))

	assert.Equal(t, queue.Released(at(3), "o1", noRejoin, noReply), noAction)

	queue.assertEmpty()
}

func TestNewOwnerIsUndoneIfAllCallsLeaveDuringRelease(t *testing.T) {
	for _, tt := range []struct {
		name       string
		reply      core.Reply
		hasHandoff bool
	}{
		{name: "granted", reply: granted(newGrant(9))},
		{name: "queued", reply: held},
		{name: "queued and handed the lock", reply: held, hasHandoff: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue, waiter, req := newReleasingQueue(t)
			queue.removeWaiter(waiter)
			if tt.hasHandoff {
				assert.Equal(t, queue.handOff(at(12), "o2", newGrant(50)), noAction)
			}

			action := queue.Released(at(13), "o1", req, tt.reply)

			assertDropped(t, action, "o2", 0)
			queue.assertEmpty()
		})
	}
}

func TestReplyToPreviousReleaseKeepsNewHold(t *testing.T) {
	for _, tt := range []struct {
		name           string
		reply          core.Reply
		wantUnanswered int
	}{
		{name: "granted", reply: core.Reply{Answer: core.Granted}},
		{name: "held", reply: core.Reply{Answer: core.Held}},
		{name: "no reply", reply: noReply, wantUnanswered: 1},
		{name: "late", reply: lateReply},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue, waiter, req := newReleasingQueue(t)
			require.Equal(t, queue.handOff(at(12), "o2", newGrant(50)).Serve, waiter)
			hold := queue.Hold()
			assertInstant(t, hold.Lease.Until(), at(10+validity), "validity counts from sending the release")
			assert.Equal(t, hold.Owner, "o2")
			assert.Equal(t, hold.Unanswered.Count, 1)

			assert.Equal(t, queue.Released(at(13), "o1", req, tt.reply), noAction)
			require.Equal(t, queue.Hold(), hold)
			require.False(t, queue.IsEmpty(), "o2 still holds the lock")
			assert.Equal(t, hold.Unanswered.Count, tt.wantUnanswered)

			// Nor does that reply complete the new hold's own release.
			assert.Equal(t, queue.endTurn(at(14)), releaseOnly)
			assert.Equal(t, queue.Released(at(15), "o1", req, tt.reply), noAction)
			assert.False(t, queue.IsEmpty(), "the release of o2 is still in flight")

			queue.Released(at(16), "o2", noRejoin, core.Reply{})
			queue.assertEmpty()
		})
	}
}

func TestEventDuringReleaseCausesPollAfterward(t *testing.T) {
	t.Run("resumed", func(t *testing.T) {
		queue, _, req := newReleasingQueue(t)
		assert.Equal(t, queue.Resume(), noAction) // notifications may have been missed

		assert.Equal(t, queue.Released(at(20), "o1", req, held), askAction)
	})

	t.Run("late handoff", func(t *testing.T) {
		queue, _, req := newReleasingQueue(t)
		require.Equal(t, queue.handOff(at(700), "o2", newGrant(50)), noAction)

		assert.Equal(t, queue.Released(at(701), "o1", req, held), askAction)
	})

	t.Run("handoff while no call waited", func(t *testing.T) {
		queue, waiter, req := newReleasingQueue(t)
		queue.removeWaiter(waiter)
		queue.handOff(at(12), "o2", newGrant(50))
		queue.addWaiter(at(13), kind)

		assert.Equal(t, queue.Released(at(14), "o1", req, held), askAction)
	})

	t.Run("not if the event was for the previous owner", func(t *testing.T) {
		queue := newQueue(t)
		holder, req := queue.addFirstWaiter(0, kind)
		queue.Resume()
		queue.grant(at(1), req, holder, singleTurnGrant)
		queue.addWaiter(at(2), kind)
		queue.Done(at(3))

		assert.Equal(t, queue.Released(at(4), "o1", queue.send(at(3)), held), noAction)
	})
}

func TestLostHold(t *testing.T) {
	t.Run("makes the next call request the lock", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))
		waiter := queue.addWaiter(0, kind)
		lost := queue.Hold()
		assert.Equal(t, queue.Lost(at(5), nil), noAction)

		assert.Equal(t, queue.Lost(at(900), lost), askAction)
		req := queue.send(at(900))
		assert.Equal(t, req.Owner, "o2")
		assert.Equal(t, queue.Hold(), nil)

		// Further events for the lost hold have no effect.
		assert.Equal(t, queue.Lost(at(901), lost), noAction)
		queue.assertIgnored(queue.Granted(at(902), "o1", newGrant(1)))
		queue.grant(at(903), req, waiter, newGrant(9))
		assert.Equal(t, queue.Lost(at(904), lost), noAction)
		assert.NotEqual(t, queue.Hold(), nil, "the next hold must remain")
	})

	t.Run("empties a queue without waiters", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))

		assert.Equal(t, queue.Lost(at(900), queue.Hold()), noAction)
		queue.assertEmpty()
	})

	t.Run("does not interrupt a release", func(t *testing.T) {
		queue, _, req := newReleasingQueue(t)

		assert.Equal(t, queue.Lost(at(11), queue.Hold()), noAction)
		assert.Equal(t, queue.Released(at(12), "o1", req, held), noAction)
	})
}

func TestReleasedOwnerCannotRegainLockFromStaleHandoff(t *testing.T) {
	queue := newHoldingQueue(t, newGrant(1))
	require.Equal(t, queue.endTurn(at(1)), releaseOnly)
	queue.Released(at(2), "o1", noRejoin, core.Reply{})
	queue.Take(at(3), core.NewHold("t1", kind, at(3), newGrant(2)))
	queue.addWaiter(at(4), kind)

	queue.assertIgnored(queue.Granted(at(5), "o1", newGrant(1)))
}

func TestTimeLimitForPassesStartsAtTake(t *testing.T) {
	const taken = 5000
	queue := newQueue(t)
	queue.Take(at(taken), core.NewHold("t1", kind, at(taken), newGrant(1)))
	waiter := queue.addWaiter(at(taken), kind)

	assert.Equal(t, queue.endTurn(at(taken+1)), turnEnd{next: waiter})
}

func TestHoldDoesNotPassWhileWriteMayRun(t *testing.T) {
	queue := newHoldingQueue(t, newGrant(1))
	second := queue.addWaiter(at(1), kind)
	queue.addWaiter(at(1), kind)

	queue.Hold().BeginWrite()
	queue.Hold().EndWrite()
	require.Equal(t, queue.endTurn(at(2)), turnEnd{next: second})

	queue.Hold().BeginWrite()
	assert.Equal(t, queue.endTurn(at(3)), releaseAndRejoin)
}

// Redis never shortens a TTL, so after a crash the lock would outlast the TTL that the next call chose.
func TestHoldDoesNotPassOnceItHasHadLongerTTL(t *testing.T) {
	for name, tt := range map[string]struct {
		changes  []core.Terms
		wantPass bool
	}{
		"unchanged":            {changes: []core.Terms{terms}, wantPass: true},
		"extended":             {changes: []core.Terms{longTerms}},
		"restored":             {changes: []core.Terms{longTerms, terms}},
		"restored and renewed": {changes: []core.Terms{longTerms, terms, terms}},
	} {
		t.Run(name, func(t *testing.T) {
			queue := newHoldingQueue(t, newGrant(1))
			waiter := queue.addWaiter(at(1), kind)

			for _, change := range tt.changes {
				queue.Hold().ChangeTerms(change)
			}

			assert.Equal(t, queue.endTurn(at(2)).next == waiter, tt.wantPass)
		})
	}
}

func TestTokenRaisedForEarlierTurnEndsPassesAndIsNotReused(t *testing.T) {
	const raised = 100_000
	queue := newHoldingQueue(t, newGrant(1))
	second := queue.addWaiter(at(1), kind)
	queue.addWaiter(at(1), kind)
	require.Equal(t, queue.endTurn(at(2)), turnEnd{next: second})

	const isForCurrentTurn = false
	queue.Hold().Raise(raised, isForCurrentTurn)

	assert.Equal(t, queue.Hold().Fence(), 2)
	assert.Equal(t, queue.Hold().Used(), raised)
	assert.Equal(t, queue.endTurn(at(3)), releaseAndRejoin)
}
