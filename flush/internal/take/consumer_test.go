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
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// failAtGuard makes a pass fail before its n-th transaction if 2n-1 is given, and after that has committed if 2n is.
func failAtGuard(env *flushtest.Env, s *flush.Session, call int) (hasFailed bool) {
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
	_, err := s.Pass(env.T.Context())
	if !errors.Is(err, lost) {
		env.RequireNoError(err)
	}
	return err != nil
}

// TestTakeSurvivesEachTransaction: a pass fails before and after each transaction, also in the middle of a parcel
// with a refused row. The same term goes on, or a new one.
func TestTakeSurvivesEachTransaction(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts().Config.Batch = 4
		s, rounds := env.NewSession(), 0
		for hasFailed := true; hasFailed; rounds++ {
			env.Do("HSET", "views", "post_1", 1, "post_2", 999999, "post_3", 1)
			env.Do("RPUSH", "log", "a", "b", "c", "d", "e")
			if hasFailed = failAtGuard(env, s, 1+rounds/2); rounds%2 == 1 {
				s = env.NewSession()
			}
			env.RunPassWith(s)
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

// TestSmallerBatchSplitsAParcel: an operator can get past a parcel whose transaction takes too long.
func TestSmallerBatchSplitsAParcel(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	env.Do("RPUSH", "log", 1, 2, 3, 4, 5)
	failAtGuard(env, env.NewSession(), 1)
	env.Config.Batch = 2
	failAtGuard(env, env.NewSession(), 3)
	env.AssertRows(flushtest.SelectLines, "1;2")
	env.RunPass()
	env.AssertRows(flushtest.SelectLines, "1;2;3;4;5")
}

func TestTakeOfEachType(t *testing.T) {
	t.Parallel()
	scores, members, hashes, likes, stack := flushtest.ViewCounts(), flushtest.ViewCounts(), flushtest.ViewCounts(), flushtest.ViewCounts(), flushtest.LogQueue()
	scores.Keys, scores.Source = "scores", flush.SortedSets
	members.Keys, members.Source, members.Each = "hits:{n}", flush.Sets, &flush.Each{Name: "{id}::{views}"}
	hashes.Keys, hashes.Each = "stats:{n}", nil
	hashes.Columns = append(hashes.Columns, flush.Column{Name: "title", Type: flush.Text})
	likes.Each, likes.Columns[0].Name, likes.NoRow = &flush.Each{Name: "like_{id}"}, "likes", flush.NoRowDrop
	stack.Each = &flush.Each{Oldest: flush.Right}
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts().Config.Batch = 3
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
	if left := replica.Do(t, "LLEN", "log"); left != int64(0) || primary.Commands(t)["wait"] == 0 {
		t.Errorf("the replica has %v entries, and the primary has got %v", left, primary.Commands(t))
	}
}

func TestTakeWaitsWhereScriptsMayNotCallInfo(t *testing.T) {
	t.Parallel()
	primary, replica := redistest.StartReplicated(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, redistest.WithoutInfoInScripts().Start(t, primary)), flushtest.LogQueue())
	env.Do("RPUSH", "log", "a")
	env.PassUntilIdle(env.NewSession())
	env.AssertRows(flushtest.SelectLines, "a")
	if primary.Commands(t)["wait"] == 0 {
		t.Errorf("the primary has got no WAIT, and the replica has %v entries", replica.Do(t, "LLEN", "log"))
	}
	env.Do("ACL", "SETUSER", "default", "-wait") // earlier releases have not needed it on such a server
	env.Do("RPUSH", "log", "b")
	env.PassUntilIdle(env.NewSession())
	env.AssertRows(flushtest.SelectLines, "a;b")
}

// TestEditsLoseNoParcel: the items of a mapping that is gone are parked, and a mirror of taken keys is paused.
func TestEditsLoseNoParcel(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewKeys()).CreatePosts()
	env.Do("SET", "views:mon:1", 5)
	failAtGuard(env, env.NewSession(), 1)
	mirror := flushtest.ViewKeys()
	mirror.Take, mirror.Columns[0].Merge = false, ""
	env.Do("SET", "views:mon:1", 2)
	env.Do("SADD", env.Keys().Changed, "views:mon:1")
	env.RunPassWith(env.Begin(env.NewEngine(env.Conn, func(c *flush.Config) { c.Mappings = []flush.Mapping{mirror} })))
	env.AssertRows(flushtest.SelectViews, "100;200;300")
	env.AssertDirtyAndParked(1, 1)
	env.RunPass()
	env.AssertRows(flushtest.SelectViews, "107;200;300")
	env.AssertDirtyAndParked(0, 0)
}

// TestStaleParcelIsFenced: a worker whose parcel the next one has written learns that its term is over.
func TestStaleParcelIsFenced(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	env.Do("HSET", "views", "post_1", 5)
	stale := env.Begin(env.NewEngine(env.Conn, func(c *flush.Config) {
		c.Trace.Read = func(marks int) {
			if marks == 0 { // the batch after that of the mark has the parcel
				env.RunPass()
			}
		}
	}))
	_, err := stale.Pass(t.Context())
	flushtest.AssertFenced(t, err, "is claimed with fence")
	env.AssertRows(flushtest.SelectViews, "105;200;300")
}

// takenByAWorker: a worker needs no marks, and AwaitScans returns when all is written.
func takenByAWorker(t *testing.T, rdb redis.UniversalClient) {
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
	failAtGuard(env, env.NewSession(), 1)
	e := env.NewEngine(env.Conn, func(c *flush.Config) { c.Interval = time.Hour })
	assert.ErrorIs(t, e.AwaitScans(t.Context()), flush.ErrScanFailed, "without a worker")
	locks, err := lockkeeper.New(env.Conn, lockkeeper.Config{TTL: time.Hour})
	env.RequireNoError(err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- errors.Join(e.Run(ctx, locks), locks.Close(t.Context())) }()
	defer func() { stop(); <-ended }()
	env.WaitForStatus("each mapping is scanned", func(s flush.Status) bool { return len(s.Members) == 1 && len(s.Members[0].Scans) == 3 })
	fill()
	env.RequireNoError(e.AwaitScans(t.Context()))
	env.AssertRows(flushtest.SelectViews, "1300;1400;300")
	env.AssertRows("SELECT count(*) FROM log WHERE length(line) = (id - 1) % 600", "1200")

	storetest.Exec(t, env.DB, "DELETE FROM lockkeeper_taken") // the database of an idle job is restored
	assert.ErrorIs(t, e.AwaitScans(t.Context()), flush.ErrRestored, "after a restore")
}

func TestTakenByAWorker(t *testing.T) {
	t.Parallel()
	takenByAWorker(t, flushtest.StartRedis(t))
}

func TestTakeOnCluster(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	takenByAWorker(t, flushtest.StartCluster(t).Client)
}

// With follow, a mark may be all that the worker ever hears of a key.
func TestMarksOfTakenKeysOutlastAnOutage(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewTotals("views:{id}", true, true)
	m.Scan, m.NoRow = flushtest.Timeout*100, flush.NoRowDrop
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
	s := env.NewSession()
	storetest.Exec(t, env.DB, "ALTER TABLE lockkeeper_taken RENAME TO away")
	env.DoMarked("views:1", "INCR")
	for range 20 {
		_, _ = s.Pass(t.Context())
	}
	storetest.Exec(t, env.DB, "ALTER TABLE away RENAME TO lockkeeper_taken")
	env.DoMarked("views:2", "INCR")
	env.WaitFor("all marks are gone", func() bool { return env.RunPassWith(s).Keys >= 0 && env.ReadStatus().Dirty == 0 })
	env.AssertRows(flushtest.SelectViews, "101;201;300")
}
