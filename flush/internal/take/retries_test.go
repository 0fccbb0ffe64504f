package take_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestTakeParksAndRetries(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts().Do("HSET", "views", "post_1", 5, "post_2", "many", "post_3", 999999, "post_4", 7, "total", 1, "post_x", 2, "post_1e0", 3)
		s := env.NewSession()
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1, Taken: 1, Parked: 3})
		env.AssertRows(flushtest.SelectViews, "105;200;300")
		env.AssertReply("map[post_1e0:3 post_x:2 total:1]", "HGETALL", "views")
		entry := env.ParkedEntries()["post_4=7"]
		env.AssertParked(entry.Name(), "no row with id = 4")

		env.Do("DEL", env.Keys().Parked) // the database has the entries
		s = env.NewSession()
		env.RunPassWith(s)
		_, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), env.ParkedEntries()["post_2=many"])
		env.RequireNoError(err)
		storetest.Exec(t, env.DB, "INSERT INTO post VALUES (4, 'd', 400, 0)")
		env.RetryEntries()
		failAtGuard(env, s, 4)
		env.RunPassWith(s)
		env.AssertRows(flushtest.SelectViews, "105;200;300;407")
		env.AssertDirtyAndParked(0, 1)

		storetest.Exec(t, env.DB, "UPDATE post SET views = 0 WHERE id = 3")
		env.RetryEntries()
		env.RunPassWith(s)
		env.RunPass()
		env.AssertRows(flushtest.SelectViews, "105;200;999999;407")
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "0")
		env.AssertDirtyAndParked(0, 0)
	}, flushtest.ViewCounts())
}

// TestTakeWhileATableIsAway: other mappings go on, and the queue keeps its order.
func TestTakeWhileATableIsAway(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts().Config.Batch = 2
		s := env.NewSession()
		env.Do("RPUSH", "log", 0)
		env.RunPassWith(s)
		storetest.Exec(t, env.DB, "ALTER TABLE log RENAME TO away")
		env.Do("RPUSH", "log", 1, 2, 3, 4, 5, 6, 7, 8, 9)
		env.RunPassWith(s)
		env.Do("HSET", "views", "post_1", 1)
		s = env.NewSession()
		env.RunPassWith(s)
		env.AssertRows(flushtest.SelectViews, "101;200;300")
		env.AssertReply("[5 6 7 8 9]", "LRANGE", "log", -5, -1) // at most two batches were on their way
		storetest.Exec(t, env.DB, "ALTER TABLE away RENAME TO log")
		env.RequireNoError(env.NewEngine(env.Conn, nil).Resume(t.Context(), "log"))
		env.PassUntilIdle(s)
		env.AssertRows(flushtest.SelectLines, "0;1;2;3;4;5;6;7;8;9")
		env.AssertDirtyAndParked(0, 0)
	}, flushtest.LogQueue(), flushtest.ViewCounts())
}

// A parcel that was left behind does not overtake waiting entries that an operator has retried.
func TestRetryKeepsWaitingEntriesFirst(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	env.Do("RPUSH", "log", 0, 1, 2, 3, 4, 5)
	failAtGuard(env, env.NewSession(), 1)
	env.Config.Batch = 2
	s := env.NewSession()
	storetest.Exec(t, env.DB, "ALTER TABLE log RENAME TO away")
	if !failAtGuard(env, s, 3) || !failAtGuard(env, s, 1) || len(env.ParkedEntries()) != 2 {
		t.Fatalf("want a part of the parcel parked, and have %v", env.ParkedEntries())
	}
	storetest.Exec(t, env.DB, "ALTER TABLE away RENAME TO log")
	env.RequireNoError(env.NewEngine(env.Conn, nil).Resume(t.Context(), "log"))
	env.RetryEntries()
	env.PassUntilIdle(s)
	env.AssertRows(flushtest.SelectLines, "0;1;2;3;4;5")
}
