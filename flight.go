package lockkeeper

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// maxFlights limits the first requests of a client that go on beyond their bound.
const maxFlights = 64

// A flight is an acquire request in a goroutine, so that it can go on while its caller sends another.
type flight struct {
	request  acquireRequest
	response response // valid once ended is closed
	ended    chan struct{}
}

// startFlight sends a request, and gives it up only at limit.
func startFlight(ctx context.Context, r acquireRequest, waits bool, limit core.Instant) *flight {
	r.Bound = limit
	f := &flight{request: r, ended: make(chan struct{})}
	tasks, flights := r.lock.c.tasks, &r.lock.c.transport.flights
	flights.Add(1)
	isStarted := tasks.startAwaited(func() {
		f.response = f.request.send(ctx, waits)
		flights.Add(-1)
		close(f.ended)
		if f.response.err == nil && f.request.lock.c.isClosed() {
			// During Close, the undo of the owner hurries, and may have ended before this answer.
			tasks.runWhenIdle(func() { f.undo(ctx) })
		}
	})
	if !isStarted {
		f.response.err = ErrClosed
		close(f.ended)
	}
	return f
}

// undo gives back whatever the flight has taken. Its owner must not be in use.
func (f *flight) undo(ctx context.Context) {
	l := f.request.lock
	l.source.undoAcquire(ctx, l, f.request.Owner, core.Loose{})
}

// isAnswered reports whether a flight has ended with a reply, an error of the server, or the loss of its ticket.
func (f *flight) isAnswered() bool {
	return f.response.err == nil || script.Line(f.response.err) != "" || errors.Is(f.response.err, ErrLost)
}

// sendPatiently sends a request, and returns by its bound. Without an answer, the request goes on until limit, as
// the returned flight.
func (r *acquireRequest) sendPatiently(ctx context.Context, waits bool, limit core.Instant) (response, *flight) {
	t := r.lock.c.transport
	if limit <= r.Bound || t.link.isBusy(r.Sent) || t.flights.Load() >= maxFlights || t.gateOf(r.lock.keys[0]).Failure() != nil {
		return r.send(ctx, waits), nil
	}
	f := startFlight(ctx, *r, waits, limit)
	timer := time.NewTimer(t.clock.until(r.Bound))
	defer timer.Stop()
	select {
	case <-f.ended:
		return f.response, nil
	case <-timer.C:
		return response{err: &lateError{context.DeadlineExceeded}}, f
	}
}

// sendBeside sends a request of Try while an earlier one is overdue, and returns the first answer. It sets r to the
// request that was answered. It returns the overdue flight if that is still on its way.
func (r *acquireRequest) sendBeside(ctx context.Context, overdue *flight) (response, *flight) {
	f := startFlight(ctx, *r, false, r.Bound)
	select {
	case <-overdue.ended:
	case <-f.ended:
		if f.isAnswered() || script.Closed(f.response.err) || r.lock.c.clock.now().Sub(r.Sent) >= quickAnswer {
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
	*r = overdue.request
	return overdue.response, nil
}
