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
	// cacheTTL is how long callers share a value. A page asks every two seconds, so it gets a new
	// value each time.
	cacheTTL = 1900 * time.Millisecond

	// cooldownFactor is the rest after a read, as a multiple of the time that the read took.
	cooldownFactor = 2

	// defaultTimeout is how long callers wait for Redis, and briefly how long they wait if the last read has
	// failed.
	defaultTimeout = 2 * time.Second
	outageTimeout  = 300 * time.Millisecond

	// settleTimeout is how long processes may need after an outage of Redis until they have reported again, and
	// have run the due jobs.
	settleTimeout  = 5 * time.Second
	settleInterval = 200 * time.Millisecond

	// evictionThreshold is the number of values from which on the cache forgets the unused ones.
	evictionThreshold = 1000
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

	timeout time.Duration

	mu      sync.Mutex
	values  map[string]*cached
	expired time.Time // values that were read before are old

	isDown      bool      // Redis has not answered the last read
	recoveredAt time.Time // when it answered again
}

type cached struct {
	Reading[any]
	began    time.Time     // when the last read began
	due      time.Time     // when the value is too old
	lastUsed time.Time     // when a caller last asked for it
	done     chan struct{} // closed when the current read has ended; nil if there is none
}

func newCache() *cache {
	c := &cache{timeout: defaultTimeout, values: make(map[string]*cached)}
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
		c.evict(now)
		v = &cached{}
		c.values[name] = v
	}

	v.lastUsed = now
	if v.done == nil && !now.Before(v.due) && c.ctx.Err() == nil {
		v.done, v.began = make(chan struct{}), now
		c.reads.Go(func() {
			value, err := read(c.ctx)
			c.store(v, now, value, err)
		})
	}

	done, limit := v.done, c.timeout
	if v.Err != nil && now.Sub(c.recoveredAt) > settleTimeout {
		limit = outageTimeout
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
		r.Err, r.Since = fmt.Errorf("no response within %s", c.timeout), v.began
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
		if c.isDown {
			c.isDown, c.recoveredAt = false, now
		}
	case errors.Is(err, lockkeeper.ErrUnavailable):
		c.isDown = true
	}

	switch {
	case err == nil:
		v.Reading = Reading[any]{Value: value, At: now}
	case v.Err == nil:
		v.Err, v.Since = err, began
	default:
		v.Err = err
	}

	cooldown := cooldownFactor * now.Sub(began)
	if x, ok := value.(*index); ok && err == nil {
		cooldown = x.cooldown
	}

	if _, ok := value.(ForeignLocks); ok {
		cooldown = foreignCooldownFactor * now.Sub(began)
	}

	if v.due = began.Add(cacheTTL); err == nil && now.Add(cooldown).After(v.due) {
		v.due = now.Add(cooldown)
	}

	if began.Before(c.expired) && err == nil && v != c.values[indexName] {
		v.due = time.Time{}
	}

	close(v.done)
	v.done = nil
}

// settled reads a value. Shortly after an outage of Redis, it repeats the read until all is well, because
// live processes need a moment to report again.
func settled[T any](ctx context.Context, c *cache, read func(context.Context) (T, error), isHealthy func(T) bool) (T, error) {
	for end := time.Now().Add(settleTimeout); ; {
		value, err := read(ctx)
		c.mu.Lock()
		settles := c.isDown || time.Since(c.recoveredAt) < settleTimeout
		c.mu.Unlock()
		if err != nil || isHealthy(value) || !settles || time.Now().After(end) || backoff.Sleep(ctx, settleInterval, nil) != nil {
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

// evict drops values that no caller has asked for recently, if there are too many.
func (c *cache) evict(now time.Time) {
	if len(c.values) < evictionThreshold {
		return
	}

	for name, v := range c.values {
		if v.done == nil && now.Sub(v.lastUsed) > cacheTTL {
			delete(c.values, name)
		}
	}
}
