package packaging_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

const (
	failoverPage = "docs/operations/redis-failover.md"

	// plannedFailover is how that page's block for a Sentinel failover starts.
	plannedFailover = "(\n  set -eu\n  primary() "
)

// SENTINEL FAILOVER doesn't tell the primary, which accepts writes until a Sentinel reconfigures it:
// https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#sentinel-commands.
func TestPlannedFailoverRecipe(t *testing.T) {
	skipUnless(t, "hash redis-cli")
	redistest.SkipOnRedis6(t, "CLIENT PAUSE WRITE")
	buildBinary(t)
	servers := redistest.StartSentinel(t)
	servers.Set("down-after-milliseconds", "3600000", "failover-timeout", "30000") // no unplanned failover on a busy host
	servers.WaitForStable()
	old := servers.Primary()
	replica := servers.Servers[slices.IndexFunc(servers.Servers, func(s *redistest.Server) bool { return s != old })]
	pingPeriod := fmt.Sprint(old.Do(t, "CONFIG", "GET", "repl-ping-replica-period"))
	recipe := findBlock(t, failoverPage, plannedFailover)

	s := newRecipeSite(t, storetest.NewDatabase(t, "SQLite"))
	s.mustRun(fmt.Sprintf("export LOCKKEEPER_REDIS=redis-sentinel://%s/%s", strings.Join(servers.Addrs(), ","), servers.Name))
	sentinelURLs := "redis://" + strings.Join(servers.Addrs(), " redis://")
	s.mustRun(fmt.Sprintf("OLD=%s SENTINELS=%q NAME=%s REPLICAS=2", old.URL(), sentinelURLs, servers.Name))
	s.exec("CREATE TABLE visits (user_id BIGINT, created_at TEXT)")
	s.startJob("visits", sectionMapping(t, "Queues"))
	app := new(visitors)
	t.Cleanup(app.stop)
	app.start(pushFollowingEvents(t, servers))
	app.start(pushUntilDisconnected(t, servers))
	app.awaitWrites(t)

	replica.Pause()
	out, code := s.run(recipe)
	replica.Resume()

	assert.Equal(t, code, 1, "the recipe must refuse while a replica is behind", out)
	require.Equal(t, servers.Primary().Addr(), old.Addr())
	app.awaitWrites(t)

	refusalsBefore := countRefusedResyncs(t, servers)
	s.waitFor("the recipe succeeds", func() bool {
		_, code := s.run(recipe) // on a busy host, a replica can be behind again
		return code == 0
	})
	assert.Contains(t, fmt.Sprint(old.Do(t, "INFO", "replication")), "role:slave", "a client may still have the old address")
	app.awaitWrites(t)
	app.stop()
	s.drain("visits")
	redistest.WaitFor(t, "the old primary has resynchronized", func() bool {
		return strings.Contains(fmt.Sprint(old.Do(t, "INFO", "replication")), "master_link_status:up")
	})

	assert.Equal(t, countRefusedResyncs(t, servers), refusalsBefore, "a take job would report a possible loss")
	assert.Equal(t, fmt.Sprint(old.Do(t, "CONFIG", "GET", "repl-ping-replica-period")), pingPeriod)
	assert.NotEqual(t, servers.Primary().Addr(), old.Addr())
	rows := strings.Fields(s.column("SELECT user_id FROM visits"))
	for _, client := range app.clients {
		lost := slices.DeleteFunc(client.acknowledged, func(id string) bool { return slices.Contains(rows, id) })
		assert.Len(t, lost, 0, "acknowledged visits without a row")
	}
	assert.Equal(t, s.column("SELECT count(DISTINCT user_id) FROM visits"), strconv.Itoa(len(rows)))
}

func countRefusedResyncs(t *testing.T, servers *redistest.Sentinel) (count int64) {
	t.Helper()
	for _, server := range servers.Servers {
		count += flushstate.ParseServer(fmt.Sprint(server.Do(t, "INFO", "stats")), 0).RefusedResyncs
	}
	return count
}

// A pushFunc appends an entry to the list "events". It never retries.
type pushFunc func(entry string) error

// pushFollowingEvents uses go-redis, which leaves a primary when a Sentinel publishes +switch-master.
func pushFollowingEvents(t *testing.T, servers *redistest.Sentinel) pushFunc {
	rdb := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: servers.Name, SentinelAddrs: servers.Addrs(), MaxRetries: -1})
	t.Cleanup(func() { _ = rdb.Close() })
	return func(entry string) error { return rdb.RPush(context.Background(), "events", entry).Err() }
}

// pushUntilDisconnected asks a Sentinel for the primary only after losing its connection, not even after READONLY.
func pushUntilDisconnected(t *testing.T, servers *redistest.Sentinel) pushFunc {
	sentinel := redis.NewSentinelClient(&redis.Options{Addr: servers.Sentinels[1].Addr()})
	conn := redistest.NewConn(servers.Primary().Addr())
	t.Cleanup(func() {
		conn.Close()
		_ = sentinel.Close()
	})

	return func(entry string) error {
		ctx := context.Background()
		_, err := conn.Do(ctx, "RPUSH", "events", entry)
		if _, isReply := errors.AsType[*lockkeeper.ReplyError](err); err == nil || isReply {
			return err
		}
		if addr := sentinel.GetMasterAddrByName(ctx, servers.Name).Val(); len(addr) == 2 {
			conn.Close()
			conn = redistest.NewConn(net.JoinHostPort(addr[0], addr[1]))
		}
		return err
	}
}

// visitors is an application whose clients each queue about 200 visits a second, every one with a new user ID.
type visitors struct {
	clients   []*visitorClient
	lastID    atomic.Int64
	isStopped atomic.Bool
	writers   sync.WaitGroup
}

type visitorClient struct {
	acknowledged []string // read it only after stop
	latest       atomic.Int64
}

func (v *visitors) start(push pushFunc) {
	client := new(visitorClient)
	v.clients = append(v.clients, client)
	v.writers.Go(func() {
		for !v.isStopped.Load() {
			id := v.lastID.Add(1)
			if push(fmt.Sprintf(`{"user": {"id": %d}}`, id)) == nil {
				client.acknowledged = append(client.acknowledged, strconv.FormatInt(id, 10))
				client.latest.Store(id)
			}
			time.Sleep(5 * time.Millisecond)
		}
	})
}

// awaitWrites waits until Redis has acknowledged a new visit of every client.
func (v *visitors) awaitWrites(t *testing.T) {
	t.Helper()
	earlier := v.lastID.Load()
	for _, client := range v.clients {
		redistest.WaitFor(t, "the client writes", func() bool { return client.latest.Load() > earlier })
	}
}

func (v *visitors) stop() {
	v.isStopped.Store(true)
	v.writers.Wait()
}
