package lockkeeper

import (
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// A link is what a client has learned about how long answers take. Requests get more time on a slow link, and a call
// blames Redis only if it has waited for longer than an answer takes. It is safe for concurrent use.
type link struct {
	roundTrip atomic.Int64 // how long answers usually take, in whole milliseconds so that it seldom changes
	lastTrip  atomic.Int64 // how long the answer took that last changed roundTrip, which rises only slowly
	delay     atomic.Int64 // how long the last answer took, if that was slow
	answered  atomic.Int64 // about when it came
	streak    atomic.Int32 // quick answers in a row, each soon after the one before
}

const (
	quickAnswer    = 100 * time.Millisecond
	busyStreak     = 16
	tripsToConnect = 5 // round trips for a request on a new connection of go-redis

	firstGuess = 20 * time.Millisecond // of a round trip
	maxJitter  = 40 * time.Millisecond // by which a busy machine may delay an answer

	// maxPatience holds however slow the answers have been, because a hung replica makes them slow too.
	maxPatience = 750 * time.Millisecond
)

// start prepares the link of a new client.
func (k *link) start(conn Conn) {
	if !isInProcess(conn) {
		k.lastTrip.Store(int64(firstGuess))
	}
}

// noteReply records the outcome of a request. A busy client seldom writes here.
func (k *link) noteReply(sent, now core.Instant, err error) {
	if err != nil {
		k.streak.Store(0)
		return
	}
	took, pause := now.Sub(sent), now.Sub(k.lastAnswer())
	if usual := int64(min(took.Truncate(time.Millisecond), 2*k.expectedRoundTrip())); usual != k.roundTrip.Load() || k.lastTrip.Load() == int64(firstGuess) {
		k.roundTrip.Store(usual) // one slow answer changes little
		k.lastTrip.Store(int64(took))
	}
	if pause > quickAnswer/10 {
		k.answered.Store(int64(now))
	}
	switch {
	case took > quickAnswer:
		k.delay.Store(int64(took))
		k.streak.Store(0)
	case pause > quickAnswer:
		k.delay.Store(0)
		k.streak.Store(0)
	case k.streak.Load() < busyStreak:
		k.delay.Store(0)
		k.streak.Add(1)
	}
}

// lastAnswer returns about when the last answer came.
func (k *link) lastAnswer() core.Instant { return core.Instant(k.answered.Load()) }

// slowness returns how long the last answer took if that was slow, and otherwise 0.
func (k *link) slowness() time.Duration { return time.Duration(k.delay.Load()) }

// expectedRoundTrip returns how long the next request will probably take.
func (k *link) expectedRoundTrip() time.Duration {
	return time.Duration(k.roundTrip.Load()) + time.Millisecond
}

// longestRoundTrip is expectedRoundTrip, or more if the link may just have become slower.
func (k *link) longestRoundTrip() time.Duration {
	return max(k.expectedRoundTrip(), time.Duration(k.lastTrip.Load()))
}

// hadTimeToAnswer reports whether a request that was cut off after took would usually have had its answer.
func (k *link) hadTimeToAnswer(took time.Duration) bool { return took > 2*k.longestRoundTrip() }

// patience returns how long a request must be unanswered to show that Redis has failed.
func (k *link) patience() time.Duration {
	return min(maxJitter+tripsToConnect*k.longestRoundTrip(), maxPatience)
}

// isBusy reports whether quick answers keep coming. Then silence means a dead connection, and a flight would
// slow down each request for nothing.
func (k *link) isBusy(now core.Instant) bool {
	return k.streak.Load() >= busyStreak && now.Sub(k.lastAnswer()) <= quickAnswer
}

// isSlow reports whether the last answer took half of the time that the first request of a call has.
func (k *link) isSlow() bool { return k.slowness() > core.RequestFirst/2 }

// stretchBound gives a request that is sent now the time that it needs on a slow link, but not beyond limit.
func (k *link) stretchBound(now, bound, limit core.Instant) core.Instant {
	return max(bound, min(limit, now.Add(tripsToConnect*k.slowness())))
}
