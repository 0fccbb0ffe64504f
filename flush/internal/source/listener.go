package source

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A listener subscribes to one primary. A subscription can stop delivering without an error: notifications get disabled,
// the network drops it, or the server is replaced. To detect that, the listener writes a probe key and waits for its event.
type listener struct {
	feed     *Feed
	watcher  lockkeeper.Watcher
	probeKey string
	live     chan<- Coverage // receives one value, after the first successful probe
	isLive   bool            // that value has been sent

	missesExpiredFields bool // no available method reports expired hash fields, so probes tolerate that

	probeState probeState
	probedAt   atomic.Pointer[time.Time] // when the last successful probe began
}

// listen uses the first subscription that works, and returns the error that ends it. It tries, in order:
//
//  1. Notifications by key (__keyspace@)
//  2. Notifications by event (__keyevent@)
//  3. CLIENT TRACKING
//  4. Step 1 or 2 again, if its only flaw was that it doesn't report expired hash fields
//
// An optional feed tries only step 3.
func (l *listener) listen(ctx context.Context) error {
	if l.feed.Optional != nil {
		return l.listenBy(ctx, l.trackingWatch())
	}

	errByMethod := make(map[string]error)
	watches := l.watches()
	for i, watch := range watches {
		err := l.listenBy(ctx, watch)
		switch {
		case l.isLive: // it worked before it failed, so there is no need for another method
			return err
		case err == errExpiriesOff: // it omits expired hash fields, which another method may report
			untried := watches[i+1:]
			return l.listenWithFallback(ctx, untried, watch)
		case isUnsupported(err):
			errByMethod[methodOf(watch)] = err
		default:
			return err
		}
	}
	return fmt.Errorf("%w; CLIENT TRACKING failed: %v", errByMethod[Notifications], errByMethod[Tracking])
}

// listenWithFallback uses the first of the preferred subscriptions that works. If all fail, for whatever reason, it settles
// for fallback, which omits expired hash fields.
func (l *listener) listenWithFallback(
	ctx context.Context, preferred []lockkeeper.Watch, fallback lockkeeper.Watch,
) error {
	for _, w := range preferred {
		err := l.listenBy(ctx, w)
		if l.isLive {
			return err
		}
	}
	l.missesExpiredFields = true
	return l.listenBy(ctx, fallback)
}

// isUnsupported reports whether err means that a method is unavailable to this user. Other errors may be transient.
func isUnsupported(err error) bool {
	if err == flushstate.ErrNotificationsOff {
		return true
	}
	reply, isReply := errors.AsType[*lockkeeper.ReplyError](err)
	// Redis rejects an unknown command or option with the generic code ERR.
	return isReply && (reply.Code == "ERR" || script.Denied(reply.Message))
}

// listenBy subscribes, and probes the subscription until something fails.
func (l *listener) listenBy(ctx context.Context, watch lockkeeper.Watch) error {
	if err := l.refreshRouting(ctx); err != nil {
		return err
	}

	// The subscription runs in the background. When it ends, it cancels ctx, which stops the probes.
	var subscription sync.WaitGroup
	defer subscription.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ready := make(chan struct{})
	subscription.Go(func() {
		err := l.runSubscription(ctx, watch, ready)
		cancel(err)
	})

	err := l.probeUntilFailure(ctx, ready, methodOf(watch))
	if ctx.Err() != nil {
		// The probe's error is only a consequence of the cancellation.
		return context.Cause(ctx)
	}
	return err
}

// refreshRouting makes a cluster client find out which primary owns the probe key now, by sending a request
// for that key. With these arguments, the probe script does nothing.
func (l *listener) refreshRouting(ctx context.Context) error {
	_, err := l.feed.Redis.Eval(ctx, probeScript, []string{l.probeKey}, noToken)
	return err
}

// runSubscription subscribes, closes ready once the server has confirmed that, and passes messages to
// l.receive until the subscription ends.
func (l *listener) runSubscription(ctx context.Context, watch lockkeeper.Watch, ready chan struct{}) error {
	onReady := func() { close(ready) }
	err := script.Catch(func() error {
		return l.watcher.Watch(ctx, watch, onReady, l.receive)
	})

	select {
	case <-ready:
		return fmt.Errorf("the subscription has ended: %w", err)
	default:
		return err
	}
}

// probeUntilFailure waits until the subscription is ready, then probes it every probeInterval.
func (l *listener) probeUntilFailure(ctx context.Context, ready <-chan struct{}, method string) error {
	if err := await(ctx, ready, "the server did not confirm the subscription"); err != nil {
		return err
	}
	for {
		began := time.Now()
		if err := l.probe(ctx, method); err != nil {
			return err
		}
		l.probedAt.Store(&began)
		if !l.isLive {
			l.live <- Coverage{Method: method, MissesExpiredFields: l.missesExpiredFields}
			l.isLive = true
		}
		if err := backoff.Sleep(ctx, probeInterval, nil); err != nil {
			return err
		}
	}
}

// await waits up to RequestTimeout for done to be closed.
func await(ctx context.Context, done <-chan struct{}, timeoutMessage string) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(RequestTimeout):
		return fmt.Errorf("%s within %s", timeoutMessage, RequestTimeout)
	}
}
