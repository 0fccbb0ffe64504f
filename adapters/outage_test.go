package adapters_test

import (
	"context"
	"fmt"
	"io"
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

// An acquireFunc is the Try or Acquire method of a lock.
type acquireFunc func(context.Context) (*lockkeeper.Lease, error)

const callsPerSecond = 100

// countFailedCalls acquires and releases free locks at a fixed rate, whether or not earlier calls have returned.
// It returns the number of calls that failed.
func countFailedCalls(t *testing.T, locks *lockkeeper.Client, duration time.Duration) int32 {
	const interval = time.Second / callsPerSecond
	var calls sync.WaitGroup
	var failed atomic.Int32
	for i := range duration / interval {
		lock := locks.Mutex(fmt.Sprint(time.Now().UnixMilli()))
		acquire := []acquireFunc{lock.Try, lock.Acquire}[i%2]
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			lease, err := acquire(ctx)
			if err != nil || lease.Release(ctx) != nil {
				failed.Add(1)
			}
		})
		time.Sleep(interval)
	}
	calls.Wait()
	return failed.Load()
}

// An unresponsive server costs about two connections per second, not one per call.
func TestOutageCausesNoConnectionStorm(t *testing.T) {
	addr := redistest.Start(t).Addr()
	for name, open := range clientsOverLink {
		runInBubble(t, name, func(t *testing.T, link *faultyLink) {
			locks := warmClientWithBreakers(t, open(t, link, addr))
			before := link.dialed.Load()

			link.dropAll()
			require.Equal(t, countFailedCalls(t, locks, 10*time.Second), 10*callsPerSecond, "all calls must fail")
			assert.LessOrEqual(t, link.dialed.Load()-before, 30, "connections dialed during the outage")

			link.dropOnlyExisting()
			assert.Equal(t, countFailedCalls(t, locks, time.Second), 0, "no call may fail after the outage")
		})
	}
}

// The pings must not use up the application's idle connections, which work again after a stall.
func TestStallKeepsIdleConnections(t *testing.T) {
	const idleConns, maxLost = 30, 6
	type openFunc func(*testing.T, *faultyLink) (conn lockkeeper.Conn, borrow func() io.Closer, countIdle func() int)
	addr := redistest.Start(t).Addr()

	for name, open := range map[string]openFunc{
		"go-redis": func(t *testing.T, link *faultyLink) (lockkeeper.Conn, func() io.Closer, func() int) {
			rdb := redis.NewClient(&redis.Options{Addr: addr, Dialer: link.dial, PoolSize: 40})
			borrow := func() io.Closer { return borrowConn(t, rdb) }
			return newGoRedis(t, rdb), borrow, func() int { return int(rdb.PoolStats().IdleConns) }
		},
		"redigo": func(t *testing.T, link *faultyLink) (lockkeeper.Conn, func() io.Closer, func() int) {
			pool := newRedigoPool(t, link, addr)
			pool.MaxIdle = 40
			return redigoconn.New(pool), func() io.Closer { return pool.Get() }, pool.IdleCount
		},
	} {
		runInBubble(t, name, func(t *testing.T, link *faultyLink) {
			conn, borrow, countIdle := open(t, link)
			locks := warmClientWithBreakers(t, conn)
			fillPool(idleConns, borrow)
			time.Sleep(time.Minute) // the breaker forgets the first requests

			link.dropAll()
			countFailedCalls(t, locks, 5*time.Second)

			assert.GreaterOrEqual(t, countIdle(), idleConns-maxLost)
			link.deadUpTo.Store(0)
		})
	}
}

// A server at maxclients closes new connections:
// https://redis.io/docs/latest/develop/reference/clients/#maximum-concurrent-connected-clients
func TestFullServerEndsAnOutage(t *testing.T) {
	for name, open := range clientsOverLink {
		server := redistest.Start(t)
		runInBubble(t, name, func(t *testing.T, link *faultyLink) {
			conn := open(t, link, server.Addr())
			locks := warmClientWithBreakers(t, conn)
			link.refusesDials.Store(true)
			_, err := conn.Eval(t.Context(), "return redis.error_reply('BUSY a script runs')", []string{"key"}, nil)
			require.Error(t, err)
			require.Error(t, conn.(breaker.Router).Gate("key").Failure(), "BUSY must open the circuit breaker")

			assert.NoError(t, acquire(t, locks, "orders").Release(t.Context()))
		})
	}
}

func TestShortDeadlinesCostNoConnection(t *testing.T) {
	addr := redistest.Start(t).Addr()
	for name, open := range clientsOverLink {
		runInBubble(t, name, func(t *testing.T, link *faultyLink) {
			locks := warmClient(t, open(t, link, addr))
			link.delay.Store(int64(20 * time.Millisecond))
			before := link.dialed.Load()

			for i := range 20 {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
				_, err := locks.Mutex(fmt.Sprint(i)).Try(ctx)
				cancel()
				assert.ErrorIs(t, err, context.DeadlineExceeded)
				assert.NotErrorIs(t, err, lockkeeper.ErrUnavailable)
				time.Sleep(time.Second)
			}

			// An undo runs alongside the request that it undoes, so it needs a second connection.
			assert.LessOrEqual(t, link.dialed.Load()-before, 1)
		})
	}
}

// Rueidis closes a shared connection when a call of the application reaches its deadline, and gives that error to the
// calls behind it. See syncDo in https://github.com/redis/rueidis/blob/v1.0.77/pipe.go.
func TestTryRetriesIfRueidisClosesSharedConnection(t *testing.T) {
	addr := redistest.Start(t).Addr()
	runInBubble(t, "Try", func(t *testing.T, link *faultyLink) {
		client, err := rueidis.NewClient(rueidisOptions(link, addr))
		require.NoError(t, err)
		t.Cleanup(client.Close)
		locks := warmClient(t, rueidisconn.New(client))
		link.dropOnlyExisting()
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
	runInBubble(t, "go-redis", func(t *testing.T, link *faultyLink) {
		rdb := redis.NewClient(&redis.Options{Addr: addr, Dialer: link.dial, PoolSize: 30})
		locks := warmClient(t, newGoRedis(t, rdb))
		lease, err := locks.Mutex("orders", lockkeeper.WithTTL(10*time.Second)).Try(t.Context())
		require.NoError(t, err)
		fillPool(20, func() io.Closer { return borrowConn(t, rdb) })

		link.dropOnlyExisting()
		time.Sleep(time.Minute)

		assert.NoError(t, lease.Err())
	})
}
