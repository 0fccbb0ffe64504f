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
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestCompare: the true difference is within the bounds, however long the requests take.
func TestCompare(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, ahead := range []time.Duration{0, 3 * time.Second, -time.Hour} {
			for _, slow := range []struct{ before, after time.Duration }{{0, 0}, {time.Millisecond, 0}, {0, time.Millisecond}} {
				c, took := measureClock(t.Context(), 20, func(context.Context) (time.Time, error) {
					time.Sleep(slow.before)
					defer time.Sleep(slow.after)
					return time.Now().Add(ahead).Truncate(time.Microsecond), nil
				})
				off := (c.Ahead - ahead).Abs()
				assert.True(t, c.Known, ahead)
				assert.LessOrEqual(t, off, c.Error+time.Microsecond, ahead)
				assert.Equal(t, c.Stepped, 0, ahead)
				assert.NotEqual(t, len(took), 0, ahead)
			}
		}
		for _, step := range []time.Duration{time.Hour, -time.Hour} {
			asked := 0
			c, _ := measureClock(t.Context(), 20, func(context.Context) (time.Time, error) {
				if asked++; asked < 3 {
					return time.Now(), nil
				}
				return time.Now().Add(step), nil
			})
			assert.GreaterOrEqual(t, c.Stepped, time.Hour-time.Minute, step)
			assert.LessOrEqual(t, c.Stepped, time.Hour, step)
		}
		if c, took := measureClock(t.Context(), 20, func(context.Context) (time.Time, error) { return time.Time{}, errors.New("no") }); c.Known || took != nil {
			t.Errorf("without an answer: %+v", c)
		}
	})
}

func TestSure(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ ahead, most, want time.Duration }{{5, 2, 3}, {-5, 2, -3}, {1, 2, 0}, {-1, 2, 0}, {2, 2, 0}} {
		assert.Equal(t, (Clock{Ahead: tt.ahead, Error: tt.most}).minOffset(), tt.want, tt)
	}
}

func TestIsPublic(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"8.8.8.8": true, "2001:4860:4860::8888": true, "10.1.2.3": false, "192.168.1.1": false, "100.64.0.1": false, "100.128.0.1": true,
		"127.0.0.1": false, "::1": false, "fd00::1": false, "fe80::1": false,
	} {
		assert.Equal(t, isPublic(net.ParseIP(text)), want, text)
	}
}

func TestLook(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t, redistest.Args("--repl-diskless-sync-delay", "0", "--requirepass", "pw", "--slowlog-log-slower-than", "0"))
	replica := redistest.Start(t, redistest.Args("--replicaof", "127.0.0.1", fmt.Sprint(primary.Port()), "--masterauth", "pw", "--requirepass", "pw"))
	redistest.WaitFor(t, "the replica follows", func() bool {
		return strings.Contains(primary.Do(t, "INFO", "replication").(string), "state=online")
	})
	primary.Do(t, "EVAL", "for i = 1, 3000 do redis.call('SET', 'lockkeeper:' .. i, 'lk1:a.b:1:2:me', 'PX', 60000) end", "0")
	rdb := redis.NewClient(&redis.Options{Addr: primary.Addr(), Password: "pw", MaxRetries: -1, DialerRetries: 1})
	defer rdb.Close()
	f, err := Inspect(t.Context(), Target{Redis: rdb, Conn: goredisconn.New(rdb), Prefix: "lockkeeper:", TTL: time.Second, Required: rights.Locks("lockkeeper:")})
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) { // once more, on a clock by which the replica can't be too slow
		_ = (&Target{Server: &redis.Options{Password: "pw"}}).replicas(t.Context(), f)
	})
	require.Len(t, f.Replicas, 1)
	assert.Equal(t, f.Replicas[0].Address, replica.Addr())
	assert.Equal(t, f.Replicas[0].State, "online")
	assert.True(t, f.Replicas[0].Clock.Known)
	assert.True(t, f.Clock.Known)
	assert.Equal(t, f.Clock.minOffset(), 0)
	require.NotEqual(t, f.Latency.N, 0)
	assert.GreaterOrEqual(t, f.Latency.Max, f.Latency.Median)
	require.NotEqual(t, f.Latency.Ping, 0)
	assert.NotEqual(t, f.Slowest.Took, 0)
	if f.Network != (Network{Local: true}) || f.User != "default" || len(f.Config) != len(settings) {
		t.Errorf("network %+v, user %s, settings %q", f.Network, f.User, f.Config)
	}
	if k := f.Keys; !k.Known || k.Total != 3000 || k.Seen == 3000 && k.Locks != 3000 {
		t.Errorf("keys: %+v", k)
	}
}

func TestDataKeys(t *testing.T) {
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

// A keyedConn refuses scripts without keys, and sends the others to one of two servers. It ignores deadlines.
type keyedConn struct {
	lockkeeper.Conn
	other lockkeeper.Conn
}

func (c keyedConn) Eval(_ context.Context, src string, keys, args []string) (any, error) {
	switch {
	case len(keys) == 0:
		return nil, lockkeeper.NewReplyError("ERR Lua scripts without any input keys are not supported.")
	case script.Slot(keys[0])%2 == 1:
		return c.other.Eval(context.Background(), src, keys, args)
	}
	return c.Conn.Eval(context.Background(), src, keys, args)
}

func TestLookThroughAProxy(t *testing.T) {
	t.Parallel()
	rdb := redis.NewClient(&redis.Options{Addr: redistest.Start(t).Addr(), ReadTimeout: time.Minute})
	defer rdb.Close()
	other := redistest.NewConn(redistest.Start(t).Addr())
	defer other.Close()
	f, err := Inspect(t.Context(), Target{
		Redis: rdb, Conn: keyedConn{goredisconn.New(rdb), other}, Topology: cli.OneServer, Prefix: "lockkeeper:", Required: rights.Locks("lockkeeper:"),
	})
	require.NoError(t, err)
	r := f.Permissions
	assert.True(t, r.Known)
	require.NoError(t, r.Err)
	require.LessOrEqual(t, len(r.Missing)+len(r.Unsupported), 0)
	assert.True(t, f.Clock.Known)
	assert.True(t, f.IsSharded)
}
