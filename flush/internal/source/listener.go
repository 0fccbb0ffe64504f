package source

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/script"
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
}

// listen subscribes using the first method that the server supports, and returns the error that ends the subscription.
// Notifications that omit expired hash fields are the last resort.
func (l *listener) listen(ctx context.Context) error {
	var notificationsErr, trackingErr error
	watches := l.watches()
	for i, w := range watches {
		err := l.listenBy(ctx, w)
		switch {
		case l.isLive: // the method worked until now
			return err
		case err == errExpiriesOff: // the method works, but omits expired hash fields
			return l.listenWithFallback(ctx, watches[i+1:], w)
		case !isUnsupported(err):
			return err
		case methodOf(w) == Tracking:
			trackingErr = err
		default:
			notificationsErr = err
		}
	}
	return fmt.Errorf("%v; CLIENT TRACKING failed: %v", notificationsErr, trackingErr)
}

// listenWithFallback uses the first of the preferred subscriptions that works. If all fail, for whatever reason, it settles
// for fallback, which omits expired hash fields.
func (l *listener) listenWithFallback(ctx context.Context, preferred []lockkeeper.Watch, fallback lockkeeper.Watch) error {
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
	if err == errNotificationsOff {
		return true
	}
	var reply *lockkeeper.ReplyError
	if !errors.As(err, &reply) {
		return false
	}
	// Redis rejects an unknown command or option with the generic code ERR.
	return reply.Code == "ERR" || script.Denied(reply.Message)
}

// listenBy subscribes, and probes the subscription until something fails.
func (l *listener) listenBy(ctx context.Context, w lockkeeper.Watch) error {
	// Without a token or commands, the script does nothing, but the request makes a cluster client refresh which
	// primary owns the key.
	if _, err := l.feed.Redis.Eval(ctx, probeScript, []string{l.probeKey}, ""); err != nil {
		return err
	}
	var watch sync.WaitGroup
	defer watch.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ready := make(chan struct{})
	onReady := func() { close(ready) }
	watch.Go(func() {
		err := script.Catch(func() error { return l.watcher.Watch(ctx, w, onReady, l.receive) })
		select {
		case <-ready:
			err = fmt.Errorf("the subscription has ended: %w", err)
		default:
		}
		cancel(err)
	})
	err := l.probeUntilFailure(ctx, ready, methodOf(w))
	if ctx.Err() != nil { // err is only a consequence of the cancellation
		return context.Cause(ctx)
	}
	return err
}

// probeUntilFailure waits until the subscription is ready, then probes it every probeInterval.
func (l *listener) probeUntilFailure(ctx context.Context, ready <-chan struct{}, method string) error {
	if err := await(ctx, ready, "the server did not confirm the subscription"); err != nil {
		return err
	}
	for {
		if err := l.probe(ctx, method); err != nil {
			return err
		}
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
