package lockkeeper

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A link is what a client has learned about the way to its server. Silence can mean a dead connection or a slow
// one. Giving a request up mends the first, but harms the second: the Redis client closes the connection, and the
// next request needs several round trips for a new one. The zero value is ready, and is safe for concurrent use.
type link struct {
	delay     atomic.Int64 // how long the last answer took, if that was slow
	answered  atomic.Int64 // about when it came
	streak    atomic.Int32 // quick answers in a row, each soon after the one before
	isDoubted atomic.Bool  // a request is overdue but goes on, and no other has been answered since

	hasAnswered atomic.Bool // at any time
	isPinging   atomic.Bool // see Client.startPing
}

const (
	quickAnswer    = 100 * time.Millisecond
	busyStreak     = 16
	tripsToConnect = 5 // round trips for a request on a new connection of go-redis
)

// noteReply records the outcome of a request. A busy client seldom writes here.
func (k *link) noteReply(sent, now core.Instant, err error) {
	if err != nil {
		k.streak.Store(0)
		return
	}
	if k.isDoubted.Load() {
		k.isDoubted.Store(false)
	}
	if !k.hasAnswered.Load() {
		k.hasAnswered.Store(true)
	}
	took, pause := now.Sub(sent), now.Sub(core.Instant(k.answered.Load()))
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

// isBusy reports whether quick answers keep coming. Then silence means a dead connection, and a flight would
// slow down each request for nothing.
func (k *link) isBusy(now core.Instant) bool {
	return k.streak.Load() >= busyStreak && now.Sub(core.Instant(k.answered.Load())) <= quickAnswer
}

// isSlow reports whether the last answer took half of the time that the first request of a call has.
func (k *link) isSlow() bool { return time.Duration(k.delay.Load()) > core.RequestFirst/2 }

// stretchBound gives a request that is sent now the time that it needs on a slow link, but not beyond limit.
func (k *link) stretchBound(now, bound, limit core.Instant) core.Instant {
	return max(bound, min(limit, now.Add(tripsToConnect*time.Duration(k.delay.Load()))))
}

// startPing sends one request in the background that has the time to make a connection. On a slow link, every
// other request would be given up while it connects. The answer leaves an open connection, and tells the link
// how much time the next requests need. Close cancels the ping, since it takes nothing.
func (c *Client) startPing(key string) {
	if c.link.isPinging.Swap(true) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.start(func() {
		defer c.link.isPinging.Store(false)
		ctx, cancel := context.WithTimeout(c.ctx, tripsToConnect*core.MaxTry)
		defer cancel()
		if sent := c.clock.now(); script.Ping(ctx, c.conn, key) == nil {
			c.link.noteReply(sent, c.clock.now(), nil)
		}
	})
}

// A flight is an acquire request in a goroutine, so that it can go on while its caller sends another.
type flight struct {
	question question
	response response // valid once ended is closed
	ended    chan struct{}
}

// isAnswered reports whether a flight has ended with a reply or an error of the server.
func (f *flight) isAnswered() bool {
	return f.response.err == nil || troubled(f.response.err).Answer != core.NoAnswer
}

// startFlight sends a question, and gives it up only at limit.
func (c *Client) startFlight(ctx context.Context, q question, waits bool, limit core.Instant) *flight {
	q.Bound = limit
	f := &flight{question: q, ended: make(chan struct{})}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.followLocked(func() {
		f.response = f.question.send(ctx, waits)
		close(f.ended)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.closed && f.response.err == nil {
			c.lateFlights = append(c.lateFlights, f)
		}
	}) {
		f.response.err = ErrClosed
		close(f.ended)
	}
	return f
}

// undoLateFlights gives back what flights have taken during Close. The undo of their owner may have ended before
// their answer, because it hurries. Close calls it when all flights have ended and no owner is in use.
func (c *Client) undoLateFlights() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.lateFlights {
		c.undoLocked(f.question.lock, f.question.Owner, core.Loose{}, 0)
	}
}

// sendPatiently sends a question, and returns by its bound. Without an answer, the request goes on until limit, as
// the returned flight. Meanwhile the client's requests avoid its connection.
func (c *Client) sendPatiently(ctx context.Context, q *question, waits bool, limit core.Instant) (response, *flight) {
	if limit <= q.Bound || c.link.isBusy(q.Sent) {
		return q.send(ctx, waits), nil
	}
	f := c.startFlight(ctx, *q, waits, limit)
	timer := time.NewTimer(c.clock.until(q.Bound))
	defer timer.Stop()
	select {
	case <-f.ended:
		return f.response, nil
	case <-timer.C:
	}
	c.link.isDoubted.Store(true)
	if !c.link.hasAnswered.Load() { // the request is probably still connecting
		c.startPing(q.lock.keys[0])
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.start(func() {
		<-f.ended
		c.link.isDoubted.Store(false)
	})
	return response{err: &lateError{context.DeadlineExceeded}}, f
}

// sendBeside sends a question of Try while an earlier one is overdue, and returns the first answer. It sets q to the
// question that was answered. It returns the overdue flight if that is still on its way.
func (c *Client) sendBeside(ctx context.Context, q *question, overdue *flight) (response, *flight) {
	f := c.startFlight(ctx, *q, false, q.Bound)
	select {
	case <-overdue.ended:
	case <-f.ended:
		if f.isAnswered() || script.Closed(f.response.err) || c.clock.now().Sub(q.Sent) >= quickAnswer {
			return f.response, overdue
		}
		select { // there is no second connection
		case <-overdue.ended:
		case <-ctx.Done():
			return f.response, overdue
		}
	}
	if !overdue.isAnswered() {
		<-f.ended
		return f.response, nil
	}
	*q = overdue.question
	return overdue.response, nil
}
