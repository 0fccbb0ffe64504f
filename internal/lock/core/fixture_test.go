package core_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const ms = time.Millisecond

// Most tests use terms. A grant is valid for 900 ms, its renewal is due after 333 ms, and a waiter polls every 300 ms.
var (
	terms = core.Terms{TTL: 999 * ms, Margin: 99 * ms}
	opts  = core.HoldOptions{Terms: terms}
)

const validity, renewInterval, pollInterval = 900, 333, 300 // of terms, in milliseconds

// With longTerms, a handoff is shorter than the TTL: it lasts 4 s, and is valid for 3 s.
var (
	longTerms   = core.Terms{TTL: 10 * time.Second, Margin: time.Second}
	longOptions = core.HoldOptions{Terms: longTerms}
)

// at returns the instant that many milliseconds after the origin of the client's clock.
func at(millis float64) core.Instant { return core.Instant(millis * float64(ms)) }

// serverTime is like at for the server's clock, which counts microseconds and is one second ahead.
func serverTime(millis int64) int64 { return (1000 + millis) * serverMs }

// assertInstant is assert.Equal with readable times in its message.
func assertInstant(t *testing.T, got, want core.Instant, notes ...any) {
	t.Helper()
	assert.Equal(t, time.Duration(got), time.Duration(want), notes...)
}

// assertNear is like assertInstant, but allows for floating-point rounding.
func assertNear(t *testing.T, got, want core.Instant) {
	t.Helper()
	if got.Sub(want).Abs() > time.Microsecond {
		t.Errorf("got %s, want %s", time.Duration(got), time.Duration(want))
	}
}

var (
	noAction  = core.Action{}
	askAction = core.Action{Ask: true}

	noRejoin = core.Request{} // for a release that doesn't rejoin the wait queue

	noReply               = core.Reply{Status: core.NoAnswer}
	lateReply             = core.Reply{Status: core.Late}
	transientError        = core.Reply{Status: core.TransientError}
	errorWithoutEffect    = core.Reply{Status: core.TransientError, NoEffect: true}
	rejected              = core.Reply{Status: core.Rejected}
	rejectedWithoutEffect = core.Reply{Status: core.Rejected, NoEffect: true}
	held                  = heldAt(serverTime(4000))
)

// heldAt is the reply that, at this server time, another owner holds the lock for another hour.
func heldAt(server int64) core.Reply {
	return core.Reply{Status: core.Held, Left: time.Hour, Server: server}
}

// heldFor is the reply that another owner's lock expires after left.
func heldFor(left time.Duration, waitersAhead int) core.Reply {
	return core.Reply{Status: core.Held, Left: left, WaitersAhead: waitersAhead}
}

func granted(grant core.Grant) core.Reply { return core.Reply{Status: core.Granted, Grant: grant} }

// newGrant returns an uncontended grant to a subscribed client. It reserves a block of fencing tokens, and is more
// recent than any reply.
func newGrant(fence uint64) core.Grant {
	return core.Grant{Fence: fence, LastReservedFence: fence + 65535, IsSubscribed: true, Server: 1 << 50}
}

// singleTurnGrant reserves no fencing tokens, so its hold allows no local handoff.
var singleTurnGrant = core.Grant{Fence: 1}

// A queueFixture drives one wait queue, as the root package would.
type queueFixture struct {
	core.WaitQueue
	t *testing.T
}

// newQueue returns an empty queue whose owners are o1, o2 and so on. Its first delay has no jitter.
func newQueue(t *testing.T) *queueFixture {
	const neutralJitter = 0.8819660112501051 // adding the golden ratio gives 0.5, modulo 1
	owners := 0
	newOwner := func() string {
		owners++
		return "o" + strconv.Itoa(owners)
	}
	return &queueFixture{WaitQueue: core.NewWaitQueue(newOwner, neutralJitter), t: t}
}

// send sends the queue's next request, which the server accepts until it times out.
func (q *queueFixture) send(now core.Instant) core.Request {
	req := q.Request(now, core.SentInBackground)
	q.Asked(req.Deadline, serverTime(0)+time.Duration(req.Deadline).Microseconds())
	return req
}

// sendWithLimit is like send, but the server accepts the request until notAfter.
func (q *queueFixture) sendWithLimit(now core.Instant, notAfter int64) core.Request {
	req := q.Request(now, core.SentInBackground)
	q.Asked(req.Deadline, notAfter)
	return req
}

// poll wakes the queue and sends its request.
func (q *queueFixture) poll(now core.Instant) core.Request {
	q.Resume()
	return q.send(now)
}

// addFirstWaiter adds a call to the empty queue and sends its request.
func (q *queueFixture) addFirstWaiter(now core.Instant, opts core.HoldOptions) (*core.Waiter, core.Request) {
	q.t.Helper()
	waiter := &core.Waiter{Options: opts}
	assert.Equal(q.t, q.Join(now, waiter), askAction)
	return waiter, q.send(now)
}

// addWaiter adds a call that must wait behind others.
func (q *queueFixture) addWaiter(now core.Instant, opts core.HoldOptions) *core.Waiter {
	q.t.Helper()
	waiter := &core.Waiter{Options: opts}
	assert.Equal(q.t, q.Join(now, waiter), noAction)
	return waiter
}

// waitInRedis adds the first call at time 0. It finds the lock held, and gets a queue position.
func (q *queueFixture) waitInRedis(opts core.HoldOptions) *core.Waiter {
	q.t.Helper()
	waiter, req := q.addFirstWaiter(0, opts)
	assert.Equal(q.t, q.reply(at(1), req, held), noAction)
	return waiter
}

// reply delivers the reply to a request of the current owner.
func (q *queueFixture) reply(now core.Instant, req core.Request, reply core.Reply) core.Action {
	q.t.Helper()
	action, isCurrent := q.Replied(now, req, reply)
	assert.True(q.t, isCurrent, "the reply must not count as stale", req.Owner)
	return action
}

// grant replies with a grant, and checks that waiter gets the lock.
func (q *queueFixture) grant(now core.Instant, req core.Request, waiter *core.Waiter, grant core.Grant) *core.Hold {
	q.t.Helper()
	require.Equal(q.t, q.reply(now, req, granted(grant)), core.Action{Serve: waiter})
	return q.Hold()
}

// handOff delivers a handoff notification for the current owner.
func (q *queueFixture) handOff(now core.Instant, owner string, grant core.Grant) core.Action {
	q.t.Helper()
	action, isCurrent := q.HandleHandoff(now, owner, grant)
	require.True(q.t, isCurrent, "the queue must recognize its owner", owner)
	return action
}

// removeWaiter removes a call that is still waiting.
func (q *queueFixture) removeWaiter(waiter *core.Waiter) core.Action {
	q.t.Helper()
	action, hasLeft := q.Leave(waiter)
	require.True(q.t, hasLeft, "a waiting call must be able to leave")
	return action
}

// withdraw removes the last call, and returns the undo of its queue position.
func (q *queueFixture) withdraw(now core.Instant, waiter *core.Waiter) core.Undo {
	q.t.Helper()
	position := q.removeWaiter(waiter).Position
	undo := core.NewUndo(now, position.Unanswered, waiter.Options.Terms.TTL)
	undo.Withdraws(position)
	return undo
}

// A turnEnd is the result of WaitQueue.EndTurn.
type turnEnd struct {
	next   *core.Waiter
	rejoin bool
}

var (
	releaseOnly      = turnEnd{}
	releaseAndRejoin = turnEnd{rejoin: true}
)

func (q *queueFixture) endTurn(now core.Instant) turnEnd {
	next, rejoin := q.EndTurn(now)
	return turnEnd{next: next, rejoin: rejoin}
}

// assertIgnored checks the results of an event that the queue must not accept.
func (q *queueFixture) assertIgnored(action core.Action, isAccepted bool) {
	q.t.Helper()
	assert.False(q.t, isAccepted, "the queue must not accept the event")
	assert.Equal(q.t, action, noAction)
}

func (q *queueFixture) assertEmpty() {
	q.t.Helper()
	assert.True(q.t, q.IsEmpty(), "the queue must be empty")
	assert.Equal(q.t, q.Hold(), nil)
}

// assertAsking checks that the queue is requesting the lock, and doesn't rely on having it.
func (q *queueFixture) assertAsking() {
	q.t.Helper()
	assert.True(q.t, q.IsAsking(), "a request must be in flight")
	assert.Equal(q.t, q.Hold(), nil)
}

// assertDropped checks that action undoes owner, which has that many unanswered requests.
func assertDropped(t *testing.T, action core.Action, owner string, unanswered int) {
	t.Helper()
	assert.True(t, action.Drop, "the owner must be undone")
	assert.Equal(t, action.Position.Owner, owner)
	assert.Equal(t, action.Position.Unanswered.Count, unanswered, "unanswered requests")
	assert.False(t, action.Ask, "no request may follow")
	assert.Equal(t, action.Serve, nil)
}
