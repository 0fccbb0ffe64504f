package adapters_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/adapters/redigoconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// busyClients open a Redis client with its default connections, all of which its service has used. The defaults that depend
// on the number of cores are those for four.
var busyClients = map[string]func(t *testing.T, k *link, addr string) (conn lockkeeper.Conn, closeClient func()){
	"go-redis": func(t *testing.T, k *link, addr string) (lockkeeper.Conn, func()) {
		rdb := redis.NewClient(&redis.Options{
			Addr: addr, Dialer: redistest.GoRedisDialer(t, redis.Version(), k.dial), PoolSize: 40,
			MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}, // see slowClient
		})
		fillPool(40, func() io.Closer {
			conn := rdb.Conn()
			conn.Ping(t.Context())
			return conn
		})
		return goredisconn.New(rdb), func() { _ = rdb.Close() }
	},
	"redigo": func(t *testing.T, k *link, addr string) (lockkeeper.Conn, func()) {
		pool := newPool(t, k, addr)
		fillPool(pool.MaxIdle, func() io.Closer { return pool.Get() })
		return redigoconn.New(pool), func() { _ = pool.Close() }
	},
	"rueidis": func(t *testing.T, k *link, addr string) (lockkeeper.Conn, func()) {
		// See singleClientMultiplex in https://github.com/redis/rueidis/blob/v1.0.77/rueidis.go.
		client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, PipelineMultiplex: 2, DialCtxFn: rueidisOver(k, addr).DialCtxFn})
		require.NoError(t, err)
		for k.made.Load() < 4 {
			client.Do(t.Context(), client.B().Get().Key("key").Build())
		}
		return rueidisconn.New(client), client.Close
	},
}

func fillPool(size int, borrow func() io.Closer) {
	for range size {
		defer borrow().Close()
	}
}

// A service has a busy client, and locks with a TTL of an hour.
type service struct {
	*link
	locks       *lockkeeper.Client
	closeClient func()
	server      *redistest.Server
}

func withDefaultClients(t *testing.T, test func(*testing.T, service)) {
	server := redistest.Start(t)
	for name, open := range busyClients {
		runInBubble(t, name, func(t *testing.T, k *link) {
			conn, closeClient := open(t, k, server.Addr())
			t.Cleanup(closeClient)
			test(t, service{k, warmClientOf(t, routerInBubble{inBubble{conn}, conn.(breaker.Router)}), closeClient, server})
		})
	}
}

func TestOneDeadConnectionFailsNoCall(t *testing.T) {
	withDefaultClients(t, func(t *testing.T, s service) {
		s.oneDead.Store(1) // the one that a pool hands out next
		if strings.HasSuffix(t.Name(), "rueidis") {
			s.oneDead.Store(4) // it is pipelined, so a deadline does not close it
		}
		if failed := crowd(t, s.locks, time.Second); failed > 0 {
			t.Errorf("%d of 100 calls have failed", failed)
		}
		began := time.Now()
		if failed := crowd(t, s.locks, 300*time.Millisecond); failed > 0 || time.Since(began) > 300*time.Millisecond {
			t.Errorf("a second later, %d of 30 calls have failed, and they took %s", failed, time.Since(began))
		}
	})
}

func TestCutIdleConnectionsFailNoCall(t *testing.T) {
	for name, resets := range map[string]bool{"silently": false, "with resets": true} {
		t.Run(name, func(t *testing.T) {
			withDefaultClients(t, func(t *testing.T, s service) {
				s.resets.Store(resets)
				s.dead.Store(s.made.Load())
				if failed := crowd(t, s.locks, time.Second); failed > 0 {
					t.Errorf("%d of 100 calls have failed", failed)
				}
			})
		})
	}
}

func TestReleaseOutlivesItsCall(t *testing.T) {
	withDefaultClients(t, func(t *testing.T, s service) {
		lease := acquire(t, s.locks, "orders")
		s.dead.Store(math.MaxInt32)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		began := time.Now()
		err := lease.Release(ctx)
		require.ErrorIs(t, err, lockkeeper.ErrUnavailable)
		assert.LessOrEqual(t, time.Since(began), 2*time.Second)
		s.dead.Store(s.made.Load())
		time.Sleep(3 * time.Second)
		_, err = s.locks.Mutex("orders").Try(t.Context())
		assert.NoError(t, err)
	})
}

func TestCloseReleasesAcrossAnOutage(t *testing.T) {
	const outage = 20 * time.Second
	for name, closeAfter := range map[string]time.Duration{"during": 0, "just after": outage} {
		t.Run(name, func(t *testing.T) {
			withDefaultClients(t, func(t *testing.T, s service) {
				acquire(t, s.locks, "held")
				released := acquire(t, s.locks, "released")
				s.dead.Store(math.MaxInt32)
				assert.ErrorIs(t, released.Release(t.Context()), lockkeeper.ErrUnavailable)
				time.AfterFunc(outage, func() { s.dead.Store(s.made.Load()) })
				time.Sleep(closeAfter)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				assert.NoError(t, s.locks.Close(ctx))
				if left := s.server.Do(t, "EXISTS", s.locks.Prefix()+"held", s.locks.Prefix()+"released"); left != int64(0) {
					t.Errorf("%v locks are left", left)
				}
			})
		})
	}
}

func TestClosedClientIsNotAskedAgain(t *testing.T) {
	withDefaultClients(t, func(t *testing.T, s service) {
		lease := acquire(t, s.locks, "orders")
		acquire(t, s.locks, "held until Close")
		s.closeClient()
		began := time.Now()
		_, err := s.locks.Mutex("free", lockkeeper.WithMaxWait(time.Minute)).Acquire(t.Context())
		for _, err := range []error{err, lease.Release(t.Context())} {
			assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
		}
		err = s.locks.Close(t.Context())
		require.NoError(t, err)
		assert.LessOrEqual(t, time.Since(began), 0)
	})
}

// Some of these calls end just after the outage has begun, and some just after it has ended.
func TestEdgesOfAnOutage(t *testing.T) {
	withDefaultClients(t, func(t *testing.T, s service) {
		s.delay.Store(int64(5 * time.Millisecond))
		time.AfterFunc(50*time.Millisecond, func() { s.dead.Store(math.MaxInt32) })
		time.AfterFunc(time.Second, func() { s.dead.Store(s.made.Load()) })
		var calls sync.WaitGroup
		for i := range 300 {
			lock := s.locks.Mutex(fmt.Sprint(i))
			both := s.locks.All(lock, s.locks.Semaphore(fmt.Sprint(i, "s"), 2))
			take := []func(context.Context) (*lockkeeper.Lease, error){lock.Try, lock.Acquire, both.Try, both.Acquire}[i%4]
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
				defer cancel()
				if _, err := take(ctx); err != nil && !errors.Is(err, lockkeeper.ErrUnavailable) {
					t.Errorf("call %d: %v", i, err)
				}
			})
			time.Sleep(6 * time.Millisecond)
		}
		calls.Wait()
		s.delay.Store(0)
	})
}
