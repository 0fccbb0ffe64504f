package adapters_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/adapters/redigoconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The default numbers of connections on a host with four cores.
const (
	goRedisPoolSize = 40
	rueidisConns    = 4
)

// busyClients create clients with default options, and open all their connections, as a busy application would.
var busyClients = map[string]func(t *testing.T, link *faultyLink, addr string) (conn lockkeeper.Conn, closeClient func()){
	"go-redis": func(t *testing.T, link *faultyLink, addr string) (lockkeeper.Conn, func()) {
		rdb := redis.NewClient(&redis.Options{
			Addr: addr, Dialer: link.dial, PoolSize: goRedisPoolSize,
			MaintNotificationsConfig: noMaintNotifications(),
		})
		fillPool(goRedisPoolSize, func() io.Closer { return borrowConn(t, rdb) })
		return goredisconn.New(rdb), func() { _ = rdb.Close() }
	},
	"redigo": func(t *testing.T, link *faultyLink, addr string) (lockkeeper.Conn, func()) {
		pool := newRedigoPool(t, link, addr)
		fillPool(pool.MaxIdle, func() io.Closer { return pool.Get() })
		return redigoconn.New(pool), func() { _ = pool.Close() }
	},
	"rueidis": func(t *testing.T, link *faultyLink, addr string) (lockkeeper.Conn, func()) {
		// See singleClientMultiplex in https://github.com/redis/rueidis/blob/v1.0.77/rueidis.go.
		client, err := rueidis.NewClient(rueidis.ClientOption{
			InitAddress: []string{addr}, PipelineMultiplex: 2, DialCtxFn: rueidisOptions(link, addr).DialCtxFn,
		})
		require.NoError(t, err)
		for link.dialed.Load() < rueidisConns {
			client.Do(t.Context(), client.B().Get().Key("key").Build())
		}
		return rueidisconn.New(client), client.Close
	},
}

// borrowConn removes a connection from the pool until it is closed.
func borrowConn(t *testing.T, rdb *redis.Client) io.Closer {
	conn := rdb.Conn()
	conn.Ping(t.Context())
	return conn
}

// fillPool borrows size connections, and then returns them, which leaves them idle in the pool.
func fillPool(size int, borrow func() io.Closer) {
	for range size {
		defer borrow().Close()
	}
}

// A busyApp is an application with one of the busyClients. Its locks have a TTL of an hour.
type busyApp struct {
	*faultyLink
	locks       *lockkeeper.Client
	closeClient func()
	server      *redistest.Server
}

func withDefaultClients(t *testing.T, test func(*testing.T, busyApp)) {
	server := redistest.Start(t)
	for name, open := range busyClients {
		runInBubble(t, name, func(t *testing.T, link *faultyLink) {
			conn, closeClient := open(t, link, server.Addr())
			t.Cleanup(closeClient)
			locks := warmClientWithBreakers(t, conn)
			test(t, busyApp{faultyLink: link, locks: locks, closeClient: closeClient, server: server})
		})
	}
}

func TestOneDeadConnectionFailsNoCall(t *testing.T) {
	withDefaultClients(t, func(t *testing.T, app busyApp) {
		app.deadConn.Store(1) // the one that a pool hands out next
		if strings.HasSuffix(t.Name(), "rueidis") {
			app.deadConn.Store(rueidisConns) // the last one is pipelined, so a deadline does not close it
		}

		assert.Equal(t, countFailedCalls(t, app.locks, time.Second), 0)

		// By now, the dead connection no longer delays any call.
		const duration = 300 * time.Millisecond
		began := time.Now()
		assert.Equal(t, countFailedCalls(t, app.locks, duration), 0)
		assert.LessOrEqual(t, time.Since(began), duration)
	})
}

func TestCutIdleConnectionsFailNoCall(t *testing.T) {
	for name, resets := range map[string]bool{"silently": false, "with resets": true} {
		t.Run(name, func(t *testing.T) {
			withDefaultClients(t, func(t *testing.T, app busyApp) {
				app.resets.Store(resets)
				app.dropOnlyExisting()

				assert.Equal(t, countFailedCalls(t, app.locks, time.Second), 0)
			})
		})
	}
}

func TestReleaseOutlivesItsCall(t *testing.T) {
	withDefaultClients(t, func(t *testing.T, app busyApp) {
		lease := acquire(t, app.locks, "orders")
		app.dropAll()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()

		began := time.Now()
		err := lease.Release(ctx)
		require.ErrorIs(t, err, lockkeeper.ErrUnavailable)
		assert.LessOrEqual(t, time.Since(began), 2*time.Second)

		app.dropOnlyExisting()
		time.Sleep(3 * time.Second)
		_, err = app.locks.Mutex("orders").Try(t.Context())
		assert.NoError(t, err)
	})
}

func TestCloseReleasesAcrossAnOutage(t *testing.T) {
	const outage = 20 * time.Second
	for name, closeAfter := range map[string]time.Duration{"during": 0, "just after": outage} {
		t.Run(name, func(t *testing.T) {
			withDefaultClients(t, func(t *testing.T, app busyApp) {
				acquire(t, app.locks, "held")
				released := acquire(t, app.locks, "released")
				app.dropAll()
				assert.ErrorIs(t, released.Release(t.Context()), lockkeeper.ErrUnavailable)
				time.AfterFunc(outage, app.dropOnlyExisting)
				time.Sleep(closeAfter)

				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				assert.NoError(t, app.locks.Close(ctx))

				prefix := app.locks.Prefix()
				assert.Equal[any](t, app.server.Do(t, "EXISTS", prefix+"held", prefix+"released"), int64(0))
			})
		})
	}
}

func TestCallsOnClosedRedisClientAreNotRetried(t *testing.T) {
	withDefaultClients(t, func(t *testing.T, app busyApp) {
		lease := acquire(t, app.locks, "orders")
		acquire(t, app.locks, "held until Close")
		app.closeClient()

		began := time.Now()
		_, err := app.locks.Mutex("free", lockkeeper.WithMaxWait(time.Minute)).Acquire(t.Context())
		assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
		assert.ErrorIs(t, lease.Release(t.Context()), lockkeeper.ErrUnavailable)
		require.NoError(t, app.locks.Close(t.Context()))

		assert.Equal(t, time.Since(began), 0, "no call may wait for a retry")
	})
}

// Some of these calls end just after the outage has begun, and some just after it has ended.
func TestCallsAroundAnOutageFailOnlyAsUnavailable(t *testing.T) {
	withDefaultClients(t, func(t *testing.T, app busyApp) {
		app.delay.Store(int64(5 * time.Millisecond))
		time.AfterFunc(50*time.Millisecond, app.dropAll)
		time.AfterFunc(time.Second, app.dropOnlyExisting)

		var calls sync.WaitGroup
		for i := range 300 {
			lock := app.locks.Mutex(fmt.Sprint(i))
			both := app.locks.All(lock, app.locks.Semaphore(fmt.Sprint(i, "s"), 2))
			acquire := []acquireFunc{lock.Try, lock.Acquire, both.Try, both.Acquire}[i%4]
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
				defer cancel()
				if _, err := acquire(ctx); err != nil {
					assert.ErrorIs(t, err, lockkeeper.ErrUnavailable, fmt.Sprint("call ", i))
				}
			})
			time.Sleep(6 * time.Millisecond)
		}
		calls.Wait()
		app.delay.Store(0)
	})
}
