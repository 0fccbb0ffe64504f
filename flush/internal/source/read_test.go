package source_test

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A meter is a Conn that measures scripts, because they block Redis. It doesn't implement lockkeeper.Commander.
type meter struct {
	lockkeeper.Conn
	t     *testing.T
	rdb   *redis.Client
	mu    sync.Mutex // one script at a time is measured
	reads int        // most commands in one script that read a whole set or list
	bytes int        // the size of the largest reply
}

func (m *meter) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return m.measure(func() (any, error) { return m.Conn.EvalSha(ctx, sha, keys, args) })
}

func (m *meter) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return m.measure(func() (any, error) { return m.Conn.Eval(ctx, src, keys, args) })
}

func (m *meter) measure(run func() (any, error)) (any, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.readsSoFar()
	reply, err := run()
	m.reads = max(m.reads, m.readsSoFar()-before)
	m.bytes = max(m.bytes, flushtest.ReplySize(reply))
	return reply, err
}

func (m *meter) readsSoFar() int { return commandCalls(m.t, m.rdb, "smembers|lrange") }

// commandCalls returns how often a server has run the commands, also in scripts.
func commandCalls(t *testing.T, rdb *redis.Client, commands string) int {
	t.Helper()
	stats, err := rdb.Info(t.Context(), "commandstats").Result()
	require.NoError(t, err)
	sum := 0
	for _, match := range regexp.MustCompile(`cmdstat_(?:`+commands+`):calls=(\d+)`).FindAllStringSubmatch(stats, -1) {
		n, _ := strconv.Atoi(match[1])
		sum += n
	}
	return sum
}

// A commandMeter is a meter that also passes on commands.
type commandMeter struct{ *meter }

func (m commandMeter) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	return m.Conn.(lockkeeper.Commander).Command(ctx, name, key, args...)
}

// It reads none if the Conn can use a plain command instead. Both methods must find the same values.
func TestScriptReadsAtMostOneLargeValue(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const elements, size = 1500, 200 << 10
	mappings := flushtest.AllSources()
	for i := range mappings {
		if mappings[i].Limit > 0 {
			mappings[i].Limit = elements
		}
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), mappings...)
	long, pad := strings.Repeat("x", size), strings.Repeat("-", 100)
	keys := []string{"player:", "greeting:", "document:", "tags:", "queue:", "board:", "events:"}
	env.DoInTransaction(func(p redis.Pipeliner) {
		for _, id := range []string{"1", "2", "3"} {
			p.HSet(t.Context(), "player:"+id, "name", long, "points", id)
			p.Set(t.Context(), "greeting:"+id, long, 0)
			p.Set(t.Context(), "document:"+id, `{"address": "`+long+`"}`, 0)
			for i := range 10 {
				p.Do(t.Context(), "XADD", "events:"+id, fmt.Sprintf("1-%d", i+1), "what", long, "n", i)
			}
			for i := range elements {
				p.SAdd(t.Context(), "tags:"+id, fmt.Sprint(i, pad))
				p.RPush(t.Context(), "queue:"+id, fmt.Sprint(i, pad))
				p.ZAdd(t.Context(), "board:"+id, redis.Z{Score: float64(i) / 10, Member: i})
			}
			for _, key := range keys {
				p.SAdd(t.Context(), env.Keys().Changed, key+id)
			}
		}
	})

	scripts := &meter{Conn: env.Conn, t: t, rdb: env.Redis.(*redis.Client)}
	commands := commandMeter{&meter{Conn: env.Conn, t: t, rdb: env.Redis.(*redis.Client)}}
	scan := func(conn lockkeeper.Conn, changed int) {
		t.Helper()
		for _, table := range []string{"player", "greeting", "document", "tag", "queue", "board", "event"} {
			r, err := env.NewEngine(conn, nil).Scan(t.Context(), table)
			assert.NoError(t, err, table)
			assert.Equal(t, r.Keys, 3, table)
			assert.Equal(t, r.Changed, changed, table)
		}
	}

	scan(scripts, 3)
	scan(commands, 0)
	env.PassUntilFlushed(env.Begin(env.NewEngine(commands, nil)))
	for _, conn := range []lockkeeper.Conn{scripts, commands} {
		found, err := env.NewEngine(conn, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{})
		require.NoError(t, err)
		for _, v := range found {
			assert.Equal(t, v.Same, v.Keys, v.Table)
			assert.LessOrEqual(t, v.Keys+v.Orphans, 3, v.Table)
		}
	}

	const maxReplyBytes = size + 352<<10
	assert.Equal(t, scripts.reads, 1)
	assert.Equal(t, commands.reads, 0)
	assert.LessOrEqual(t, scripts.bytes, maxReplyBytes)
	assert.LessOrEqual(t, commands.bytes, maxReplyBytes)
}

func TestDeniedReadLeavesKeyDirty(t *testing.T) {
	redistest.SkipOnRedis6(t, "ACL selectors")
	t.Parallel()
	env, session := flushtest.NewEnvWithOnePlayer(t)
	env.Do("SADD", env.Keys().Changed, "player:2")
	env.Do("ACL", "SETUSER", "default", "-hmget", "(+hmget ~lockkeeper:*)")

	stats, err := session.Pass(t.Context())

	assert.Error(t, err, stats)
	env.AssertDirtyAndParked(1, 0)
}

// The script joins the values of a hash with a separator, which a value can have too.
func TestHashValuesMayContainScriptSeparator(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Columns[0].Type = flush.Bytes
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	for id, name := range []string{"\xfe", "\x1e\xfe\x1f\xc0", "a\xfe\x1f\xc0\x1e1"} {
		env.SetMarked(fmt.Sprint("player:", id), "name", name, "points", "7")
	}

	env.RunPass()

	env.AssertRows(flushtest.SelectPlayers, "0 xfe 7;1 x1efe1fc0 7;2 x61fe1fc01e31 7")
}

func TestReaderStopsAtByteLimitButReadsOneValue(t *testing.T) {
	t.Parallel()
	rdb := flushtest.StartRedis(t)
	large := strings.Repeat("x", 1<<20)
	require.NoError(t, rdb.MSet(t.Context(), "large", large, "small", "a").Err())
	require.NoError(t, rdb.SAdd(t.Context(), "set", "a").Err())
	conn := flushtest.NoDeadlineConn{Conn: goredisconn.New(rdb)}
	shape, _ := rows.ShapeOf(rows.String)
	reader := &source.Reader{
		Redis:  source.NewRedis(conn, source.Job{OwnKey: "own", OutsideKey: "small"}),
		Mapper: &rows.Mapper{Shape: shape},
	}

	const maxBytes = 1000
	values, err := reader.ReadValues(t.Context(), []string{"large", "small"}, maxBytes)
	require.NoError(t, err)
	require.Equal(t, len(values), 1)
	assert.True(t, values[0].Texts[0] == large, "the large value must be read in full")

	values, err = reader.ReadValues(t.Context(), []string{"missing", "set", "small"}, maxBytes)
	require.NoError(t, err)
	require.Len(t, values, 3)
	assert.False(t, values[0].Exists(), "a missing key has no value")
	assert.Equal(t, values[1].Type, rows.Set)
	assert.Equal(t, values[2].Texts[0], "a")
}
