package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

const (
	// The delay between polls is pollDelayFactor times the duration of the last poll, but at least pollInterval.
	pollInterval    = time.Second
	pollDelayFactor = 9

	// keepaliveInterval is how often subscribers receive an empty batch of events.
	keepaliveInterval = 15 * time.Second

	// subscriberBuffer is how many batches of events can be queued for a slow subscriber.
	subscriberBuffer = 16
)

// A feed publishes lock events. Its subscribers share one polling loop, which runs only while there are any.
type feed struct {
	mu          sync.Mutex
	subscribers map[chan []Event]bool
	isPolling   bool
	watch       Watch
	hasSnapshot bool // at least one poll has succeeded
}

// Events calls notify with the held locks and then with each batch of changes, until ctx is canceled or notify fails or
// falls too far behind. It also calls notify periodically with no events, so that it can detect a broken connection.
// Every poll reads all locks.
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
	c.cache.mu.Lock() // prevents polling from starting after close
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

// pollLocks polls the locks until no subscribers remain.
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

// publish sends the changes found by a poll to the subscribers. It returns false if there are none left to notify.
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
