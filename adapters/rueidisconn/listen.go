package rueidisconn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// pingEvery is both the interval and the timeout of a subscription's pings.
const pingEvery = 3 * time.Second

// Listen implements lockkeeper.Conn using a dedicated connection, to avoid slowing other requests. It
// pings the server every 3 s to detect a silently dropped connection, and returns an error if a ping
// gets no response within 3 s. With RESP2, the subscription uses a second connection that only rueidis
// pings.
//
// The ready and message callbacks never run concurrently. To minimize latency, message runs on the
// connection's reader goroutine. While either callback blocks, Listen detects neither cancellation nor
// a broken connection. If ctx is canceled while rueidis is connecting, the attempt continues in the
// background, bounded by the client's timeouts.
func (c *Conn) Listen(ctx context.Context, channel string, ready func(), message func(payload string)) error {
	if err := ctx.Err(); err != nil {
		return script.ContextError(ctx, "rueidisconn", err)
	}

	if script.IsQuiet(ctx) && blockingPoolSize(reflect.ValueOf(c.client)) < roomyPool {
		return errors.New("rueidisconn: the blocking pool has no connection to spare")
	}

	found := c.finder.Found() // before connecting, which may reach the old server
	s := &subscription{
		ready:     ready,
		message:   message,
		confirmed: make(chan struct{}),
		failed:    make(chan error, 1),
	}
	defer s.end()

	// Run the subscription in a goroutine, because rueidis can ignore the context when connecting and closing.
	stop := script.StartSubscription(ctx, func(ctx context.Context) {
		if err := script.Catch(func() error { s.run(ctx, c, channel, found); return nil }); err != nil {
			s.fail(err)
		}
	})
	defer stop()

	confirmed, moved := s.confirmed, found
	for {
		select {
		case <-ctx.Done():
			return script.ContextError(ctx, "rueidisconn", ctx.Err())
		case err := <-s.failed:
			return failure(ctx, err)
		case <-moved:
			// Cluster nodes can't confirm a move, so assume one. With a single address, an open fallback indicates it.
			if !c.OneServer() || c.fallback.isOpen() {
				return fmt.Errorf("rueidisconn: subscription to %s: the server has changed", channel)
			}

			moved = c.finder.Found()
		case <-confirmed:
			confirmed = nil // disable this case
			s.notifyReady()
		}
	}
}

// roomyPool is the smallest ClientOption.BlockingPoolSize of which the application is unlikely to need every connection.
const roomyPool = 32

// blockingPoolSize returns a client's ClientOption.BlockingPoolSize, or 0 if a wrapper hides it. No method reports it, so
// this follows the fields of each kind of client, and of the usual wrappers.
func blockingPoolSize(v reflect.Value) int {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}

	if v.Kind() == reflect.Int {
		return cmp.Or(int(v.Int()), rueidis.DefaultPoolSize)
	}

	if v.Kind() != reflect.Struct {
		return 0
	}

	for _, name := range []string{"BlockingPoolSize", "cap", "dpool", "opt", "mOpt", "conn", "client", "Client"} {
		if field, ok := v.Type().FieldByName(name); ok && len(field.Index) == 1 {
			return blockingPoolSize(v.Field(field.Index[0]))
		}
	}

	return 0
}

// A subscription is the state of one Listen call.
type subscription struct {
	confirmed chan struct{} // closed when the server has confirmed it
	failed    chan error    // the error that ended it, unless ctx did

	mu      sync.Mutex // held while a callback runs
	over    bool       // Listen is returning, so no more callbacks may run
	isReady bool
	calling atomic.Bool   // message is running, so the connection is not being read
	calls   atomic.Uint64 // completed calls of message
	ready   func()
	message func(string)
}

// notifyReady calls ready at most once.
func (s *subscription) notifyReady() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.notifyReadyLocked()
}

func (s *subscription) notifyReadyLocked() {
	if !s.over && !s.isReady {
		s.isReady = true
		s.ready()
	}
}

// receive delivers a message, which may arrive before Listen has processed the confirmation.
func (s *subscription) receive(m rueidis.PubSubMessage) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.notifyReadyLocked()
	if s.over {
		return
	}

	s.calling.Store(true)
	s.message(m.Message)
	s.calls.Add(1)
	s.calling.Store(false)
}

func (s *subscription) end() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.over = true
}

// run subscribes and delivers messages until the connection fails or ctx is canceled.
func (s *subscription) run(ctx context.Context, c *Conn, channel string, found <-chan struct{}) {
	conn, _ := c.client.Dedicate()

	// Don't return the connection to the pool, which would wait for the subscription to end.
	defer conn.Close()

	ctx, cancel := context.WithCancel(ctx)

	// Receive would do the same in one call, but with RESP2 it doesn't end when its connection breaks,
	// and retries forever.
	broken := conn.SetPubSubHooks(rueidis.PubSubHooks{OnMessage: s.receive})
	subscribed := make(chan error, 1)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()

	calls.Go(func() {
		subscribed <- script.Catch(func() error {
			if err := conn.Do(ctx, conn.B().Subscribe().Channel(channel).Build()).Error(); err != nil {
				return err
			}

			close(s.confirmed)
			return s.keepAlive(ctx, c, conn, channel, found)
		})
	})

	select {
	case err := <-broken:
		s.fail(err)
	case err := <-subscribed:
		s.fail(err)
	case <-ctx.Done():
	}
}

var errSubscriptionEnded = errors.New("the subscription has ended")

// fail reports to Listen why the subscription ended. Only the first error is kept.
func (s *subscription) fail(err error) {
	select {
	case s.failed <- cmp.Or(err, errSubscriptionEnded):
	default:
	}
}

// keepAlive pings periodically until ctx is canceled, or a ping gets no reply while the connection is being read. An
// error reply counts as a reply. It also returns if requests now go to a different server, and checks for that
// immediately when requests recover from a failure.
func (s *subscription) keepAlive(ctx context.Context, c *Conn, conn rueidis.DedicatedClient, channel string, found <-chan struct{}) error {
	ticker := time.NewTicker(min(c.ping, script.FirstCheck))
	defer ticker.Stop()

	if script.IsQuiet(ctx) {
		ticker.Stop()
	}

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-found:
			found = c.finder.Found()
		case <-ticker.C:
			ticker.Reset(c.ping)
		}

		if c.OneServer() && c.finder.IsSubscriptionStale(func() (any, error) { return c.subscribers(ctx, channel) }) {
			return errors.New("the subscription and the requests use different servers")
		}

		calls := s.calls.Load()
		limited, cancel := context.WithTimeout(ctx, c.ping)
		err := conn.Do(limited, conn.B().Ping().Build()).NonRedisError()
		cancel()
		unread := s.calling.Load() || s.calls.Load() != calls
		if err != nil && ctx.Err() == nil && !unread {
			return fmt.Errorf("the subscription did not respond to a ping: %w", err)
		}
	}
}

// subscribers sends PUBSUB NUMSUB for channel.
func (c *Conn) subscribers(ctx context.Context, channel string) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, c.ping)
	defer cancel()

	return c.do(ctx, "", c.client.B().Arbitrary("PUBSUB", "NUMSUB", channel).Build())
}
