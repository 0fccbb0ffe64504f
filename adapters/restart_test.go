package adapters_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestQuietSubscriptionSendsNothingAndLasts(t *testing.T) {
	for name, open := range clientsOverLink {
		server := redistest.Start(t)
		server.ResetStats(t)
		runInBubble(t, name, func(t *testing.T, link *faultyLink) {
			ctx, cancel := context.WithTimeout(script.WithQuiet(t.Context()), time.Minute)
			defer cancel()

			err := open(t, link, server.Addr()).Listen(ctx, "news", func() {}, nil)

			assert.ErrorIs(t, err, context.DeadlineExceeded)
			if name == "go-redis" || name == "redigo" { // rueidis pings all its connections itself
				assert.Equal(t, server.Commands(t)["ping"], 0)
			}
		})
	}
}

// After PoolSize failed dials, go-redis dials only once a second: see tryDial in its internal/pool/pool.go.
func TestGoRedisReconnectsPromptlyAfterLongOutage(t *testing.T) {
	addr := redistest.Start(t).Addr()
	runInBubble(t, "go-redis", func(t *testing.T, link *faultyLink) {
		var isDown atomic.Bool
		rdb := redis.NewClient(&redis.Options{
			Addr: addr, PoolSize: 5, MaintNotificationsConfig: noMaintNotifications(),
			Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
				if isDown.Load() {
					return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("connection refused")}
				}
				return link.dial(ctx, network, addr)
			},
		})
		defer rdb.Close()
		conn := goredisconn.New(rdb)
		const downtime = 10500 * time.Millisecond
		isDown.Store(true)
		time.AfterFunc(downtime, func() { isDown.Store(false) })
		start := time.Now()

		for {
			if _, err := conn.Eval(t.Context(), script.PingSource, nil, nil); err == nil {
				break
			}
		}

		assert.LessOrEqual(t, time.Since(start)-downtime, 100*time.Millisecond)
	})
}
