package demo

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// silenceEnds is how long Redis may be silent before the show ends.
const silenceEnds = 10 * time.Second

// errInterrupted is the failure of a show that the user has ended.
var errInterrupted = errors.New("interrupted; the results were not verified")

// A silenceError is the failure of a show that has lost its Redis.
type silenceError struct{ redis string }

func (e *silenceError) Error() string {
	return fmt.Sprintf("%s has not responded for %g s; the results were not verified", e.redis, silenceEnds.Seconds())
}

// A pulse pings Redis all the time. It tells the screen whether Redis answers, and ends the show after a
// long silence, because all parts would wait for Redis.
type pulse struct {
	ping func(context.Context) error
	most time.Duration // silenceEnds, or less in tests

	mu       sync.Mutex
	answered time.Time // the time of the last answer, at first of the start
	err      error     // of the last ping
}

func newPulse(ping func(context.Context) error) *pulse {
	return &pulse{ping: ping, most: silenceEnds, answered: time.Now()}
}

// run pings Redis until ctx ends. If Redis is silent for too long, run calls silent and returns.
func (p *pulse) run(ctx context.Context, silent func()) {
	for ctx.Err() == nil {
		asking, cancel := context.WithTimeout(ctx, time.Second)
		err := p.ping(asking)
		cancel()
		if ctx.Err() != nil {
			return // the ping failed because ctx has ended
		}

		if p.heard(err) >= p.most {
			silent()
			return
		}

		pause(ctx, 200*time.Millisecond)
	}
}

// heard records the result of a ping, and returns the time since the last answer.
func (p *pulse) heard(err error) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.err = err
	if err == nil {
		p.answered = time.Now()
	}

	return time.Since(p.answered)
}

// silence returns the time since the last answer and the error of the last ping, or 0 and nil if Redis
// answers.
func (p *pulse) silence() (time.Duration, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.err == nil {
		return 0, nil
	}

	return time.Since(p.answered), p.err
}

// endedEarly returns why a show has ended early, or nil.
func endedEarly(ctx context.Context) error {
	var silence *silenceError
	switch {
	case ctx.Err() == nil:
		return nil
	case errors.As(context.Cause(ctx), &silence):
		return silence
	}

	return errInterrupted
}
