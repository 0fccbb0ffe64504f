package core_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Limits on local handoffs. The times are in milliseconds.
const (
	maxContendedHandoffs = 8
	maxContendedTime     = 10
	maxUncontendedTime   = 1000
)

// newHoldingQueue returns a queue whose owner o1 has held the lock since time 0.
func newHoldingQueue(t *testing.T, grant core.Grant) *queueFixture {
	t.Helper()
	queue := newQueue(t)
	holder, req := queue.addFirstWaiter(0, opts)
	queue.grant(0, req, holder, grant)
	return queue
}

// newReleasingQueue returns a queue with one waiter and a release in flight. That request was sent at 10 ms, and also
// rejoins the wait queue as o2.
func newReleasingQueue(t *testing.T) (*queueFixture, *core.Waiter, core.Request) {
	t.Helper()
	queue := newHoldingQueue(t, singleTurnGrant)
	waiter := queue.addWaiter(0, opts)
	require.Equal(t, queue.endTurn(at(10)), releaseAndRejoin)
	return queue, waiter, queue.send(at(10))
}

func TestEndTurnHandsOffLocallyOrRejoinsWaitQueue(t *testing.T) {
	const lastHandoff = validity * 3 / 4
	contended := core.Grant{Fence: 1, LastReservedFence: 100, Others: true, IsSubscribed: true}
	unsubscribed := core.Grant{Fence: 1, LastReservedFence: 100}
	longerTTL := core.Terms{TTL: terms.TTL + ms, Margin: terms.Margin}
	for _, tt := range []struct {
		name        string
		grant       core.Grant
		nextOptions core.HoldOptions // by default, the holder's
		now         core.Instant
		wantHandoff bool
	}{
		{name: "immediately", grant: newGrant(1), wantHandoff: true},
		{name: "just enough validity", grant: newGrant(1), now: at(lastHandoff), wantHandoff: true},
		{name: "too little validity", grant: newGrant(1), now: at(lastHandoff) + 1},
		{name: "no validity", grant: newGrant(1), now: at(validity)},
		{name: "different label", grant: newGrant(1), nextOptions: core.HoldOptions{Terms: terms, Label: "other"}},
		{name: "different TTL", grant: newGrant(1), nextOptions: core.HoldOptions{Terms: longerTTL}},
		{name: "one token left", grant: core.Grant{Fence: 1, LastReservedFence: 2, IsSubscribed: true}, wantHandoff: true},
		{name: "no token left", grant: core.Grant{Fence: 1, LastReservedFence: 1, IsSubscribed: true}},
		{name: "no tokens reserved", grant: core.Grant{Fence: 1, IsSubscribed: true}},
		{name: "contended", grant: contended, now: at(maxContendedTime) - 1, wantHandoff: true},
		{name: "contended for too long", grant: contended, now: at(maxContendedTime)},
		{name: "unsubscribed", grant: unsubscribed, now: at(maxContendedTime) - 1, wantHandoff: true},
		{name: "unsubscribed for too long", grant: unsubscribed, now: at(maxContendedTime)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := newHoldingQueue(t, tt.grant)
			nextOptions := cmp.Or(tt.nextOptions, opts)
			waiter := queue.addWaiter(0, nextOptions)
			hold := queue.Hold()

			got := queue.endTurn(tt.now)

			require.Equal(t, queue.Hold(), hold)
			if !tt.wantHandoff {
				require.Equal(t, got, releaseAndRejoin)
				deadline := tt.now.Add(nextOptions.Terms.TTL - nextOptions.Terms.Margin)
				want := core.Request{Owner: "o2", Options: nextOptions, Sent: tt.now, Deadline: deadline}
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

func TestUncontendedHoldAllowsLocalHandoffsForOneSecond(t *testing.T) {
	queue := newQueue(t)
	holder, req := queue.addFirstWaiter(0, longOptions)
	queue.grant(0, req, holder, newGrant(1))
	for range 2000 {
		queue.addWaiter(0, longOptions)
	}

	for i := range maxUncontendedTime - 1 {
		now := at(float64(i))
		require.NotEqual(t, queue.endTurn(now).next, nil, time.Duration(now))
	}

	assert.Equal(t, queue.endTurn(at(maxUncontendedTime)), releaseAndRejoin)
}

func TestContentionLimitsCountFromGrantNotFromNotification(t *testing.T) {
	t.Run("handoffs", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))
		for range 21 {
			queue.addWaiter(0, opts)
		}
		for range maxContendedHandoffs + 4 {
			require.NotEqual(t, queue.endTurn(at(1)).next, nil, "an uncontended hold must be handed off locally")
		}

		queue.NoteRemoteWaiter("o1")

		assert.Equal(t, queue.endTurn(at(1)), releaseAndRejoin)
	})

	t.Run("time", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))
		queue.addWaiter(0, opts)

		queue.NoteRemoteWaiter("o1")

		assert.Equal(t, queue.endTurn(at(maxContendedTime)), releaseAndRejoin)
	})
}

func TestLocalHandoffsAreLimitedIfAnotherProcessMayBeWaiting(t *testing.T) {
	const calls = 20
	countHandoffs := func(queue *queueFixture) (handoffs int) {
		for range calls {
			queue.addWaiter(at(2), opts)
		}
		for queue.endTurn(at(2)).next != nil {
			handoffs++
		}
		return handoffs
	}

	t.Run("never notified", func(t *testing.T) {
		assert.Equal(t, countHandoffs(newHoldingQueue(t, newGrant(1))), calls)
	})

	t.Run("notified about other owners", func(t *testing.T) {
		queue := newQueue(t)
		waiter, req := queue.addFirstWaiter(0, opts)
		queue.NoteRemoteWaiter("o0")
		queue.grant(at(1), req, waiter, newGrant(1))
		queue.NoteRemoteWaiter("o2")
		queue.NoteRemoteWaiter("")

		assert.Equal(t, countHandoffs(queue), calls)
	})

	t.Run("notified about the previous owner", func(t *testing.T) {
		queue := newQueue(t)
		previous, _ := queue.addFirstWaiter(0, opts)
		queue.NoteRemoteWaiter("o1")
		queue.removeWaiter(previous)
		waiter, req := queue.addFirstWaiter(0, opts)
		queue.grant(at(1), req, waiter, newGrant(1))

		assert.Equal(t, countHandoffs(queue), calls)
	})

	t.Run("notified before the grant", func(t *testing.T) {
		queue := newQueue(t)
		waiter, req := queue.addFirstWaiter(0, opts)
		queue.NoteRemoteWaiter("o1")
		queue.grant(at(1), req, waiter, newGrant(1))

		assert.Equal(t, countHandoffs(queue), maxContendedHandoffs)
	})

	t.Run("notified before the handoff", func(t *testing.T) {
		queue := newQueue(t)
		queue.waitInRedis(opts)
		queue.NoteRemoteWaiter("o1")
		queue.handOff(at(1), "o1", newGrant(1))

		assert.Equal(t, countHandoffs(queue), maxContendedHandoffs)
	})

	t.Run("notified after the grant", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))
		queue.NoteRemoteWaiter("o1")

		assert.Equal(t, countHandoffs(queue), maxContendedHandoffs)
	})

	t.Run("reported in the grant", func(t *testing.T) {
		queue := newHoldingQueue(t, core.Grant{Fence: 1, LastReservedFence: 65536, IsSubscribed: true, Others: true})

		assert.Equal(t, countHandoffs(queue), maxContendedHandoffs)
	})

	t.Run("not subscribed", func(t *testing.T) {
		queue := newHoldingQueue(t, core.Grant{Fence: 1, LastReservedFence: 65536})

		assert.Equal(t, countHandoffs(queue), maxContendedHandoffs)
	})

	t.Run("subscription lost", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))
		queue.Hold().NoteUnsubscribed()

		assert.Equal(t, countHandoffs(queue), maxContendedHandoffs)
	})
}

func TestUsedReportsLastFencingTokenUnlessRedisKnowsIt(t *testing.T) {
	const forCurrentTurn = true
	for _, tt := range []struct {
		name                  string
		lastReserved, raiseTo uint64
		handoffs              int
		wantFence, wantUsed   uint64
		wantHandoff           bool
	}{
		{name: "none reserved", wantFence: 5},
		{name: "reserved but unused", lastReserved: 9, wantFence: 5, wantUsed: 5, wantHandoff: true},
		{name: "all used", lastReserved: 6, handoffs: 1, wantFence: 6, wantUsed: 6},
		{name: "reservation below the first token", lastReserved: 3, wantFence: 5},
		{name: "raised", lastReserved: 9, raiseTo: 70, wantFence: 70},
		{name: "raised in the second turn", lastReserved: 9, handoffs: 1, raiseTo: 70, wantFence: 70, wantUsed: 70},
		{name: "raised to the same token", lastReserved: 9, raiseTo: 5, wantFence: 5, wantUsed: 5, wantHandoff: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := newHoldingQueue(t, core.Grant{Fence: 5, LastReservedFence: tt.lastReserved})
			queue.addWaiter(0, opts)
			queue.addWaiter(0, opts)

			for range tt.handoffs {
				queue.EndTurn(0)
			}
			if tt.raiseTo != 0 {
				queue.Hold().Raise(tt.raiseTo, forCurrentTurn)
			}

			assert.Equal(t, queue.Hold().Fence(), tt.wantFence)
			assert.Equal(t, queue.Hold().Used(), tt.wantUsed)
			assert.Equal(t, queue.endTurn(0).next != nil, tt.wantHandoff)
		})
	}

	t.Run("acquired without waiting", func(t *testing.T) {
		assert.Equal(t, core.NewHold("t1", opts, 0, core.Grant{Fence: 4}).Used(), 0)
	})
}

func TestHoldAcquiredWithoutWaitingIsHandedOffLocally(t *testing.T) {
	queue := newQueue(t)
	hold := core.NewHold("t1", opts, at(-100), core.Grant{Fence: 4, LastReservedFence: 9, IsSubscribed: true})

	queue.StartHold(0, hold)
	assertInstant(t, hold.Lease.Until(), at(-100+validity))
	assert.False(t, queue.IsEmpty(), "the queue has a hold")
	assert.Equal(t, queue.Hold(), hold)
	assert.Equal(t, hold.Fence(), 4)

	waiter := queue.addWaiter(at(1), opts)
	assert.Equal(t, queue.endTurn(at(2)), turnEnd{next: waiter})
	assert.Equal(t, hold.Fence(), 5)

	queue.addWaiter(at(3), opts)
	queue.NoteRemoteWaiter("t1")
	assert.Equal(t, queue.endTurn(at(maxContendedTime)), releaseAndRejoin, "the limit counts from StartHold")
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
		waiter := queue.addWaiter(at(2), opts)

		assert.Equal(t, queue.Released(at(3), "o1", noRejoin, lateReply), askAction)

		req := queue.send(at(3))
		assert.Equal(t, req.Owner, "o2")
		assert.Equal(t, queue.Hold(), nil)
		queue.grant(at(4), req, waiter, newGrant(9))
	})

	t.Run("inherits the queue position of a call that left", func(t *testing.T) {
		queue, previous, req := newReleasingQueue(t)
		queue.removeWaiter(previous)
		waiter := queue.addWaiter(at(12), opts)

		assert.Equal(t, queue.Released(at(13), "o1", req, granted(newGrant(9))).Serve, waiter)
	})
}

func TestReleaseWithoutWaitersEmptiesQueue(t *testing.T) {
	queue := newHoldingQueue(t, newGrant(1))
	queue.EndTurn(at(1))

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
		{name: "granted", reply: core.Reply{Status: core.Granted}},
		{name: "held", reply: core.Reply{Status: core.Held}},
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
		queue.addWaiter(at(13), opts)

		assert.Equal(t, queue.Released(at(14), "o1", req, held), askAction)
	})

	t.Run("not if the event was for the previous owner", func(t *testing.T) {
		queue := newQueue(t)
		holder, req := queue.addFirstWaiter(0, opts)
		queue.Resume()
		queue.grant(at(1), req, holder, singleTurnGrant)
		queue.addWaiter(at(2), opts)
		queue.EndTurn(at(3))

		assert.Equal(t, queue.Released(at(4), "o1", queue.send(at(3)), held), noAction)
	})
}

func TestLostHold(t *testing.T) {
	t.Run("makes the next call request the lock", func(t *testing.T) {
		queue := newHoldingQueue(t, newGrant(1))
		waiter := queue.addWaiter(0, opts)
		lost := queue.Hold()
		assert.Equal(t, queue.Lost(at(5), nil), noAction)

		assert.Equal(t, queue.Lost(at(900), lost), askAction)
		req := queue.send(at(900))
		assert.Equal(t, req.Owner, "o2")
		assert.Equal(t, queue.Hold(), nil)

		// Further events for the lost hold have no effect.
		assert.Equal(t, queue.Lost(at(901), lost), noAction)
		queue.assertIgnored(queue.HandleHandoff(at(902), "o1", newGrant(1)))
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
	queue.StartHold(at(3), core.NewHold("t1", opts, at(3), newGrant(2)))
	queue.addWaiter(at(4), opts)

	queue.assertIgnored(queue.HandleHandoff(at(5), "o1", newGrant(1)))
}

func TestTimeLimitForLocalHandoffsCountsFromStartHold(t *testing.T) {
	const started = 5000
	queue := newQueue(t)
	queue.StartHold(at(started), core.NewHold("t1", opts, at(started), newGrant(1)))
	waiter := queue.addWaiter(at(started), opts)

	assert.Equal(t, queue.endTurn(at(started+1)), turnEnd{next: waiter})
}

func TestNoLocalHandoffWhileWriteMayRun(t *testing.T) {
	queue := newHoldingQueue(t, newGrant(1))
	second := queue.addWaiter(at(1), opts)
	queue.addWaiter(at(1), opts)

	queue.Hold().BeginWrite()
	queue.Hold().EndWrite()
	require.Equal(t, queue.endTurn(at(2)), turnEnd{next: second})

	queue.Hold().BeginWrite()
	assert.Equal(t, queue.endTurn(at(3)), releaseAndRejoin)
}

// Redis never shortens a TTL, so after a crash the lock would outlast the TTL that the next call chose.
func TestNoLocalHandoffOnceHoldHasHadLongerTTL(t *testing.T) {
	for name, tt := range map[string]struct {
		changes     []core.Terms
		wantHandoff bool
	}{
		"unchanged":            {changes: []core.Terms{terms}, wantHandoff: true},
		"extended":             {changes: []core.Terms{longTerms}},
		"restored":             {changes: []core.Terms{longTerms, terms}},
		"restored and renewed": {changes: []core.Terms{longTerms, terms, terms}},
	} {
		t.Run(name, func(t *testing.T) {
			queue := newHoldingQueue(t, newGrant(1))
			waiter := queue.addWaiter(at(1), opts)

			for _, change := range tt.changes {
				queue.Hold().ChangeTerms(change)
			}

			assert.Equal(t, queue.endTurn(at(2)).next == waiter, tt.wantHandoff)
		})
	}
}

func TestTokenRaisedForEarlierTurnEndsLocalHandoffsAndIsNotReused(t *testing.T) {
	const raised = 100_000
	queue := newHoldingQueue(t, newGrant(1))
	second := queue.addWaiter(at(1), opts)
	queue.addWaiter(at(1), opts)
	require.Equal(t, queue.endTurn(at(2)), turnEnd{next: second})

	const isForCurrentTurn = false
	queue.Hold().Raise(raised, isForCurrentTurn)

	assert.Equal(t, queue.Hold().Fence(), 2)
	assert.Equal(t, queue.Hold().Used(), raised)
	assert.Equal(t, queue.endTurn(at(3)), releaseAndRejoin)
}
