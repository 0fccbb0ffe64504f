package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const clockSamples = 20

func TestMeasureClockBoundsOffsetDespiteLatency(t *testing.T) {
	t.Parallel()
	delays := []struct{ request, reply time.Duration }{{}, {request: time.Millisecond}, {reply: time.Millisecond}}
	synctest.Test(t, func(t *testing.T) {
		for _, ahead := range []time.Duration{0, 3 * time.Second, -time.Hour} {
			for _, delay := range delays {
				clock, roundTrips := measureClock(t.Context(), clockSamples, func(context.Context) (time.Time, error) {
					time.Sleep(delay.request)
					defer time.Sleep(delay.reply)
					return time.Now().Add(ahead).Truncate(time.Microsecond), nil
				})

				note := fmt.Sprintf("%s ahead, delays %+v", ahead, delay)
				assert.True(t, clock.Known, note)
				assert.LessOrEqual(t, (clock.Ahead - ahead).Abs(), clock.Error+time.Microsecond, note)
				assert.Equal(t, clock.Stepped, 0, note)
				assert.NotEqual(t, len(roundTrips), 0, note)
			}
		}
	})
}

func TestMeasureClockDetectsJump(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, jump := range []time.Duration{time.Hour, -time.Hour} {
			calls := 0
			clock, _ := measureClock(t.Context(), clockSamples, func(context.Context) (time.Time, error) {
				if calls++; calls < 3 {
					return time.Now(), nil
				}
				return time.Now().Add(jump), nil
			})

			assert.GreaterOrEqual(t, clock.Stepped, time.Hour-time.Minute, jump)
			assert.LessOrEqual(t, clock.Stepped, time.Hour, jump)
		}
	})
}

func TestMeasureClockIsUnknownWithoutReply(t *testing.T) {
	t.Parallel()
	fail := func(context.Context) (time.Time, error) { return time.Time{}, errors.New("no") }

	clock, roundTrips := measureClock(t.Context(), clockSamples, fail)

	assert.False(t, clock.Known, clock)
	assert.True(t, roundTrips == nil, "unexpected samples", roundTrips)
}

func TestMinOffsetDiscountsMeasurementError(t *testing.T) {
	t.Parallel()
	for ahead, want := range map[time.Duration]time.Duration{5: 3, -5: 3, 1: 0, -1: 0, 2: 0} {
		assert.Equal(t, Clock{Ahead: ahead, Error: 2}.minOffset(), want, ahead)
	}
}

func TestIsPublicExcludesPrivateRanges(t *testing.T) {
	t.Parallel()
	for _, ip := range []string{"8.8.8.8", "2001:4860:4860::8888", "100.128.0.1"} {
		assert.True(t, isPublic(net.ParseIP(ip)), ip)
	}
	for _, ip := range []string{"10.1.2.3", "192.168.1.1", "100.64.0.1", "127.0.0.1", "::1", "fd00::1", "fe80::1"} {
		assert.False(t, isPublic(net.ParseIP(ip)), ip)
	}
}

func TestInspectCollectsFacts(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t,
		redistest.Args("--repl-diskless-sync-delay", "0", "--requirepass", "pw", "--slowlog-log-slower-than", "0"))
	replica := redistest.Start(t,
		redistest.Args("--replicaof", "127.0.0.1", fmt.Sprint(primary.Port()), "--masterauth", "pw", "--requirepass", "pw"))
	redistest.WaitFor(t, "the replica is online", func() bool {
		return strings.Contains(primary.Do(t, "INFO", "replication").(string), "state=online")
	})

	const locks = 3000
	const createLocks = "for i = 1, ARGV[1] do redis.call('SET', 'lockkeeper:' .. i, 'lk1:a.b:1:2:me', 'PX', 60000) end"
	primary.Do(t, "EVAL", createLocks, "0", fmt.Sprint(locks))
	rdb := redis.NewClient(&redis.Options{Addr: primary.Addr(), Password: "pw", MaxRetries: -1, DialerRetries: 1})
	defer rdb.Close()

	f, err := Inspect(t.Context(), Target{
		Redis: rdb, Conn: goredisconn.New(rdb), TTL: time.Second,
		Prefix: "lockkeeper:", Required: acl.Locks("lockkeeper:"),
	})
	require.NoError(t, err)

	// Measure the replica again on a fake clock, so that a busy host can't cause a timeout.
	synctest.Test(t, func(t *testing.T) {
		(&Target{Server: &redis.Options{Password: "pw"}}).replicas(t.Context(), f)
	})

	require.Len(t, f.Replicas, 1)
	assert.Equal(t, f.Replicas[0].Address, replica.Addr())
	assert.Equal(t, f.Replicas[0].State, "online")
	assert.True(t, f.Replicas[0].Clock.Known, "the replica's clock must be measured")

	assert.True(t, f.Clock.Known, "the primary's clock must be measured")
	assert.Equal(t, f.Clock.minOffset(), 0)
	require.NotEqual(t, f.Latency.N, 0)
	assert.GreaterOrEqual(t, f.Latency.Max, f.Latency.Median)
	require.NotEqual(t, f.Latency.Ping, 0)
	assert.NotEqual(t, f.Slowest.Took, 0)

	assert.Equal(t, f.Network, Network{Local: true})
	assert.Equal(t, f.User, "default")
	assert.Equal(t, len(f.Config), len(settings), f.Config)

	assert.True(t, f.Keys.Known, "the keys must be scanned")
	assert.Equal(t, f.Keys.Total, locks)
	if f.Keys.Seen == locks { // the scan can run out of time
		assert.Equal(t, f.Keys.Locks, locks)
	}
}

func TestDataKeysReturnsACLPatterns(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		"player:{id}":                "player:*",
		"player*:{{players}}:{id*}:": `player\*:{players}:*:`,
		"{{{id}}}:{day}":             "{*}:*",
	} {
		got := dataKeys([]flush.Mapping{{Keys: keys}})
		assert.Equal(t, got[0], want, keys)
	}
}

// A shardingProxy rejects scripts without keys, and routes the rest to one of two servers. It ignores deadlines.
type shardingProxy struct {
	lockkeeper.Conn
	other lockkeeper.Conn
}

func (p shardingProxy) Eval(_ context.Context, src string, keys, args []string) (any, error) {
	switch {
	case len(keys) == 0:
		return nil, lockkeeper.NewReplyError("ERR Lua scripts without any input keys are not supported.")
	case script.Slot(keys[0])%2 == 1:
		return p.other.Eval(context.Background(), src, keys, args)
	}
	return p.Conn.Eval(context.Background(), src, keys, args)
}

func TestInspectDetectsShardingProxy(t *testing.T) {
	t.Parallel()
	rdb := redis.NewClient(&redis.Options{Addr: redistest.Start(t).Addr(), ReadTimeout: time.Minute})
	defer rdb.Close()
	other := redistest.NewConn(redistest.Start(t).Addr())
	defer other.Close()

	f, err := Inspect(t.Context(), Target{
		Redis: rdb, Conn: shardingProxy{Conn: goredisconn.New(rdb), other: other}, Topology: cli.OneServer,
		Prefix: "lockkeeper:", Required: acl.Locks("lockkeeper:"),
	})
	require.NoError(t, err)

	assert.True(t, f.Permissions.Known, "the permissions must be checked")
	assert.NoError(t, f.Permissions.Err)
	assert.Len(t, f.Permissions.Missing, 0)
	assert.Len(t, f.Permissions.Unsupported, 0)
	assert.True(t, f.Clock.Known, "the clock must be measured")
	assert.True(t, f.IsSharded, "the shards must be detected")
}
