package lockkeeper_test

import (
	"cmp"
	"context"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const restartPause = 250 * ms

// A restartingRedis is a fakeRedis that has an uptime and a connection limit.
type restartingRedis struct {
	*fakeRedis
	startedAt  atomic.Int64 // in Unix seconds
	loadedKeys string
	maxClients string
}

func newRestartingRedis() *restartingRedis {
	r := &restartingRedis{fakeRedis: newFakeRedis(), maxClients: "10000"}
	r.startedAt.Store(time.Now().Add(-time.Hour).Unix())
	return r
}

func (r *restartingRedis) restartEmpty() {
	r.startedAt.Store(time.Now().Unix())
	r.Flush()
	r.BreakSubscriptions()
}

func (r *restartingRedis) connect(t *testing.T, cfg lockkeeper.Config) (*lockkeeper.Client, *restartingConn) {
	conn := &restartingConn{fakeConn: r.newConn(), redis: r}
	return newClient(t, conn, cfg), conn
}

type restartingConn struct {
	*fakeConn
	redis         *restartingRedis
	subscriptions atomic.Int32 // that are open
}

func (*restartingConn) SimulatesRestarts() {}

func (c *restartingConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	reply, err := c.fakeConn.Eval(ctx, src, keys, args)
	if err != nil || !strings.Contains(src, "\n-- server:") {
		return reply, err
	}

	startedAt := c.redis.startedAt.Load()
	return []any{strconv.FormatInt(startedAt, 10), time.Now().Unix() - startedAt, c.redis.loadedKeys, "1", c.redis.maxClients}, nil
}

func (c *restartingConn) Listen(ctx context.Context, channel string, ready func(), message func(string)) error {
	c.subscriptions.Add(1)
	defer c.subscriptions.Add(-1)
	return c.fakeConn.Listen(ctx, channel, ready, message)
}

func TestHolderNoticesRestartImmediately(t *testing.T) {
	tests := map[string]func(*testing.T, *restartingRedis, *lockkeeper.Client){
		"it only holds": func(*testing.T, *restartingRedis, *lockkeeper.Client) {},
		"it also waits": func(t *testing.T, redis *restartingRedis, client *lockkeeper.Client) {
			redis.Set("lockkeeper:other", "x", 0)
			acquireAsync(t.Context(), client.Mutex("other"))
		},
		"its subscription has broken before": func(_ *testing.T, redis *restartingRedis, _ *lockkeeper.Client) {
			redis.BreakSubscriptions()
		},
	}
	for name, prepare := range tests {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				redis := newRestartingRedis()
				client, conn := redis.connect(t, lockkeeper.Config{TTL: time.Hour})
				lease := mustTry(t, client.Mutex("orders"))
				advanceClock(time.Second)
				prepare(t, redis, client)
				advanceClock(2 * time.Second)
				require.NoError(t, lease.Err())
				assert.Equal(t, conn.subscriptions.Load(), 1)

				redis.restartEmpty()
				advanceClock(0)

				assert.ErrorIs(t, lease.Err(), lockkeeper.ErrLost)
			})
		})
	}
}

func TestHolderNoticesRestartWhileSubscribing(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		redis := newRestartingRedis()
		client, conn := redis.connect(t, lockkeeper.Config{TTL: time.Hour})
		lease := mustTry(t, client.Mutex("orders"))

		conn.failSubscribe(io.EOF)
		redis.restartEmpty()
		advanceClock(restartPause - ms)

		assert.ErrorIs(t, lease.Err(), lockkeeper.ErrLost)
	})
}

func TestHolderSubscribesOnlyForLongLeases(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		client, conn := newRestartingRedis().connect(t, lockkeeper.Config{TTL: time.Hour})
		hold := func(d time.Duration) {
			lease := mustTry(t, client.Mutex("orders"))
			advanceClock(d)
			mustRelease(t, lease)
		}

		for range 20 {
			hold(100 * ms)
		}
		assert.Equal(t, conn.subscribeCount(), 0)
		assert.Equal(t, conn.requestCount(allScripts), 40)

		for range 20 {
			hold(time.Second)
		}
		assert.Equal(t, conn.subscribeCount(), 1)

		advanceClock(5 * time.Second)
		assert.Equal(t, conn.subscriptions.Load(), 0, "the subscription must end after the last lease")
	})
}

func TestHolderStaysQuietWithoutSubscription(t *testing.T) {
	tests := []struct {
		name         string
		maxClients   string
		subscribeErr error
		wantAttempts int
		wantRenewals int
	}{
		{name: "few connections", maxClients: "20"},
		{name: "hidden limit"},
		{name: "denied channel", maxClients: "10000", subscribeErr: errChannelDenied, wantAttempts: 1},
		{name: "a proxy closes the connection", maxClients: "10000", subscribeErr: io.EOF, wantAttempts: 1, wantRenewals: 1},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				var log logBuffer
				redis := newRestartingRedis()
				redis.maxClients = tt.maxClients
				client, conn := redis.connect(t, lockkeeper.Config{TTL: time.Hour, Logger: log.logger()})
				conn.failSubscribe(tt.subscribeErr)

				lease := mustTry(t, client.Mutex("orders"))
				advanceClock(5 * time.Minute)

				assert.NoError(t, lease.Err())
				assert.Equal(t, conn.subscribeCount(), tt.wantAttempts)
				assert.Equal(t, conn.requestCount(allScripts), 2+tt.wantRenewals, "the acquire, one look at the server, and the renewals")
				assert.Equal(t, log.String(), "")
			})
		})
	}
}

func TestRenewalsHurryOnlyWhileRedisMayBeRestarting(t *testing.T) {
	tests := []struct {
		name          string
		err           error
		wantPerSecond int
	}{
		{name: "closed connection", err: io.EOF, wantPerSecond: 10},
		{name: "loading", err: redisError("LOADING Redis is loading the dataset in memory"), wantPerSecond: 10},
		{name: "writes are refused", err: redisError("NOREPLICAS Not enough good replicas to write."), wantPerSecond: 1},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				conn := newFakeRedis().newConn()
				mustTry(t, newClient(t, conn, lockkeeper.Config{TTL: 3 * time.Minute}).Mutex("orders"))
				conn.injectFault(forScripts(failWith(tt.err), "renew"))
				advanceClock(70 * time.Second)

				before := conn.requestCount("renew")
				advanceClock(10 * time.Second)

				assert.Equal(t, conn.requestCount("renew")-before, 10*tt.wantPerSecond)
			})
		})
	}
}

func TestCallerPausesAfterRestart(t *testing.T) {
	tests := []struct {
		name        string
		uptime      time.Duration
		isNewClient bool
		loadedKeys  string
		timeout     time.Duration
		wantPause   time.Duration
	}{
		{name: "the client is older than the server", uptime: 10 * time.Second, wantPause: restartPause},
		{name: "the server is old", uptime: time.Minute},
		{name: "new client, first second", uptime: time.Second, isNewClient: true, wantPause: restartPause},
		{name: "new client, loaded data", uptime: 10 * time.Second, isNewClient: true, loadedKeys: "7", wantPause: restartPause},
		{name: "new client, as in a test", uptime: 2 * time.Second, isNewClient: true},
		{name: "short deadline", timeout: 100 * ms, wantPause: 50 * ms},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				redis := newRestartingRedis()
				redis.loadedKeys = tt.loadedKeys
				client, _ := redis.connect(t, lockkeeper.Config{})
				advanceClock(time.Minute)
				redis.restartEmpty()
				advanceClock(tt.uptime)
				if tt.isNewClient {
					client, _ = redis.connect(t, lockkeeper.Config{})
				}
				start := time.Now()

				_, err := client.Mutex("orders").Try(withTimeout(t, cmp.Or(tt.timeout, time.Hour)))

				assert.NoError(t, err)
				assertElapsed(t, start, tt.wantPause)
			})
		})
	}
}

// A proxy can hold a request until Redis is back.
func TestRequestThatOutlastedRestartPauses(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		const downtime = 1500 * ms
		redis := newRestartingRedis()
		client, conn := redis.connect(t, lockkeeper.Config{})
		advanceClock(time.Minute)
		redis.restartEmpty()
		backAt := time.Now().Add(downtime)
		conn.injectFault(func(ctx context.Context, c call, run func() (any, error)) (any, error) {
			return addLatency(time.Until(backAt), 0)(ctx, c, run)
		})

		mustTry(t, client.Mutex("orders"))

		assertElapsed(t, backAt, restartPause)
	})
}

func TestShortDeadlineStillLoadsScriptOverSlowLink(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		redis := newRestartingRedis()
		redis.restartEmpty()
		client, conn := redis.connect(t, lockkeeper.Config{})
		conn.injectFault(addLatency(100*ms, 100*ms))
		_, _ = client.Mutex("first").Try(withTimeout(t, 350*ms)) // it has no time for two round trips
		advanceClock(time.Second)

		_, err := client.Mutex("second").Try(withTimeout(t, 350*ms))

		assert.NoError(t, err)
	})
}

func TestWaiterClosesLostLockWithoutEndingPause(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		redis := newRestartingRedis()
		mustTry(t, newClient(t, redis.newConn(), lockkeeper.Config{TTL: time.Hour}).Mutex("orders"))
		waiter, _ := redis.connect(t, lockkeeper.Config{})
		caller, _ := redis.connect(t, lockkeeper.Config{})
		acquireAsync(t.Context(), waiter.Mutex("orders"))
		advanceClock(2 * time.Second)

		redis.restartEmpty()
		advanceClock(0)
		assertKeyExists(t, redis, ordersKey)

		start := time.Now()
		mustTry(t, caller.Mutex("stock"))
		assertElapsed(t, start, restartPause)
	})
}

func TestHolderNoticesRestartOfRealServer(t *testing.T) {
	t.Parallel()
	redis := startRedis(t)
	if !strings.Contains(redis.Do(t, "INFO", "clients").(string), "maxclients:") {
		t.Skip("optional: INFO reports maxclients since Redis 6.2")
	}
	lease := mustTry(t, newClient(t, redis.conn, lockkeeper.Config{TTL: time.Hour}).Mutex("orders"))
	redistest.WaitFor(t, "the holder subscribes", func() bool { return len(redis.Do(t, "PUBSUB", "CHANNELS").([]any)) == 1 })

	redis.Kill()
	redis.Restart()
	receiveOrFail(t, "the end of the lease", lease.Done())

	assert.ErrorIs(t, lease.Err(), lockkeeper.ErrLost)
}
