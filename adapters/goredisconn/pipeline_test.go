package goredisconn_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A firewall connects a synctest bubble to real servers, and can silently drop the established connections.
type firewall struct {
	redistest.Bridge
	dialed, dropped atomic.Int64
}

func (f *firewall) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := f.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return filteredConn{conn, f, f.dialed.Add(1)}, nil
}

func (f *firewall) dropConnections() { f.dropped.Store(f.dialed.Load()) }

type filteredConn struct {
	net.Conn
	firewall *firewall
	number   int64
}

func (c filteredConn) Write(data []byte) (int, error) {
	if c.number <= c.firewall.dropped.Load() {
		return len(data), nil
	}
	time.Sleep(time.Millisecond) // makes concurrent requests overlap
	return c.Conn.Write(data)
}

type defaultUser struct{}

func (defaultUser) Subscribe(auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	return auth.NewBasicCredentials("default", "any password"), func() error { return nil }, nil
}

// Since go-redis 9.23, pipelines have their own pool: see PipelinePoolSize in its options.go.
func TestEvalWaitRecoversFromDroppedConnections(t *testing.T) {
	const idleConns, maxFailures = 8, 2
	server := redistest.Start(t)
	for name, credentials := range map[string]auth.StreamingCredentialsProvider{"no login": nil, "streaming credentials": defaultUser{}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var network firewall
				rdb := redis.NewClient(&redis.Options{
					Addr:                         server.Addr(),
					Dialer:                       redistest.GoRedisDialer(t, redis.Version(), network.dial),
					StreamingCredentialsProvider: credentials,
				})
				defer rdb.Close()
				conn := goredisconn.New(rdb)
				evalWait := func() error {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					_, _, err := conn.EvalWait(ctx, "return 1", []string{"key"}, nil, 0, 200*time.Millisecond)
					return err
				}
				var burst sync.WaitGroup
				for range idleConns {
					burst.Go(func() { assert.NoError(t, evalWait()) })
				}
				burst.Wait()

				network.dropConnections()
				failures := 0
				for failures < idleConns && evalWait() != nil {
					failures++
				}

				assert.LessOrEqual(t, failures, maxFailures)
				time.Sleep(time.Minute) // lets the pings end
			})
		})
	}
}
