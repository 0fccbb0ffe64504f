package demo

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// maxOutage is how long Redis may be unresponsive before the demo is aborted.
const maxOutage = 10 * time.Second

// errInterrupted reports that the user interrupted the demo.
var errInterrupted = errors.New("interrupted; the results were not verified")

// errUnresponsive reports that the demo was aborted because Redis stopped responding. It follows the server's name.
var errUnresponsive = fmt.Errorf("has not responded for %g s; the results were not verified", maxOutage.Seconds())

// A heartbeat pings Redis so that the screen can show outages. It aborts the demo after a long one, because
// everything else would keep waiting.
type heartbeat struct {
	ping    func(context.Context) error
	timeout time.Duration // maxOutage, or less in tests

	mu           sync.Mutex
	lastResponse time.Time // initially the start time
	err          error     // result of the last ping
}

func newHeartbeat(ping func(context.Context) error) *heartbeat {
	return &heartbeat{ping: ping, timeout: maxOutage, lastResponse: time.Now()}
}

// run pings Redis until ctx is canceled. If Redis is unresponsive for too long, it calls onTimeout and returns.
func (h *heartbeat) run(ctx context.Context, onTimeout func()) {
	for ctx.Err() == nil {
		requestCtx, cancel := context.WithTimeout(ctx, time.Second)
		err := h.ping(requestCtx)
		cancel()
		if ctx.Err() != nil {
			return // not an outage
		}

		if h.record(err) >= h.timeout {
			onTimeout()
			return
		}

		pause(ctx, 200*time.Millisecond)
	}
}

// record stores the result of a ping, and returns the time since the last response.
func (h *heartbeat) record(err error) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.err = err
	if err == nil {
		h.lastResponse = time.Now()
	}

	return time.Since(h.lastResponse)
}

// downtime returns the time since the last response and the last ping's error, or 0 and nil if Redis is responding.
func (h *heartbeat) downtime() (time.Duration, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.err == nil {
		return 0, nil
	}

	return time.Since(h.lastResponse), h.err
}

// endedEarly returns why the demo was aborted, or nil.
func endedEarly(ctx context.Context) error {
	cause := context.Cause(ctx)
	if cause == nil || errors.Is(cause, errUnresponsive) {
		return cause
	}

	return errInterrupted
}
