package script

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// A Finder detects a lost primary from the results of requests, and makes the Redis client look up the new one. Set its
// fields before first use. The zero value only detects the loss. It is safe for concurrent use.
type Finder struct {
	// Lookup makes the client discover the current primary. If it queries an unresponsive server, it may block until the
	// client times out.
	Lookup func()
	// MaxLookups limits the number of concurrent lookups.
	MaxLookups int
	// IsSameServer reports whether two keys are currently on the same server. If nil, all keys are.
	IsSameServer func(a, b string) bool

	interval time.Duration // minimum time between lookups, if longer than lookupDelay

	lost atomic.Pointer[string] // key of the last failed request; nil once its server responds

	sawSubscriber atomic.Bool // PUBSUB NUMSUB has counted a subscriber before
	numsubDenied  atomic.Bool // the server rejects PUBSUB NUMSUB

	mu         sync.Mutex
	found      chan struct{} // closed on recovery; nil if no subscription is waiting
	last       time.Time     // when the latest lookup started
	lookupDone chan struct{} // closed when the latest lookup finishes
	running    int           // lookups in progress
}

// lookupDelay is how long a request must be pending to trigger a lookup. It is also the minimum interval between
// lookups.
const lookupDelay = 200 * time.Millisecond

// Lost reports whether a primary was lost, and neither it nor its replacement has responded since.
func (f *Finder) Lost() bool { return f.lost.Load() != nil }

// WatchRequest starts a lookup unless stop is called within lookupDelay. Call it before a request, and stop afterwards.
func (f *Finder) WatchRequest() (stop func() bool) {
	if f.Lookup == nil {
		return func() bool { return false }
	}

	return time.AfterFunc(lookupDelay, f.Start).Stop
}

// Record processes the result of a request. key is its first key, or "" if it may have gone to any server.
func (f *Finder) Record(key string, err error) {
	lost := f.lost.Load()
	switch {
	case isPrimaryLost(err):
		failed := key // so that only this case allocates
		f.lost.Store(&failed)
		f.find()
	case err != nil, lost == nil: // the request failed, or no server was lost
	case key != "" && *lost != "" && f.IsSameServer != nil && !f.IsSameServer(key, *lost): // a different server responded
	case f.lost.CompareAndSwap(lost, nil): // the server has recovered or been replaced
		f.mu.Lock()
		defer f.mu.Unlock()

		if f.found != nil {
			close(f.found)
			f.found = nil
		}
	}
}

// isPrimaryLost reports whether err shows that the server didn't respond or is no longer the primary.
func isPrimaryLost(err error) bool {
	if err == nil || errors.Is(err, context.Canceled) {
		return false
	}

	answer := ErrorText(err)
	return answer == "" || IsFromReplica(answer)
}

// Found returns a channel that is closed when a request succeeds after the primary was lost. At that point, a
// subscription may still be connected to the old server.
func (f *Finder) Found() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.found == nil {
		f.found = make(chan struct{})
	}

	return f.found
}

// FirstCheck is the delay before a new subscription's first IsSubscriptionStale check.
const FirstCheck = 100 * time.Millisecond

// IsSubscriptionStale reports whether a subscription is on a different server than the one that handles requests.
// numsub must send PUBSUB NUMSUB for the channel as an ordinary request. A count of zero is conclusive only after a
// nonzero one, because some proxies never count subscribers.
func (f *Finder) IsSubscriptionStale(numsub func() (any, error)) bool {
	if f.numsubDenied.Load() {
		return false
	}

	reply, err := numsub()
	if answer := ErrorText(err); Denied(answer) || LacksCommand(answer) {
		f.numsubDenied.Store(true) // the server may log every denied command
	}

	list, _ := reply.([]any)
	if err != nil || len(list) != 2 {
		return false
	}

	if list[1] != int64(0) {
		f.sawSubscriber.Store(true)
		return false
	}

	return f.sawSubscriber.Load()
}

// Start starts a lookup in the background, unless one was started recently.
func (f *Finder) Start() { f.find() }

// Find is like Start, but waits for the latest lookup to finish. Lookup must not be nil.
func (f *Finder) Find(ctx context.Context) error {
	select {
	case <-f.find():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// find implements Start. It returns a channel that is closed when the latest lookup finishes.
func (f *Finder) find() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.Lookup == nil || time.Since(f.last) < max(f.interval, lookupDelay) || f.running == f.MaxLookups {
		return f.lookupDone
	}

	done := make(chan struct{})
	f.last, f.lookupDone = time.Now(), done
	f.running++
	go func() {
		_ = Catch(func() error { f.Lookup(); return nil }) // regular requests report the errors
		f.mu.Lock()
		defer f.mu.Unlock()

		f.running--
		close(done)
	}()

	return done
}

// LeasesSurvive reports whether a client keeps its leases if it takes discovery to find the new primary. It allows for
// the last renewal being a full interval old.
func LeasesSurvive(discovery, ttl time.Duration) bool {
	return discovery <= ttl-core.RenewInterval(ttl)-core.DefaultMargin(ttl)
}
