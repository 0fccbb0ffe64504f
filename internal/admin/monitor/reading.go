package monitor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

const (
	// freshFor is how long callers share a value. A page asks every two seconds, so it gets a new
	// value each time.
	freshFor = 1900 * time.Millisecond

	// restShare is the rest after a read, as a multiple of the time that the read took.
	restShare = 2

	// patience is how long callers wait for Redis, and briefly how long they wait if the last read has
	// failed.
	patience = 2 * time.Second
	briefly  = 300 * time.Millisecond

	// settleMost is how long processes may need after an outage of Redis until they have reported again, and
	// have run the due jobs.
	settleMost  = 5 * time.Second
	settleEvery = 200 * time.Millisecond

	// maxKept is the number of values from which on the cache forgets the unused ones.
	maxKept = 1000
)

// A Reading is the last answer of Redis, and whether Redis still answers.
type Reading[T any] struct {
	Value T
	At    time.Time // when Redis gave the answer; zero if there was none yet
	Err   error     // why Redis does not answer now, or nil
	Since time.Time // when the silence began
}

// A cache shares values from Redis between many callers. It reads a value when a caller wants it
// and the last one is too old, and never twice at the same time.
type cache struct {
	ctx    context.Context // of all reads
	cancel context.CancelFunc
	reads  sync.WaitGroup

	patience time.Duration

	mu      sync.Mutex
	values  map[string]*cached
	expired time.Time // values that were read before are old

	isSilent bool      // Redis has not answered the last read
	back     time.Time // when it answered again
}

type cached struct {
	Reading[any]
	began  time.Time     // when the last read began
	due    time.Time     // when the value is too old
	wanted time.Time     // when a caller last asked for it
	done   chan struct{} // closed when the current read has ended; nil if there is none
}

func newCache() *cache {
	c := &cache{patience: patience, values: make(map[string]*cached)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// close ends all reads, and waits for them.
func (c *cache) close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.reads.Wait()
}

// get returns the value of a name. If it is too old, get calls read for a new one. The end of a caller's
// context does not end the read, since other callers may wait for it too.
func get[T any](ctx context.Context, c *cache, name string, read func(context.Context) (T, error)) Reading[T] {
	now := time.Now()
	c.mu.Lock()
	v := c.values[name]
	if v == nil {
		c.forget(now)
		v = &cached{}
		c.values[name] = v
	}

	v.wanted = now
	if v.done == nil && !now.Before(v.due) && c.ctx.Err() == nil {
		v.done, v.began = make(chan struct{}), now
		c.reads.Go(func() {
			value, err := read(c.ctx)
			c.store(v, now, value, err)
		})
	}

	done, limit := v.done, c.patience
	if v.Err != nil && now.Sub(c.back) > settleMost {
		limit = briefly
	}
	c.mu.Unlock()
	if done != nil {
		timer := time.NewTimer(limit)
		defer timer.Stop()

		select {
		case <-done:
		case <-timer.C:
		case <-ctx.Done():
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	r := Reading[T]{At: v.At, Err: v.Err, Since: v.Since}
	r.Value, _ = v.Value.(T)
	if v.done != nil && v.Err == nil { // the read goes on
		r.Err, r.Since = fmt.Errorf("no response within %s", c.patience), v.began
	}

	if r.At.IsZero() && r.Err == nil { // after close, the cache reads nothing
		r.Err, r.Since = c.ctx.Err(), now
	}

	return r
}

// store stores the result of a read.
func (c *cache) store(v *cached, began time.Time, value any, err error) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()

	var reply *lockkeeper.ReplyError
	switch {
	case err == nil || errors.As(err, &reply):
		if c.isSilent {
			c.isSilent, c.back = false, now
		}
	case errors.Is(err, lockkeeper.ErrUnavailable):
		c.isSilent = true
	}

	switch {
	case err == nil:
		v.Reading = Reading[any]{Value: value, At: now}
	case v.Err == nil:
		v.Err, v.Since = err, began
	default:
		v.Err = err
	}

	rest := restShare * now.Sub(began)
	if x, ok := value.(*index); ok && err == nil {
		rest = x.rest
	}

	if _, ok := value.(ForeignLocks); ok {
		rest = foreignRestShare * now.Sub(began)
	}

	if v.due = began.Add(freshFor); err == nil && now.Add(rest).After(v.due) {
		v.due = now.Add(rest)
	}

	if began.Before(c.expired) && err == nil && v != c.values[indexName] {
		v.due = time.Time{}
	}

	close(v.done)
	v.done = nil
}

// settled reads a value. Shortly after an outage of Redis, it repeats the read until all is well, because
// live processes need a moment to report again.
func settled[T any](ctx context.Context, c *cache, read func(context.Context) (T, error), isWell func(T) bool) (T, error) {
	for end := time.Now().Add(settleMost); ; {
		value, err := read(ctx)
		c.mu.Lock()
		settles := c.isSilent || time.Since(c.back) < settleMost
		c.mu.Unlock()
		if err != nil || isWell(value) || !settles || time.Now().After(end) || backoff.Sleep(ctx, settleEvery, nil) != nil {
			return value, err
		}
	}
}

// expire makes all values old after a change by a user. It leaves out the index, which costs more to read.
func (c *cache) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.expired = time.Now()
	for name, v := range c.values {
		if name != indexName {
			v.due = time.Time{}
		}
	}
}

// forget drops values that no caller has asked for recently, if there are too many.
func (c *cache) forget(now time.Time) {
	if len(c.values) < maxKept {
		return
	}

	for name, v := range c.values {
		if v.done == nil && now.Sub(v.wanted) > freshFor {
			delete(c.values, name)
		}
	}
}
