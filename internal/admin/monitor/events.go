package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

const (
	// pollInterval is the rest between two looks at the locks. After a slow look, the rest is watchShare
	// times as long as the look.
	pollInterval    = time.Second
	pollDelayFactor = 9

	// keepaliveInterval is the time after which a subscriber without changes gets an empty list.
	keepaliveInterval = 15 * time.Second

	// subscriberBuffer is how many lists of changes can wait for a slow subscriber.
	subscriberBuffer = 16
)

// A feed sends changes of locks to subscribers. While there are any, one loop reads the locks for all
// of them.
type feed struct {
	mu          sync.Mutex
	subscribers map[chan []Event]bool
	isPolling   bool
	watch       Watch
	hasSnapshot bool // the watch has seen the locks
}

// Events calls tell with the held locks, and then with all changes, until ctx ends or tell returns an
// error. Now and then it calls tell without a change, so that tell can notice a lost connection. Events
// also ends if tell is too slow. Each look reads all locks.
func (c *Collector) Events(ctx context.Context, notify func([]Event) error) error {
	events := make(chan []Event, subscriberBuffer)
	if err := c.subscribe(events); err != nil {
		return err
	}

	defer c.feed.unsubscribe(events)

	keepalive := time.NewTicker(keepaliveInterval)
	defer keepalive.Stop()

	for {
		select {
		case <-keepalive.C:
			if err := notify(nil); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		case list, ok := <-events:
			if !ok {
				return errSlowSubscriber
			}

			if err := notify(list); err != nil {
				return err
			}
		}
	}
}

func (c *Collector) subscribe(events chan []Event) error {
	c.cache.mu.Lock() // no look begins after close
	defer c.cache.mu.Unlock()

	if err := c.cache.ctx.Err(); err != nil {
		return err
	}

	f := &c.feed
	f.mu.Lock()
	defer f.mu.Unlock()

	f.subscribers[events] = true
	if f.hasSnapshot {
		events <- f.watch.Snapshot(time.Now())
	}

	if !f.isPolling {
		f.isPolling = true
		c.cache.reads.Go(func() { c.pollLocks(c.cache.ctx) })
	}

	return nil
}

func (f *feed) unsubscribe(events chan []Event) {
	f.mu.Lock()
	defer f.mu.Unlock()

	delete(f.subscribers, events)
}

// pollLocks reads the locks again and again, until there is no subscriber.
func (c *Collector) pollLocks(ctx context.Context) {
	for {
		began := time.Now()
		var locks []lockkeeper.Queue
		var failure error
		for q, err := range HeldLocks(ctx, c.locks, "*") {
			if err != nil {
				failure = err
				break
			}

			locks = append(locks, q)
		}

		now := time.Now()
		if !c.feed.publish(locks, failure, began, now) || backoff.Sleep(ctx, max(pollInterval, pollDelayFactor*now.Sub(began)), nil) != nil {
			return
		}
	}
}

// publish sends the changes to the subscribers. It returns false if there is no subscriber.
func (f *feed) publish(locks []lockkeeper.Queue, err error, started, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if len(f.subscribers) == 0 {
		f.isPolling, f.hasSnapshot, f.watch = false, false, Watch{}
		return false
	}

	events := f.watch.Update(locks, err, started, now)
	f.hasSnapshot = f.hasSnapshot || err == nil
	if len(events) == 0 {
		return true
	}

	for subscriber := range f.subscribers {
		select {
		case subscriber <- events:
		default:
			close(subscriber)
			delete(f.subscribers, subscriber)
		}
	}

	return true
}
