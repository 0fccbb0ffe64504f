package take_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// This file tests take mappings whose keys stay in Redis: counters with KeepKeys, and streams.

// Django's cache.incr raises an error if the key is missing: https://docs.djangoproject.com/en/5.1/topics/cache/
func TestKeepKeysLeavesCountersAtZero(t *testing.T) {
	t.Parallel()
	scores := flushtest.WithKeepKeys(flushtest.ViewCounts())
	scores.Keys, scores.Source = "scores", flush.SortedSets
	stats := flush.Mapping{
		Keys: "stats:{day}", Take: true, KeepKeys: true, Table: "post", Write: flush.Update,
		Key: []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{
			{Name: "views", Type: flush.Int64, Merge: flush.Add},
			{Name: "likes", Type: flush.Int64, Merge: flush.Add},
		},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.Do("SET", "views:mon:1", 5, "EX", 1000)
		env.Do("SET", "views:mon:2", "\x80\x04K\x05.")
		env.Do("HSET", "views", "post_1", -2, "post_2", 0, "post_3", 30, "total", 9)
		env.Do("ZADD", "scores", 40, "post_2")
		env.Do("HSET", "stats:mon", "id", 3, "views", 1000, "likes", 0, "title", "c")

		session := env.NewSession()
		for range 2 {
			failPassAt(env, session, afterTx(1))
			env.RunPassWith(session)
			env.AssertRows(flushtest.SelectViews, "103;240;1330")
		}
		env.AssertReply("0", "GET", "views:mon:1")
		assert.Greater(t, env.Redis.TTL(t.Context(), "views:mon:1").Val(), 0)
		env.AssertReply("\x80\x04K\x05.", "GET", "views:mon:2")
		env.AssertParked("views:mon:2", "a Python pickle, but keep_keys can only subtract from a plain number")
		env.AssertReply("map[post_1:0 post_2:0 post_3:0 total:9]", "HGETALL", "views")
		env.AssertReply("0", "ZSCORE", "scores", "post_2")
		env.AssertReply("map[id:3 likes:0 title:c views:0]", "HGETALL", "stats:mon")

		env.Do("INCR", "views:mon:1")
		env.Do("HINCRBY", "views", "post_2", 1)
		env.Do("HINCRBY", "stats:mon", "likes", 1)
		env.RunPassWith(session)
		env.AssertRows("SELECT views, likes FROM post ORDER BY id", "104 0;241 0;1330 1")
	}, flushtest.WithKeepKeys(flushtest.ViewKeys()), flushtest.WithKeepKeys(flushtest.ViewCounts()), scores, stats)
}

// Counters at 0 and empty streams are not pending work for a plan, a drain or the status.
func TestKeptKeysDoNotCountAsBacklog(t *testing.T) {
	t.Parallel()
	keys := flushtest.WithKeepKeys(flushtest.ViewKeys())
	fields := flushtest.WithKeepKeys(flushtest.ViewCounts())
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), keys, fields, logStream("")).CreatePosts()
	env.Do("SET", "views:mon:1", 0)
	env.Do("HSET", "views", "post_1", 0)
	env.Do("XADD", "log", "MAXLEN", 0, "*", "line", "a")

	engine := env.NewEngine(env.Conn, nil)
	env.RequireNoError(engine.AwaitScans(t.Context()))
	assertPlanTakes(env, 0)

	env.Do("SET", "views:mon:2", 1)
	assertPlanTakes(env, 1)
	assert.ErrorIs(t, engine.AwaitScans(t.Context()), flush.ErrScanFailed, "without a worker")

	env.StartWorker("a", env.Sink, nil)
	env.WaitForStatus("each mapping is scanned", func(s flush.Status) bool {
		return len(s.Members) == 1 && len(s.Members[0].Scans) == 3
	})
	env.RequireNoError(engine.AwaitScans(t.Context()))
	env.AssertRows(flushtest.SelectViews, "100;201;300")
	for _, scan := range env.ReadStatus().Members[0].Scans {
		assert.False(t, scan.NothingFits, "a kept key still matches its mapping", scan)
		assert.Equal(t, scan.Ignored, 0, scan)
	}
}

// assertPlanTakes checks how many entries a plan would take.
func assertPlanTakes(env *flushtest.Env, want int) {
	env.T.Helper()
	plan, err := env.NewEngine(env.Conn, nil).Plan(env.T.Context(), env.Sink, flush.PlanOptions{})
	env.RequireNoError(err)

	taken := 0
	for _, table := range plan.Tables {
		taken += table.Take
	}
	assert.Equal(env.T, taken, want, plan.Tables)
}

func logStream(group string) flush.Mapping {
	m := flushtest.LogQueue()
	m.Source, m.Group = flush.Streams, group
	return m
}

func addLines(env *flushtest.Env, lines ...string) {
	env.T.Helper()
	env.DoInTransaction(func(p redis.Pipeliner) {
		for _, line := range lines {
			p.Do(env.T.Context(), "XADD", "log", "*", "line", line, "other", "x")
		}
	})
}

// readAsGroup delivers entries to a consumer group, and returns their IDs.
func readAsGroup(env *flushtest.Env, group string, count int64) (ids []string) {
	env.T.Helper()
	args := &redis.XReadGroupArgs{Group: group, Consumer: "c", Streams: []string{"log", ">"}, Count: count, Block: -1}
	streams, err := env.Redis.XReadGroup(env.T.Context(), args).Result()
	env.RequireNoError(err)
	for _, entry := range streams[0].Messages {
		ids = append(ids, entry.ID)
	}
	return ids
}

// An entry is acknowledged if it was delivered and is no longer pending:
// https://redis.io/docs/latest/commands/xpending/
func TestStreamSkipsEntriesThatFormerGroupAcknowledged(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		addLines(env, "a", "b", "c", "d", "e", "f")
		env.Do("XGROUP", "CREATE", "log", "former", 0)
		env.Do("XGROUP", "CREATE", "log", "audit", 0)
		ids := readAsGroup(env, "former", 5)
		env.Do("XACK", "log", "former", ids[0], ids[2])
		env.Do("XDEL", "log", ids[3])
		assertPlanTakes(env, 3)

		session := env.NewSession()
		for _, point := range []int{beforeTx(1), afterTx(1), beforeTx(2)} {
			failPassAt(env, session, point)
		}
		env.RunPass()
		env.AssertRows(flushtest.SelectLines, "b;e;f")
		assertPlanTakes(env, 0)
		env.AssertReply("5", "XLEN", "log")
		env.AssertReply("[]", "XPENDING", "log", "former", "-", "+", 10)

		ids = readAsGroup(env, "audit", 3)
		env.Do("XACK", "log", "audit", ids[0], ids[2])
		addLines(env, "g")
		env.RunPass()
		env.AssertRows(flushtest.SelectLines, "b;e;f;g")
		env.AssertReply("5", "XLEN", "log") // from b on

		env.Do("XGROUP", "DESTROY", "log", "audit")
		env.RunPass()
		env.AssertRows(flushtest.SelectLines, "b;e;f;g")
		env.AssertReply("0", "XLEN", "log")
	}, logStream("former"))
}

func TestStreamParksWhatItCannotWrite(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), logStream("fromer")) // a misspelled group
	env.Do("XADD", "log", "*", "text", `3:a "b"`)
	env.Do("XGROUP", "CREATE", "log", "former", 0)
	env.RunPass()
	env.AssertParked("log", "none named")
	env.AssertReply("1", "XLEN", "log")

	m := logStream("former")
	env = env.WithMappings(m)
	env.RetryEntries()
	env.RunPass()
	for _, p := range env.ParkedEntries() {
		env.AssertParked(p.Name(), "none of the mapped fields")
	}
	env.AssertDirtyAndParked(0, 1)
	env.AssertReply("0", "XLEN", "log")

	m.Columns[0].Field = "text"
	env = env.WithMappings(m)
	env.RetryEntries()
	env.RunPass()
	env.AssertRows(flushtest.SelectLines, `3:a "b"`)
}

// Applications create their group at each start, at the end of the stream. Such a group has acknowledged nothing.
func TestGroupThatIsCreatedLaterSkipsNothing(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), logStream("former"))
	addLines(env, "a")
	env.RunPass()

	addLines(env, "b")
	env.Do("XGROUP", "CREATE", "log", "former", "$")
	addLines(env, "c")
	env.RunPass()

	env.AssertRows(flushtest.SelectLines, "a;b;c")
	env.AssertReply("0", "XLEN", "log")
}

// XACKDEL with ACKED keeps an entry only for the consumer groups that exist: https://valkey.io/commands/xackdel/
func TestEmptyStreamGetsConsumerGroup(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), logStream(""))
	env.RunPass()
	env.AssertReply("0", "EXISTS", "log")

	env.Do("XGROUP", "CREATE", "log", "mailer", 0, "MKSTREAM")
	env.RunPass()
	env.AssertContains(env.Do("XINFO", "GROUPS", "log"), "lockkeeper")

	addLines(env, "a")
	env.RunPass()
	env.AssertRows(flushtest.SelectLines, "a")
}

// A long history of the former group is skipped and removed, and a long backlog keeps its order.
func TestLongStreamDropsHistoryAndKeepsBacklogInOrder(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), logStream("former"))
	env.Do("EVAL", "for i = 1, 25000 do redis.call('XADD', KEYS[1], '*', 'line', 'old') end return 1", 1, "log")
	env.Do("XGROUP", "CREATE", "log", "former", "$")
	lines := make([]string, 2100)
	for i := range lines {
		lines[i] = strconv.Itoa(i)
	}
	addLines(env, lines...)

	env.RunPass()

	env.AssertRows(flushtest.SelectLines, strings.Join(lines, ";"))
	env.AssertReply("0", "XLEN", "log")
}

// Redis doesn't roll back a failed script, so each of its commands is denied in turn.
func TestMissingPermissionLosesAndDuplicatesNoKeptEntry(t *testing.T) {
	t.Parallel()
	mappings := []flush.Mapping{logStream("former"), flushtest.WithKeepKeys(flushtest.ViewCounts())}
	for _, command := range flush.FurtherCommands(mappings) {
		t.Run(command, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), mappings...).CreatePosts()
			addLines(env, "a", "b")
			env.Do("XGROUP", "CREATE", "log", "former", 0)
			readAsGroup(env, "former", 1)
			env.Do("HSET", "views", "post_1", 1, "post_2", 2)

			env.Do("ACL", "SETUSER", "default", "-"+command)
			_, _ = env.NewSession().Pass(t.Context()) // it may pause a mapping, or fail
			env.Do("ACL", "SETUSER", "default", "+@all")
			env.Resume("log")
			env.Resume("post")
			env.RunPass()

			env.AssertRows(flushtest.SelectLines, "a;b")
			env.AssertRows(flushtest.SelectViews, "101;202;300")
		})
	}
}

func TestKeptKeysAreConsumedOnCluster(t *testing.T) {
	t.Parallel()
	counters := flushtest.WithKeepKeys(flushtest.ViewKeys())
	counters.Changed = "viewed"
	env := flushtest.NewEnv(t, flushtest.StartCluster(t).Client, logStream(""), counters).CreatePosts()
	env.Config.Interval = 10 * time.Millisecond
	env.StartWorker("a", env.Sink, nil)

	for turn := 1; turn <= 3; turn++ {
		addLines(env, strconv.Itoa(turn))
		for id := 1; id <= 3; id++ {
			env.Do("INCR", fmt.Sprint("views:mon:", id))
			env.Do("SADD", "viewed", fmt.Sprint("mon:", id))
		}
		env.WaitForRows(flushtest.SelectViews, fmt.Sprintf("%d;%d;%d", 100+turn, 200+turn, 300+turn))
	}

	env.WaitForRows(flushtest.SelectLines, "1;2;3")
	env.WaitFor("the set is empty", func() bool { return env.Redis.Exists(t.Context(), "viewed").Val() == 0 })
}
