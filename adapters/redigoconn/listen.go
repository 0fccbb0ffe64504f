package redigoconn

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// pingEvery is the interval between a subscription's pings. It is considered dead after two intervals without a message
// or reply.
const pingEvery = 3 * time.Second

var errMoved = errors.New("the subscription and the requests use different servers")

// Listen implements lockkeeper.Conn using a dedicated connection, which is opened with the pool's dial
// function but doesn't count toward its limits.
//
// It pings the server every 3 s to detect a silently dropped connection, and returns an error after 6 s
// without a response. Because an old primary may still respond after a failover, it also checks at each
// ping that the subscription exists on the server that handles requests.
//
// The ready and message callbacks run on Listen's goroutine. While either callback blocks, Listen
// detects neither cancellation nor a broken connection.
func (c *Conn) Listen(ctx context.Context, channel string, ready func(), message func(payload string)) error {
	if err := ctx.Err(); err != nil {
		return failure(ctx, err)
	}

	conn, err := c.dialOrAbandon(ctx)
	if err != nil {
		return failure(ctx, err)
	}

	subscribed, end := context.WithCancelCause(ctx)
	confirmed := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		end(script.Catch(func() error { return c.keepAlive(subscribed, conn, channel, confirmed) }))
		// Unblock Receive. Redigo's own ReceiveContext also closes a connection during a read.
		_ = script.Catch(conn.Close)
	})
	defer writer.Wait()
	defer end(nil)

	err = c.receive(redis.PubSubConn{Conn: conn}, script.IsQuiet(ctx), func() { close(confirmed); ready() }, message)
	if cause := context.Cause(subscribed); cause != nil && ctx.Err() == nil {
		err = cause // the writer has closed the connection
	}

	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("subscription to %s: no response for %s", channel, 2*c.ping)
	}

	return failure(ctx, err)
}

// dial opens a connection outside the pool.
func (c *Conn) dial(ctx context.Context) (redis.Conn, error) {
	switch {
	case c.pool.DialContext != nil:
		return c.pool.DialContext(ctx)
	case c.pool.Dial != nil:
		return c.pool.Dial()
	}

	return nil, errors.New("the pool has neither DialContext nor Dial: set one")
}

// receive delivers messages until the connection fails.
func (c *Conn) receive(sub redis.PubSubConn, isQuiet bool, ready func(), message func(payload string)) error {
	isReady := false
	for {
		timeout := 2 * c.ping
		if isQuiet && isReady {
			timeout = 0 // no limit
		}

		switch event := sub.ReceiveWithTimeout(timeout).(type) {
		case redis.Subscription:
			if !isReady {
				isReady = true
				ready()
			}
		case redis.Message:
			message(string(event.Data))
		case redis.Error:
			if !isReady {
				return event
			} // otherwise PING was denied, which still shows that the server is up
		case error:
			return event
		}
	}
}

// keepAlive subscribes, and then monitors the subscription until ctx is canceled or it needs replacing.
func (c *Conn) keepAlive(ctx context.Context, conn redis.Conn, channel string, confirmed <-chan struct{}) error {
	sub := redis.PubSubConn{Conn: conn}
	if err := sub.Subscribe(channel); err != nil {
		return err
	}

	ticker := time.NewTicker(c.ping)
	defer ticker.Stop()

	if script.IsQuiet(ctx) {
		ticker.Stop()
	}

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-confirmed:
			confirmed = nil // disable this case
		case <-ticker.C:
			if err := sub.Ping(""); err != nil {
				return err
			}
		}

		if confirmed == nil && c.hasMoved(ctx, channel) {
			return errMoved
		}
	}
}

// hasMoved reports whether the server that handles requests no longer has a subscriber on channel.
func (c *Conn) hasMoved(ctx context.Context, channel string) bool {
	ctx, cancel := context.WithCancel(ctx) // without a deadline, redigo detects cancellation immediately
	defer cancel()
	defer time.AfterFunc(c.ping/2, cancel).Stop()

	moved := c.finder.IsSubscriptionStale(func() (any, error) { return c.do(ctx, "", "PUBSUB", []any{"NUMSUB", channel}) })
	if moved {
		c.dropIdle(ctx) // it may be the pool that still points to the old server
	}

	return moved
}
