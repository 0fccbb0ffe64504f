package core_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// unansweredUntil describes requests of a queueFixture, the last of which times out at that millisecond.
func unansweredUntil(count int, millis int64) core.Unanswered {
	return core.Unanswered{Count: count, Deadline: at(float64(millis)), NotAfter: serverTime(millis)}
}

func TestUnansweredRequestsAreCountedUntilOwnerIsDropped(t *testing.T) {
	queue := newQueue(t)
	waiter, req := queue.addFirstWaiter(0, opts)
	queue.reply(at(100), req, noReply)
	queue.reply(at(140), queue.poll(at(130)), transientError)
	queue.reply(at(170), queue.poll(at(160)), noReply)

	action := queue.removeWaiter(waiter)

	assertDropped(t, action, "o1", 2)
	assert.Equal(t, action.Position.Unanswered, unansweredUntil(2, 160+validity))
}

func TestUnansweredRequestsHaveNoTimeLimitIfOneHasNone(t *testing.T) {
	for name, limits := range map[string][]int64{
		"first":  {noNotAfter, 500},
		"second": {500, noNotAfter},
		"both":   {noNotAfter, noNotAfter},
	} {
		t.Run(name, func(t *testing.T) {
			queue := newQueue(t)
			waiter := &core.Waiter{Options: opts}
			queue.Join(0, waiter)
			for i, now := range []core.Instant{0, at(100)} {
				queue.reply(now, queue.sendWithLimit(now, limits[i]), noReply)
				queue.Resume()
			}

			got := queue.removeWaiter(waiter).Position.Unanswered

			assert.Equal(t, got, core.Unanswered{Count: 2, Deadline: at(100 + validity), NotAfter: noNotAfter})
		})
	}
}

// The client only estimates the server's clock, so a retry can have an earlier limit than the first request. The undo
// must wait for both, since only a reply proves that a request can no longer run.
func TestUnansweredRequestsKeepLatestTimeLimit(t *testing.T) {
	for _, tt := range []struct {
		name                   string
		retryAt                core.Instant
		firstLimit, retryLimit int64
	}{
		{name: "estimate has improved", retryAt: at(26), firstLimit: 900 * serverMs, retryLimit: 850 * serverMs},
		{name: "first request timed out long ago", retryAt: at(2500), firstLimit: 3000 * serverMs, retryLimit: 900},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := newQueue(t)
			waiter := &core.Waiter{Options: opts}
			queue.Join(0, waiter)
			queue.reply(at(1), queue.sendWithLimit(0, tt.firstLimit), noReply)
			queue.Resume()
			queue.sendWithLimit(tt.retryAt, tt.retryLimit)

			got := queue.removeWaiter(waiter).Position.Unanswered

			assert.Equal(t, got.Count, 2)
			assert.Equal(t, got.NotAfter, tt.firstLimit)
		})
	}
}

// The deleted lock may have come from a handoff, so it doesn't prove that the poll has run.
func TestUndoContinuesAfterDeleteIfPollIsUnanswered(t *testing.T) {
	queue := newQueue(t)
	waiter := queue.waitInRedis(opts)
	queue.poll(at(300))
	undo := core.NewUndo(at(301), queue.removeWaiter(waiter).Position.Unanswered, terms.TTL)
	undo.Resume(at(301))

	step := undo.Done(at(302), deleted, 0)

	assert.NotEqual(t, step.Do, core.Freed, "the poll may run until 1200 ms")
}

// A poll that completes during its owner's release may have run after it, and so have rejoined the wait queue or
// reacquired the lock. It needs an undo, which waits only if a request is still unanswered.
func TestPollThatCompletesDuringReleaseIsUndone(t *testing.T) {
	const pollDeadline = 300 + validity
	alreadyRan := core.Unanswered{Count: 1, Deadline: at(303), NotAfter: core.LongAgo}
	for _, tt := range []struct {
		name      string
		lostPolls int
		reply     core.Reply
		want      core.Unanswered
	}{
		{name: "held", reply: held, want: alreadyRan},
		{name: "granted", reply: granted(newGrant(70)), want: alreadyRan},
		{name: "error without effect", reply: errorWithoutEffect, want: core.Unanswered{}},
		{name: "no reply", reply: noReply, want: unansweredUntil(1, pollDeadline)},
		{name: "held after a lost poll", lostPolls: 1, reply: held, want: unansweredUntil(2, pollDeadline)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := newQueue(t)
			waiter := queue.waitInRedis(opts)
			for range tt.lostPolls {
				queue.reply(at(200), queue.poll(at(200)), noReply)
			}
			req := queue.poll(at(300))
			require.Equal(t, queue.handOff(at(301), "o1", newGrant(5)).Serve, waiter)
			hold := queue.Hold()
			queue.EndTurn(at(302))

			queue.reply(at(303), req, tt.reply)
			assert.Equal(t, hold.Unanswered, tt.want)

			queue.Released(at(304), "o1", noRejoin, core.Reply{})
			assert.Equal(t, hold.Unanswered, tt.want)
		})
	}

	t.Run("one release is enough", func(t *testing.T) {
		undo := core.NewUndo(at(304), alreadyRan, time.Second)
		undo.Resume(at(304))

		assertStep(t, undo.Done(at(305), notHeld, serverTime(305)), core.Freed, 0)
	})
}

func TestAnsweredRetryDoesNotProlongUndo(t *testing.T) {
	queue := newQueue(t)
	waiter, req := queue.addFirstWaiter(0, opts)
	queue.reply(at(100), req, noReply)
	queue.reply(at(140), queue.poll(at(130)), held)

	assert.Equal(t, queue.removeWaiter(waiter).Position.Unanswered, unansweredUntil(1, validity))
}
