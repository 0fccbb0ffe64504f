package take_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The sink calls its guard before each transaction and after each commit. These number the calls for failPassAt.
func beforeTx(n int) int { return 2*n - 1 }
func afterTx(n int) int  { return 2 * n }

// failPassAt runs a pass that loses its database connection at the given call of the sink's guard.
func failPassAt(env *flushtest.Env, session *flush.Session, call int) (hasFailed bool) {
	env.T.Helper()
	lost := errors.New("the connection is lost")
	env.Sink.Guard(func() error {
		call--
		if call <= 0 { // not only once: on a busy machine, the worker's periodic check may come first
			return lost
		}
		return nil
	})
	defer env.Sink.Guard(nil)

	_, err := session.Pass(env.T.Context())
	if !errors.Is(err, lost) {
		env.RequireNoError(err)
	}
	return err != nil
}

// A pass fails before and after each transaction in turn, including those that split a batch with a rejected row.
// Each failure is tested twice: the same term continues, or a new one begins.
func TestTakeSurvivesEachTransaction(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.Config.Batch = 4
		session := env.NewSession()

		rounds := 0
		for hasFailed := true; hasFailed; rounds++ {
			env.Do("HSET", "views", "post_1", 1, "post_2", 999999, "post_3", 1)
			env.Do("RPUSH", "log", "a", "b", "c", "d", "e")
			hasFailed = failPassAt(env, session, 1+rounds/2)
			if rounds%2 == 1 {
				session = env.NewSession()
			}
			env.RunPassWith(session)
		}

		env.AssertRows(flushtest.SelectViews, fmt.Sprintf("%d;200;%d", 100+rounds, 300+rounds))
		env.AssertRows(flushtest.SelectLines, strings.TrimSuffix(strings.Repeat("a;b;c;d;e;", rounds), ";"))
		env.AssertDirtyAndParked(0, 1)
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "1")
		sum := env.ParkedEntries()[fmt.Sprint("post_2=", rounds*999999)]
		env.AssertParked(sum.Name(), "the database refuses it")
		env.AssertReply("[ids]", "HKEYS", stagingLogKey)
	}, flushtest.ViewCounts(), flushtest.LogQueue())
}

const stagingLogKey = "lockkeeper:flush:{players}:parcels"

// This lets an operator recover from a staged batch whose transaction takes too long.
func TestSmallerBatchSizeSplitsStagedBatch(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	env.Do("RPUSH", "log", 1, 2, 3, 4, 5)
	failPassAt(env, env.NewSession(), beforeTx(1))

	env.Config.Batch = 2
	failPassAt(env, env.NewSession(), beforeTx(2))
	env.AssertRows(flushtest.SelectLines, "1;2")

	env.RunPass()
	env.AssertRows(flushtest.SelectLines, "1;2;3;4;5")
}

func TestTakeConsumesEveryRedisType(t *testing.T) {
	t.Parallel()
	scores := flushtest.ViewCounts()
	scores.Keys, scores.Source = "scores", flush.SortedSets

	members := flushtest.ViewCounts()
	members.Keys, members.Source = "hits:{n}", flush.Sets
	members.Each = &flush.Each{Name: "{id}::{views}"}

	hashes := flushtest.ViewCounts()
	hashes.Keys, hashes.Each = "stats:{n}", nil
	hashes.Columns = append(hashes.Columns, flush.Column{Name: "title", Type: flush.Text})

	likes := flushtest.ViewCounts()
	likes.Each = &flush.Each{Name: "like_{id}"}
	likes.Columns[0].Name = "likes"
	likes.NoRow = flush.NoRowDrop

	stack := flushtest.LogQueue()
	stack.Each = &flush.Each{Oldest: flush.Right}

	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.Config.Batch = 3
		env.Do("HSET", "views", "post_1", 1, "like_1", 9, "like_8", 9)
		env.Do("MSET", "views:mon:1", 2, "views:tue:1", 4, "views:tue:all", 6)
		env.Do("SADD", "views:wed:1", 1)
		env.Do("ZADD", "scores", 8, "post_1", -1, "post_2", 1, "other")
		env.Do("SADD", "hits:a", "3::1", "3::2", "3")
		env.Do("HSET", "stats:a", "id", 2, "views", 10)
		env.Do("HSET", "stats:b", "id", 3, "title", "new", "agent", "x")
		env.Do("LPUSH", "log", 1, 2, 3, 4, 5, "", 7)

		env.RunPass()
		env.RunPass()

		env.AssertRows("SELECT title, views, likes FROM post ORDER BY id", "a 115 9;b 209 0;new 303 0")
		env.AssertRows(flushtest.SelectLines, "1;2;3;4;5;;7")
		env.AssertReply("0", "EXISTS", "views", "views:mon:1", "views:tue:1", "stats:a", "log")
		env.AssertReply("6", "GET", "views:tue:all")
		env.AssertReply("[other]", "ZRANGE", "scores", 0, -1)
		env.AssertReply("[3]", "SMEMBERS", "hits:a")
		env.AssertReply("map[agent:x id:3]", "HGETALL", "stats:b")
		env.AssertParked("views:wed:1", "the key is a set, not a string")
		env.AssertDirtyAndParked(0, 1)
	}, flushtest.ViewCounts(), likes, flushtest.ViewKeys(), scores, members, hashes, stack)
}

func TestTakeWaitsForReplicas(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "replicas")
	primary, replica := redistest.StartReplicated(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, primary.Addr()), flushtest.LogQueue())
	env.Do("RPUSH", "log", "a")

	env.Do("ACL", "SETUSER", "default", "-wait")
	env.RunPass()
	env.AssertReply("1", "LLEN", "log")

	env.Do("ACL", "SETUSER", "default", "+wait")
	env.RequireNoError(env.NewEngine(env.Conn, nil).Resume(t.Context(), "log"))
	env.PassUntilIdle(env.NewSession())
	env.AssertRows(flushtest.SelectLines, "a")
	assert.Equal[any](t, replica.Do(t, "LLEN", "log"), int64(0), "entries left on the replica")
	assert.Greater(t, primary.Commands(t)["wait"], 0)
}

func TestTakeWaitsWhereScriptsMayNotCallInfo(t *testing.T) {
	t.Parallel()
	primary, _ := redistest.StartReplicated(t)
	addr := redistest.WithoutInfoInScripts().Start(t, primary)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, addr), flushtest.LogQueue())

	env.Do("RPUSH", "log", "a")
	env.PassUntilIdle(env.NewSession())
	env.AssertRows(flushtest.SelectLines, "a")
	assert.Greater(t, primary.Commands(t)["wait"], 0)

	env.Do("ACL", "SETUSER", "default", "-wait") // earlier releases didn't need it on such a server
	env.Do("RPUSH", "log", "b")
	env.PassUntilIdle(env.NewSession())
	env.AssertRows(flushtest.SelectLines, "a;b")
}

// The entries of a removed mapping are parked, and a mirror of the consumed keys is paused.
func TestEditsLoseNoStagedBatch(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewKeys()).CreatePosts()
	env.Do("SET", "views:mon:1", 5)
	failPassAt(env, env.NewSession(), beforeTx(1))

	mirror := flushtest.ViewKeys()
	mirror.Take, mirror.Columns[0].Merge = false, ""
	env.Do("SET", "views:mon:1", 2)
	env.Do("SADD", env.Keys().Changed, "views:mon:1")
	env.RunPassWith(env.Begin(env.NewEngine(env.Conn, func(c *flush.Config) { c.Mappings = []flush.Mapping{mirror} })))
	env.AssertRows(flushtest.SelectViews, "100;200;300")
	env.AssertDirtyAndParked(1, 1)

	// The original mapping returns.
	env.RunPass()
	env.AssertRows(flushtest.SelectViews, "107;200;300")
	env.AssertDirtyAndParked(0, 0)
}

// The next worker writes the batch first, so the stale worker finds that its term has ended.
func TestStaleWorkerCannotWriteStagedBatchAgain(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	env.Do("HSET", "views", "post_1", 5)
	stale := env.Begin(env.NewEngine(env.Conn, func(c *flush.Config) {
		c.Trace.Read = func(marks int) {
			if marks == 0 { // the staged entries come in the batch after the dirty key's
				env.RunPass()
			}
		}
	}))

	_, err := stale.Pass(t.Context())

	flushtest.AssertFenced(t, err, "is claimed with fence")
	env.AssertRows(flushtest.SelectViews, "105;200;300")
}

// testWorkerConsumesUnmarkedKeys also checks that AwaitScans returns only once everything is written.
func testWorkerConsumesUnmarkedKeys(t *testing.T, rdb redis.UniversalClient) {
	env := flushtest.NewEnv(t, rdb, flushtest.ViewCounts(), flushtest.ViewKeys(), flushtest.LogQueue()).CreatePosts()
	fill := func() {
		_, err := rdb.Pipelined(t.Context(), func(p redis.Pipeliner) error {
			for i := range 600 {
				p.Incr(t.Context(), fmt.Sprintf("views:%d:1", i))
				p.HIncrBy(t.Context(), "views", "post_2", 1)
				p.RPush(t.Context(), "log", strings.Repeat("x", i))
			}
			return nil
		})
		env.RequireNoError(err)
	}

	fill()
	failPassAt(env, env.NewSession(), beforeTx(1))
	engine := env.NewEngine(env.Conn, func(c *flush.Config) { c.Interval = time.Hour })
	assert.ErrorIs(t, engine.AwaitScans(t.Context()), flush.ErrScanFailed, "without a worker")

	locks, err := lockkeeper.New(env.Conn, lockkeeper.Config{TTL: time.Hour})
	env.RequireNoError(err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- errors.Join(engine.Run(ctx, locks), locks.Close(t.Context())) }()
	defer func() { stop(); <-ended }()
	env.WaitForStatus("each mapping is scanned", func(s flush.Status) bool {
		return len(s.Members) == 1 && len(s.Members[0].Scans) == 3
	})

	fill()
	env.RequireNoError(engine.AwaitScans(t.Context()))
	env.AssertRows(flushtest.SelectViews, "1300;1400;300")
	env.AssertRows("SELECT count(*) FROM log WHERE length(line) = (id - 1) % 600", "1200")

	env.Exec("DELETE FROM lockkeeper_taken") // the database of an idle job is restored
	assert.ErrorIs(t, engine.AwaitScans(t.Context()), flush.ErrRestored, "after a restore")
}

func TestWorkerConsumesUnmarkedKeys(t *testing.T) {
	t.Parallel()
	testWorkerConsumesUnmarkedKeys(t, flushtest.StartRedis(t))
}

func TestWorkerConsumesUnmarkedKeysOnCluster(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	testWorkerConsumesUnmarkedKeys(t, flushtest.StartCluster(t).Client)
}

// With follow, a mark may be the only notification that the worker receives for a key.
func TestMarksOfTakenKeysOutlastAnOutage(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewIncrements("views:{id}")
	m.Scan = 100 * flushtest.Timeout // no scan finds the keys
	m.NoRow = flush.NoRowDrop
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
	session := env.NewSession()

	env.Exec("ALTER TABLE lockkeeper_taken RENAME TO away")
	env.DoMarked("views:1", "INCR")
	for range 20 {
		_, _ = session.Pass(t.Context())
	}

	env.Exec("ALTER TABLE away RENAME TO lockkeeper_taken")
	env.DoMarked("views:2", "INCR")
	env.WaitFor("all marks are gone", func() bool {
		return env.RunPassWith(session).Keys >= 0 && env.ReadStatus().Dirty == 0
	})
	env.AssertRows(flushtest.SelectViews, "101;201;300")
}
