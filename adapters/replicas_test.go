package adapters_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	redigo "github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/redigoconn"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A burstLoad acquires new locks in bursts on several clients, and keeps them.
type burstLoad struct {
	stop    func()
	clients []*burstClient
	owners  sync.Map // of each granted lock, by Redis key
}

// A burstClient counts the batches that the replicas have confirmed.
type burstClient struct {
	lockkeeper.Conn
	batches atomic.Int64
}

func (*burstClient) OneServer() bool { return true }

func (c *burstClient) EvalWait(
	ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration,
) (any, int, error) {
	reply, have, err := c.Conn.(lockkeeper.ReplicaWaiter).EvalWait(ctx, src, keys, args, replicas, timeout)
	if isRenewal := len(args) == 2*len(keys); isRenewal && len(keys) > 1 && err == nil && have >= replicas {
		c.batches.Add(1)
	}
	return reply, have, err
}

func startBurstLoad(t *testing.T, cfg lockkeeper.Config, conns ...lockkeeper.Conn) *burstLoad {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	load := &burstLoad{stop: func() {
		cancel()
		running.Wait()
	}}

	cfg.TTL = time.Hour
	for i, conn := range conns {
		client := &burstClient{Conn: conn}
		load.clients = append(load.clients, client)
		locks, err := lockkeeper.New(client, cfg)
		require.NoError(t, err)
		t.Cleanup(func() { _ = locks.Close(context.Background()) })
		running.Go(func() {
			for round := 0; ctx.Err() == nil; round++ {
				load.burst(ctx, locks, fmt.Sprintf("client %d, round %d, lock ", i, round))
				time.Sleep(50 * time.Millisecond) // limits the number of locks
			}
		})
	}
	t.Cleanup(load.stop)
	return load
}

func (l *burstLoad) burst(ctx context.Context, locks *lockkeeper.Client, prefix string) {
	var calls sync.WaitGroup
	for i := range 32 {
		calls.Go(func() {
			name := fmt.Sprint(prefix, i)
			if lease, err := locks.Mutex(name).Try(ctx); err == nil {
				l.owners.Store(locks.Prefix()+name, lease.Owner())
			}
		})
	}
	calls.Wait()
}

// awaitBatches waits until every client has had several more batches confirmed.
func (l *burstLoad) awaitBatches(t *testing.T) {
	t.Helper()
	for i, c := range l.clients {
		want := c.batches.Load() + 5
		what := fmt.Sprintf("client %d has batches confirmed", i)
		redistest.WaitFor(t, what, func() bool { return c.batches.Load() >= want })
	}
}

// assertAllGrantsOn stops the load, and checks that a server has every lock that a caller received.
func (l *burstLoad) assertAllGrantsOn(t *testing.T, server *redistest.Server) {
	t.Helper()
	l.stop()
	var keys, owners []string
	for key, owner := range l.owners.Range {
		keys = append(keys, key.(string))
		owners = append(owners, owner.(string))
	}

	for i, value := range server.Do(t, append([]string{"MGET"}, keys...)...).([]any) {
		require.Contains(t, fmt.Sprint(value), owners[i], keys[i])
	}
}

// redigoTo returns a redigo Conn that looks up its server on every dial.
func redigoTo(t *testing.T, lookUp func(context.Context) (string, error)) lockkeeper.Conn {
	pool := &redigo.Pool{MaxIdle: 16, MaxActive: 16, Wait: true, MaxConnLifetime: 2 * time.Second}
	pool.DialContext = func(ctx context.Context) (redigo.Conn, error) {
		addr, err := lookUp(ctx)
		if err != nil {
			return nil, err
		}
		return redigo.DialContext(ctx, "tcp", addr)
	}
	t.Cleanup(func() { _ = pool.Close() })
	return redigoconn.New(pool)
}

func TestBatchedGrantsSurviveAPlannedFailover(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
	s.Set("down-after-milliseconds", "3600000", "failover-timeout", "30000") // no unplanned failover on a busy host
	s.WaitForStable()
	old := s.Primary()
	addrs := s.Addrs()

	load := startBurstLoad(t, lockkeeper.Config{Sentinel: &lockkeeper.Sentinel{Name: s.Name, Addrs: addrs}},
		adapters[0].sentinel(t, s.Name, addrs),
		adapters[1].sentinel(t, s.Name, addrs),
		redigoTo(t, func(ctx context.Context) (string, error) { return redigoconn.PrimaryAddr(ctx, s.Name, addrs) }))
	load.awaitBatches(t)
	old.Do(t, "SCRIPT", "FLUSH")
	load.awaitBatches(t)

	redistest.WaitFor(t, "the failover begins", func() bool {
		return s.Sentinels[0].Try("SENTINEL", "FAILOVER", s.Name) == "OK"
	})
	redistest.WaitFor(t, "a replica is promoted", func() bool { return s.Primary() != old })
	load.awaitBatches(t)

	load.assertAllGrantsOn(t, s.Primary())
}

// The old primary keeps granting locks after its replica is promoted, and then crashes.
func TestBatchedGrantsSurviveAnUnplannedFailover(t *testing.T) {
	t.Parallel()
	redistest.SkipFailoverIfShort(t)
	old, promoted := redistest.StartReplicated(t)
	endpoint := redistest.NewProxy(t, old.Addr())
	load := startBurstLoad(t, lockkeeper.Config{Replicas: 1},
		adapters[0].single(t, endpoint.Addr()),
		adapters[1].single(t, endpoint.Addr()),
		redigoTo(t, func(context.Context) (string, error) { return endpoint.Addr(), nil }))
	load.awaitBatches(t)
	old.Do(t, "SCRIPT", "FLUSH")
	load.awaitBatches(t)

	promoted.Do(t, "REPLICAOF", "NO", "ONE")
	old.ResetStats(t)
	redistest.WaitFor(t, "unconfirmed grants are released", func() bool { return old.Commands(t)["del"] > 0 })
	old.Kill()
	endpoint.Redirect(promoted.Addr())
	old.Restart()
	promoted.Replace(old)
	load.awaitBatches(t)

	load.assertAllGrantsOn(t, promoted)
}
