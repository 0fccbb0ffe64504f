package adapters_test

import (
	"context"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/redigoconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// crowd takes and releases a free lock every 10 ms for a time, whether or not earlier calls have returned. It returns how
// many calls have failed.
func crowd(t *testing.T, locks *lockkeeper.Client, lasts time.Duration) int32 {
	var calls sync.WaitGroup
	var failed atomic.Int32
	for i := range lasts / (10 * time.Millisecond) {
		lock := locks.Mutex(fmt.Sprint(time.Now().UnixMilli()))
		take := []func(context.Context) (*lockkeeper.Lease, error){lock.Try, lock.Acquire}[i%2]
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			lease, err := take(ctx)
			if err != nil || lease.Release(ctx) != nil {
				failed.Add(1)
			}
		})
		time.Sleep(10 * time.Millisecond)
	}
	calls.Wait()
	return failed.Load()
}

// A routerInBubble also shows the breakers of its adapter.
type routerInBubble struct {
	inBubble
	breaker.Router
}

// Ten seconds of silence cost two connections a second, and not one for each call. The calls work again with the link.
func TestCrowdThroughSilence(t *testing.T) {
	addr := redistest.Start(t).Addr()
	for name, open := range overLink {
		runInBubble(t, name, func(t *testing.T, k *link) {
			conn := open(t, k, addr)
			locks := warmClientOf(t, routerInBubble{inBubble{conn}, conn.(breaker.Router)})
			before := k.made.Load()
			k.dead.Store(math.MaxInt32)
			if failed := crowd(t, locks, 10*time.Second); failed != 1000 {
				t.Fatalf("%d of 1000 calls have failed without a link", failed)
			}
			assert.LessOrEqual(t, k.made.Load()-before, 30)
			k.dead.Store(k.made.Load())
			if failed := crowd(t, locks, time.Second); failed > 0 {
				t.Errorf("%d of 100 calls have failed since the link was back", failed)
			}
		})
	}
}

// The pings must not use up the application's idle connections, which work again after a stall.
func TestStallKeepsIdleConnections(t *testing.T) {
	addr := redistest.Start(t).Addr()
	for name, open := range map[string]func(t *testing.T, k *link) (conn lockkeeper.Conn, borrow func() io.Closer, countIdle func() int){
		"go-redis": func(t *testing.T, k *link) (lockkeeper.Conn, func() io.Closer, func() int) {
			rdb := redis.NewClient(&redis.Options{Addr: addr, Dialer: redistest.GoRedisDialer(t, redis.Version(), k.dial), PoolSize: 40})
			borrow := func() io.Closer {
				conn := rdb.Conn()
				conn.Ping(t.Context())
				return conn
			}
			return goRedis(t, rdb), borrow, func() int { return int(rdb.PoolStats().IdleConns) }
		},
		"redigo": func(t *testing.T, k *link) (lockkeeper.Conn, func() io.Closer, func() int) {
			pool := newPool(t, k, addr)
			pool.MaxIdle = 40
			return redigoconn.New(pool), func() io.Closer { return pool.Get() }, pool.IdleCount
		},
	} {
		runInBubble(t, name, func(t *testing.T, k *link) {
			conn, borrow, countIdle := open(t, k)
			locks := warmClientOf(t, routerInBubble{inBubble{conn}, conn.(breaker.Router)})
			var borrowed []io.Closer
			for range 30 {
				borrowed = append(borrowed, borrow())
			}
			for _, conn := range borrowed {
				_ = conn.Close() // back to the pool
			}
			time.Sleep(time.Minute) // the breaker forgets the first requests
			k.dead.Store(math.MaxInt32)
			crowd(t, locks, 5*time.Second)
			if idle := countIdle(); idle < 24 {
				t.Errorf("%d of 30 idle connections are left", idle)
			}
			k.dead.Store(0)
		})
	}
}

// A server at maxclients closes new connections: https://redis.io/docs/latest/develop/reference/clients/#maximum-concurrent-connected-clients
func TestFullServerEndsAnOutage(t *testing.T) {
	for name, open := range overLink {
		server := redistest.Start(t)
		runInBubble(t, name, func(t *testing.T, k *link) {
			conn := open(t, k, server.Addr())
			locks := warmClientOf(t, routerInBubble{inBubble{conn}, conn.(breaker.Router)})
			k.refuses.Store(true)
			_, err := conn.Eval(t.Context(), "return redis.error_reply('BUSY a script runs')", []string{"key"}, nil)
			require.Error(t, err, "the server was not busy")
			require.Error(t, conn.(breaker.Router).Gate("key").Failure(), "the breaker is closed")
			assert.NoError(t, acquire(t, locks, "orders").Release(t.Context()))
		})
	}
}

func TestShortDeadlinesCostNoConnection(t *testing.T) {
	addr := redistest.Start(t).Addr()
	for name, open := range overLink {
		runInBubble(t, name, func(t *testing.T, k *link) {
			locks := warmClient(t, open(t, k, addr))
			k.delay.Store(int64(20 * time.Millisecond))
			before := k.made.Load()
			for i := range 20 {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
				_, err := locks.Mutex(fmt.Sprint(i)).Try(ctx)
				cancel()
				assert.ErrorIs(t, err, context.DeadlineExceeded)
				assert.NotErrorIs(t, err, lockkeeper.ErrUnavailable)
				time.Sleep(time.Second)
			}
			// an undo goes beside the request that it undoes
			assert.LessOrEqual(t, k.made.Load()-before, 1)
		})
	}
}

// Rueidis closes a shared connection when a call of the application reaches its deadline, and gives that error to the
// calls behind it: see syncDo in https://github.com/redis/rueidis/blob/v1.0.77/pipe.go. Try has to ask again then.
func TestRueidisClosesForAnotherCall(t *testing.T) {
	addr := redistest.Start(t).Addr()
	runInBubble(t, "Try", func(t *testing.T, k *link) {
		client, err := rueidis.NewClient(rueidisOver(k, addr))
		require.NoError(t, err)
		t.Cleanup(client.Close)
		locks := warmClient(t, rueidisconn.New(client))
		k.dead.Store(k.made.Load())
		ctx, cancel := context.WithTimeout(t.Context(), 27*time.Millisecond)
		defer cancel()
		go client.Do(ctx, client.B().Arbitrary("PING").Build())
		time.Sleep(time.Millisecond)
		_, err = locks.Mutex("orders").Try(t.Context())
		assert.NoError(t, err)
	})
}

// A firewall has cut off all connections of the application's pool. Trying them one by one would outlast the lease.
func TestDeadIdleConnectionsCostNoLease(t *testing.T) {
	addr := redistest.Start(t).Addr()
	runInBubble(t, "go-redis", func(t *testing.T, k *link) {
		rdb := redis.NewClient(&redis.Options{Addr: addr, Dialer: redistest.GoRedisDialer(t, redis.Version(), k.dial), PoolSize: 30})
		locks := warmClient(t, goRedis(t, rdb))
		lease, err := locks.Mutex("orders", lockkeeper.WithTTL(10*time.Second)).Try(t.Context())
		require.NoError(t, err)
		var taken []*redis.Conn
		for range 20 {
			conn := rdb.Conn()
			conn.Ping(t.Context())
			taken = append(taken, conn)
		}
		for _, conn := range taken {
			_ = conn.Close() // back to the pool
		}
		k.dead.Store(k.made.Load())
		time.Sleep(time.Minute)
		assert.NoError(t, lease.Err())
	})
}
