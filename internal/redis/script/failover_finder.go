package script

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// A Finder notices that the server has gone, from the requests of a Redis client, and makes the
// client look for the new one. The fields are set before the first call; the zero value only
// notices. It is safe for concurrent use.
type Finder struct {
	// Lookup makes the client find out which server is the primary. It may last as long as the
	// client's timeouts, if it comes to a server that is silent.
	Lookup func()
	// MaxLookups is how many looks may be in progress.
	MaxLookups int
	// IsSameServer reports whether two keys are on one server now. Nil stands for always.
	IsSameServer func(a, b string) bool

	lost atomic.Pointer[string] // the key of the last request that has failed; nil once its server has answered

	sawSubscriber atomic.Bool // Elsewhere has seen a subscriber
	numsubDenied  atomic.Bool // the server refuses the question of Elsewhere

	mu         sync.Mutex
	found      chan struct{} // closed when a request is answered again; nil if no subscription waits for that
	last       time.Time     // when the latest look began
	lookupDone chan struct{} // closed when the latest look has ended
	running    int           // how many looks are in progress
}

// lookupDelay is how long a request is without an answer before the client looks, and the
// least time between two looks.
const lookupDelay = 200 * time.Millisecond

// Lost reports whether a server has gone, and neither it nor its successor has answered since.
func (f *Finder) Lost() bool { return f.lost.Load() != nil }

// WatchRequest is called before a request, and looks if that has no answer soon. The caller calls stop after the request.
func (f *Finder) WatchRequest() (stop func() bool) {
	if f.Lookup == nil {
		return func() bool { return false }
	}

	return time.AfterFunc(lookupDelay, f.Start).Stop
}

// Record records the outcome of a request. key is its first key, or "" if it may have gone to any server.
func (f *Finder) Record(key string, err error) {
	lost := f.lost.Load()
	switch {
	case isPrimaryLost(err):
		failed := key // so that only this case allocates
		f.lost.Store(&failed)
		f.find()
	case err != nil, lost == nil: // no success, or no server is missed
	case key != "" && *lost != "" && f.IsSameServer != nil && !f.IsSameServer(key, *lost): // another server has answered
	case f.lost.CompareAndSwap(lost, nil): // the server or its successor is back
		f.mu.Lock()
		defer f.mu.Unlock()

		if f.found != nil {
			close(f.found)
			f.found = nil
		}
	}
}

// isPrimaryLost reports whether a request shows that its server has gone: there was no answer, or it is no
// primary any more.
func isPrimaryLost(err error) bool {
	if err == nil || errors.Is(err, context.Canceled) {
		return false
	}

	answer := ErrorText(err)
	return answer == "" || IsReadOnly(answer)
}

// Found returns a channel that is closed when a request is answered after the server had gone. A
// subscription may still be with the old server then.
func (f *Finder) Found() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.found == nil {
		f.found = make(chan struct{})
	}

	return f.found
}

// FirstCheck is how long after its start a subscription is checked by Elsewhere for the first time.
const FirstCheck = 100 * time.Millisecond

// IsSubscriptionStale reports whether a subscription is with another server than the requests: its channel
// had a subscriber there, and has none now. ask sends PUBSUB NUMSUB with the channel, the way that
// requests go. A proxy may never count a subscriber, which proves nothing.
func (f *Finder) IsSubscriptionStale(numsub func() (any, error)) bool {
	if f.numsubDenied.Load() {
		return false
	}

	reply, err := numsub()
	if answer := ErrorText(err); Denied(answer) || LacksCommand(answer) {
		f.numsubDenied.Store(true) // the server may log each question that a user has no right to ask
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

// Start looks in the background, unless there was a look just now.
func (f *Finder) Start() { f.find() }

// Find looks, unless there was a look just now, and waits until the latest one has ended. It needs the field Look.
func (f *Finder) Find(ctx context.Context) error {
	select {
	case <-f.find():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// find starts a look, unless there was one just now. It returns a channel that is closed when the latest
// look has ended.
func (f *Finder) find() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.Lookup == nil || time.Since(f.last) < lookupDelay || f.running == f.MaxLookups {
		return f.lookupDone
	}

	done := make(chan struct{})
	f.last, f.lookupDone = time.Now(), done
	f.running++
	go func() {
		_ = Catch(func() error { f.Lookup(); return nil }) // the requests return the errors
		f.mu.Lock()
		defer f.mu.Unlock()

		f.running--
		close(done)
	}()
	return done
}

// LeasesSurvive reports whether a client keeps its leases if it finds the new primary within this time. The
// last renewal may have been a whole interval ago.
func LeasesSurvive(discovery, ttl time.Duration) bool {
	return discovery <= ttl-core.RenewInterval(ttl)-core.DefaultMargin(ttl)
}
