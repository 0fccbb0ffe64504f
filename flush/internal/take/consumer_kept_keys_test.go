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

// This file tests take of keys that stay in Redis: counters with KeepKeys, and streams.

// Django's cache.incr raises an error if the key is missing: https://docs.djangoproject.com/en/5.1/topics/cache/
func TestKeepKeysLeavesCountersAtZero(t *testing.T) {
	t.Parallel()
	scores := flushtest.WithKeepKeys(flushtest.ViewCounts())
	scores.Keys, scores.Source = "scores", flush.SortedSets
	stats := flush.Mapping{
		Keys: "stats:{day}", Take: true, KeepKeys: true, Table: "post", Write: flush.Update, Key: []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}, {Name: "likes", Type: flush.Int64, Merge: flush.Add}},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.CreatePosts().Do("SET", "views:mon:1", 5, "EX", 1000)
		w.Do("SET", "views:mon:2", "\x80\x04K\x05.")
		w.Do("HSET", "views", "post_1", -2, "post_2", 0, "post_3", 30, "total", 9)
		w.Do("ZADD", "scores", 40, "post_2")
		w.Do("HSET", "stats:mon", "id", 3, "views", 1000, "likes", 0, "title", "c")
		s := w.NewSession()
		for range 2 {
			failAtGuard(w, s, 2)
			w.RunPassWith(s)
			w.AssertRows(flushtest.SelectViews, "103;240;1330")
		}
		w.AssertReply("0", "GET", "views:mon:1")
		assert.Greater(t, w.Redis.TTL(t.Context(), "views:mon:1").Val(), 0)
		w.AssertReply("\x80\x04K\x05.", "GET", "views:mon:2")
		w.AssertParked("views:mon:2", "a Python pickle, but keep_keys can only subtract from a plain number")
		w.AssertReply("map[post_1:0 post_2:0 post_3:0 total:9]", "HGETALL", "views")
		w.AssertReply("0", "ZSCORE", "scores", "post_2")
		w.AssertReply("map[id:3 likes:0 title:c views:0]", "HGETALL", "stats:mon")

		w.Do("INCR", "views:mon:1")
		w.Do("HINCRBY", "views", "post_2", 1)
		w.Do("HINCRBY", "stats:mon", "likes", 1)
		w.RunPassWith(s)
		w.AssertRows("SELECT views, likes FROM post ORDER BY id", "104 0;241 0;1330 1")
	}, flushtest.WithKeepKeys(flushtest.ViewKeys()), flushtest.WithKeepKeys(flushtest.ViewCounts()), scores, stats)
}

// Counters at 0 and an empty stream are no work that is left: not for a plan, a drain, or the status.
func TestStayingKeysAreNoBacklog(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.WithKeepKeys(flushtest.ViewKeys()), flushtest.WithKeepKeys(flushtest.ViewCounts()), logStream("")).CreatePosts()
	w.Do("SET", "views:mon:1", 0)
	w.Do("HSET", "views", "post_1", 0)
	w.Do("XADD", "log", "MAXLEN", 0, "*", "line", "a")
	e := w.NewEngine(w.Conn, nil)
	w.RequireNoError(e.AwaitScans(t.Context()))
	wantTaken(w, 0)

	w.Do("SET", "views:mon:2", 1)
	wantTaken(w, 1)
	assert.ErrorIs(t, e.AwaitScans(t.Context()), flush.ErrScanFailed, "without a worker")
	w.StartWorkerWithShortLockTimeout()
	w.WaitForStatus("each mapping is scanned", func(s flush.Status) bool { return len(s.Members) == 1 && len(s.Members[0].Scans) == 3 })
	w.RequireNoError(e.AwaitScans(t.Context()))
	w.AssertRows(flushtest.SelectViews, "100;201;300")
	for _, scan := range w.ReadStatus().Members[0].Scans {
		assert.False(t, scan.NothingFits)
		assert.LessOrEqual(t, scan.Ignored, 0)
	}
}

// wantTaken checks how many entries a plan would take.
func wantTaken(w *flushtest.Env, want int) {
	w.T.Helper()
	plan, err := w.NewEngine(w.Conn, nil).Plan(w.T.Context(), w.Sink, flush.PlanOptions{})
	w.RequireNoError(err)
	for _, table := range plan.Tables {
		want -= table.Take
	}
	if want != 0 {
		w.T.Errorf("the plan is off by %d entries: %+v", -want, plan.Tables)
	}
}

func logStream(group string) flush.Mapping {
	m := flushtest.LogQueue()
	m.Source, m.Group = flush.Streams, group
	return m
}

func addLines(w *flushtest.Env, lines ...string) {
	w.T.Helper()
	w.DoInTransaction(func(p redis.Pipeliner) {
		for _, line := range lines {
			p.Do(w.T.Context(), "XADD", "log", "*", "line", line, "other", "x")
		}
	})
}

// readAs delivers entries to a consumer group, and returns their IDs.
func readAs(w *flushtest.Env, group string, count int64) (ids []string) {
	w.T.Helper()
	streams, err := w.Redis.XReadGroup(w.T.Context(), &redis.XReadGroupArgs{Group: group, Consumer: "c", Streams: []string{"log", ">"}, Count: count, Block: -1}).Result()
	w.RequireNoError(err)
	for _, entry := range streams[0].Messages {
		ids = append(ids, entry.ID)
	}
	return ids
}

// A group has acknowledged what is delivered to it and no longer pending: https://redis.io/docs/latest/commands/xpending/
func TestStreamAfterItsFormerConsumer(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		addLines(w, "a", "b", "c", "d", "e", "f")
		w.Do("XGROUP", "CREATE", "log", "former", 0)
		w.Do("XGROUP", "CREATE", "log", "audit", 0)
		ids := readAs(w, "former", 5)
		w.Do("XACK", "log", "former", ids[0], ids[2])
		w.Do("XDEL", "log", ids[3])
		wantTaken(w, 3)
		s := w.NewSession()
		for call := range 3 {
			failAtGuard(w, s, 1+call)
		}
		w.RunPass()
		w.AssertRows(flushtest.SelectLines, "b;e;f")
		wantTaken(w, 0)
		w.AssertReply("5", "XLEN", "log")
		w.AssertReply("[]", "XPENDING", "log", "former", "-", "+", 10)

		ids = readAs(w, "audit", 3)
		w.Do("XACK", "log", "audit", ids[0], ids[2])
		addLines(w, "g")
		w.RunPass()
		w.AssertRows(flushtest.SelectLines, "b;e;f;g")
		w.AssertReply("5", "XLEN", "log") // from b on

		w.Do("XGROUP", "DESTROY", "log", "audit")
		w.RunPass()
		w.AssertRows(flushtest.SelectLines, "b;e;f;g")
		w.AssertReply("0", "XLEN", "log")
	}, logStream("former"))
}

func TestStreamParksWhatItCannotWrite(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), logStream("fromer"))
	w.Do("XADD", "log", "*", "text", `3:a "b"`)
	w.Do("XGROUP", "CREATE", "log", "former", 0)
	w.RunPass()
	w.AssertParked("log", "none named")
	w.AssertReply("1", "XLEN", "log")

	m := logStream("former")
	w = w.WithMappings(m)
	w.RetryEntries()
	w.RunPass()
	for _, p := range w.ParkedEntries() {
		w.AssertParked(p.Name(), "none of the mapped fields")
	}
	w.AssertDirtyAndParked(0, 1)
	w.AssertReply("0", "XLEN", "log")

	m.Columns[0].Field = "text"
	w = w.WithMappings(m)
	w.RetryEntries()
	w.RunPass()
	w.AssertRows(flushtest.SelectLines, `3:a "b"`)
}

// Applications create their group at each start, at the end of the stream. Such a group has acknowledged nothing.
func TestGroupThatIsCreatedLaterSkipsNothing(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), logStream("former"))
	addLines(w, "a")
	w.RunPass()
	addLines(w, "b")
	w.Do("XGROUP", "CREATE", "log", "former", "$")
	addLines(w, "c")
	w.RunPass()
	w.AssertRows(flushtest.SelectLines, "a;b;c")
	w.AssertReply("0", "XLEN", "log")
}

// XACKDEL with ACKED keeps an entry only for the consumer groups that exist: https://valkey.io/commands/xackdel/
func TestEmptyStreamGetsConsumerGroup(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), logStream(""))
	w.RunPass()
	w.AssertReply("0", "EXISTS", "log")

	w.Do("XGROUP", "CREATE", "log", "mailer", 0, "MKSTREAM")
	w.RunPass()
	w.AssertContains(w.Do("XINFO", "GROUPS", "log"), "lockkeeper")

	addLines(w, "a")
	w.RunPass()
	w.AssertRows(flushtest.SelectLines, "a")
}

// A long history of the former group is skipped and removed, and a long backlog keeps its order.
func TestLongStream(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), logStream("former"))
	w.Do("EVAL", "for i = 1, 25000 do redis.call('XADD', KEYS[1], '*', 'line', 'old') end return 1", 1, "log")
	w.Do("XGROUP", "CREATE", "log", "former", "$")
	lines := make([]string, 2100)
	for i := range lines {
		lines[i] = strconv.Itoa(i)
	}
	addLines(w, lines...)
	w.RunPass()
	w.AssertRows(flushtest.SelectLines, strings.Join(lines, ";"))
	w.AssertReply("0", "XLEN", "log")
}

// Redis does not undo a script that fails. So a missing right must not leave an entry in neither place, or in both.
func TestStayingKeysWithoutARight(t *testing.T) {
	t.Parallel()
	mappings := []flush.Mapping{logStream("former"), flushtest.WithKeepKeys(flushtest.ViewCounts())}
	for _, command := range flush.FurtherCommands(mappings) {
		w := flushtest.NewEnv(t, flushtest.StartRedis(t), mappings...).CreatePosts()
		addLines(w, "a", "b")
		w.Do("XGROUP", "CREATE", "log", "former", 0)
		readAs(w, "former", 1)
		w.Do("HSET", "views", "post_1", 1, "post_2", 2)
		w.Do("ACL", "SETUSER", "default", "-"+command)
		_, _ = w.NewSession().Pass(t.Context()) // it may pause a mapping, or fail
		w.Do("ACL", "SETUSER", "default", "+@all")
		w.Resume("log")
		w.Resume("post")
		w.RunPass()
		w.AssertRows(flushtest.SelectLines, "a;b")
		w.AssertRows(flushtest.SelectViews, "101;202;300")
	}
}

func TestStayingKeysOnCluster(t *testing.T) {
	t.Parallel()
	counters := flushtest.WithKeepKeys(flushtest.ViewKeys())
	counters.Changed = "viewed"
	w := flushtest.NewEnv(t, flushtest.StartCluster(t).Client, logStream(""), counters).CreatePosts()
	w.Config.Interval = 10 * time.Millisecond
	w.StartWorkerWithShortLockTimeout()
	for turn := 1; turn <= 3; turn++ {
		addLines(w, strconv.Itoa(turn))
		for id := 1; id <= 3; id++ {
			w.Do("INCR", fmt.Sprint("views:mon:", id))
			w.Do("SADD", "viewed", fmt.Sprint("mon:", id))
		}
		w.WaitForRows(flushtest.SelectViews, fmt.Sprintf("%d;%d;%d", 100+turn, 200+turn, 300+turn))
	}
	w.WaitForRows(flushtest.SelectLines, "1;2;3")
	w.WaitFor("the set is empty", func() bool { return w.Redis.Exists(t.Context(), "viewed").Val() == 0 })
}
