package rueidisconn

import (
	"cmp"
	"context"
	"sync"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var _ lockkeeper.Watcher = (*Conn)(nil)

// Watch implements lockkeeper.Watcher. CLIENT TRACKING requires RESP3, so it reports no keys with
// AlwaysRESP2. While rueidis is connecting, cancellation can be delayed until the client's timeouts
// expire.
func (c *Conn) Watch(ctx context.Context, w lockkeeper.Watch, ready func(), message func(channel, payload string)) error {
	conn, _ := c.client.Dedicate()
	defer conn.Close() // instead of returning it to the pool

	// The first key selects the node of a cluster.
	if err := conn.Do(ctx, conn.B().Exists().Key(w.Key).Build()).Error(); err != nil {
		return failure(ctx, err)
	}

	watching, end := context.WithCancelCause(ctx)
	var calls sync.Mutex // held while ready or message runs
	defer func() {
		end(nil)
		calls.Lock()
		defer calls.Unlock()
	}()

	ready = sync.OnceFunc(ready)
	pass := func(channel string, payloads ...string) {
		calls.Lock()
		defer calls.Unlock()

		if watching.Err() == nil {
			ready() // a message may arrive before the confirmation is noticed
			for _, payload := range payloads {
				message(channel, payload)
			}
		}
	}

	broken, err := subscribe(ctx, conn, w, pass, func() { end(script.ErrInvalidatedAll) })
	if err != nil {
		return failure(ctx, err)
	}

	pass("")
	select {
	case err = <-broken:
	case <-watching.Done():
		err = context.Cause(watching)
	}

	return failure(ctx, cmp.Or(err, errSubscriptionEnded))
}

// subscribe begins a watch, and returns the channel on which rueidis reports a broken connection.
func subscribe(ctx context.Context, conn rueidis.DedicatedClient, w lockkeeper.Watch, pass func(channel string, payloads ...string), invalidateAll func()) (<-chan error, error) {
	broken := conn.SetPubSubHooks(rueidis.PubSubHooks{OnMessage: func(m rueidis.PubSubMessage) { pass(m.Channel, m.Message) }})
	if w.Prefixes == nil {
		return broken, conn.Do(ctx, conn.B().Psubscribe().Pattern(w.Patterns...).Build()).Error()
	}

	broken = conn.SetOnInvalidations(func(keys []rueidis.RedisMessage) {
		if keys == nil {
			invalidateAll()
		}

		for i := range keys {
			key, _ := keys[i].ToString() // keys are always strings
			pass(script.InvalidationChannel, key)
		}
	})

	for _, cmd := range []rueidis.Completed{
		conn.B().Arbitrary("CLIENT", "TRACKING", "OFF").Build(), // rueidis's cache uses a different tracking mode
		conn.B().Subscribe().Channel(script.InvalidationChannel).Build(),
		conn.B().Arbitrary("CLIENT").Args(script.TrackingArgs(w.Prefixes, 0)...).Build(),
	} {
		if err := conn.Do(ctx, cmd).Error(); err != nil {
			return nil, err
		}
	}

	return broken, nil
}
