package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

const (
	// watchEvery is the rest between two looks at the locks. After a slow look, the rest is watchShare
	// times as long as the look.
	watchEvery = time.Second
	watchShare = 9

	// quietFor is the time after which a subscriber without changes gets an empty list.
	quietFor = 15 * time.Second

	// maxBehind is how many lists of changes can wait for a slow subscriber.
	maxBehind = 16
)

// A feed sends changes of locks to subscribers. While there are any, one loop reads the locks for all
// of them.
type feed struct {
	mu          sync.Mutex
	subscribers map[chan []Event]bool
	isLooking   bool
	watch       Watch
	looked      bool // the watch has seen the locks
}

// Events calls tell with the held locks, and then with all changes, until ctx ends or tell returns an
// error. Now and then it calls tell without a change, so that tell can notice a lost connection. Events
// also ends if tell is too slow. Each look reads all locks.
func (c *Collector) Events(ctx context.Context, tell func([]Event) error) error {
	events := make(chan []Event, maxBehind)
	if err := c.subscribe(events); err != nil {
		return err
	}

	defer c.feed.leave(events)

	quiet := time.NewTicker(quietFor)
	defer quiet.Stop()

	for {
		select {
		case <-quiet.C:
			if err := tell(nil); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		case list, ok := <-events:
			if !ok {
				return errBehind
			}

			if err := tell(list); err != nil {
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
	if f.looked {
		events <- f.watch.Now(time.Now())
	}

	if !f.isLooking {
		f.isLooking = true
		c.cache.reads.Go(func() { c.look(c.cache.ctx) })
	}

	return nil
}

func (f *feed) leave(events chan []Event) {
	f.mu.Lock()
	defer f.mu.Unlock()

	delete(f.subscribers, events)
}

// look reads the locks again and again, until there is no subscriber.
func (c *Collector) look(ctx context.Context) {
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
		if !c.feed.tell(locks, failure, began, now) || backoff.Sleep(ctx, max(watchEvery, watchShare*now.Sub(began)), nil) != nil {
			return
		}
	}
}

// tell sends the changes to the subscribers. It returns false if there is no subscriber.
func (f *feed) tell(locks []lockkeeper.Queue, err error, asked, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if len(f.subscribers) == 0 {
		f.isLooking, f.looked, f.watch = false, false, Watch{}
		return false
	}

	events := f.watch.Took(locks, err, asked, now)
	f.looked = f.looked || err == nil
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
