package take_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestTakeParksAndRetries(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.Do("HSET", "views",
			"post_1", 5, "post_2", "many", "post_3", 999999, "post_4", 7, "total", 1, "post_x", 2, "post_1e0", 3)
		session := env.NewSession()
		env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 1, Upserts: 1, Taken: 1, Parked: 3})
		env.AssertRows(flushtest.SelectViews, "105;200;300")
		env.AssertReply("map[post_1e0:3 post_x:2 total:1]", "HGETALL", "views")
		entry := env.ParkedEntries()["post_4=7"]
		env.AssertParked(entry.Name(), "no row with id = 4")

		env.Do("DEL", env.Keys().Parked) // the database has the entries
		session = env.NewSession()
		env.RunPassWith(session)
		_, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), env.ParkedEntries()["post_2=many"])
		env.RequireNoError(err)
		env.Exec("INSERT INTO post VALUES (4, 'd', 400, 0)")
		env.RetryEntries()
		failPassAt(env, session, afterTx(2))
		env.RunPassWith(session)
		env.AssertRows(flushtest.SelectViews, "105;200;300;407")
		env.AssertDirtyAndParked(0, 1)

		env.Exec("UPDATE post SET views = 0 WHERE id = 3")
		env.RetryEntries()
		env.RunPassWith(session)
		env.RunPass()
		env.AssertRows(flushtest.SelectViews, "105;200;999999;407")
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "0")
		env.AssertDirtyAndParked(0, 0)
	}, flushtest.ViewCounts())
}

// The table log disappears for a while, as during a migration.
func TestMissingTableBlocksOnlyItsQueueAndKeepsOrder(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.Config.Batch = 2
		session := env.NewSession()
		env.Do("RPUSH", "log", 0)
		env.RunPassWith(session)

		env.Exec("ALTER TABLE log RENAME TO away")
		env.Do("RPUSH", "log", 1, 2, 3, 4, 5, 6, 7, 8, 9)
		env.RunPassWith(session)
		env.Do("HSET", "views", "post_1", 1)
		session = env.NewSession()
		env.RunPassWith(session)
		env.AssertRows(flushtest.SelectViews, "101;200;300")
		env.AssertReply("[5 6 7 8 9]", "LRANGE", "log", -5, -1) // at most two batches were in flight

		env.Exec("ALTER TABLE away RENAME TO log")
		env.RequireNoError(env.NewEngine(env.Conn, nil).Resume(t.Context(), "log"))
		env.PassUntilIdle(session)
		env.AssertRows(flushtest.SelectLines, "0;1;2;3;4;5;6;7;8;9")
		env.AssertDirtyAndParked(0, 0)
	}, flushtest.LogQueue(), flushtest.ViewCounts())
}

// A leftover staged batch does not overtake waiting entries that an operator has retried.
func TestRetryKeepsWaitingEntriesFirst(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	env.Do("RPUSH", "log", 0, 1, 2, 3, 4, 5)
	failPassAt(env, env.NewSession(), beforeTx(1))

	env.Config.Batch = 2
	session := env.NewSession()
	env.Exec("ALTER TABLE log RENAME TO away")
	require.True(t, failPassAt(env, session, beforeTx(2)), "the first pass must fail")
	require.True(t, failPassAt(env, session, beforeTx(1)), "the second pass must fail")
	require.Equal(t, len(env.ParkedEntries()), 2, "part of the staged batch must be parked")

	env.Exec("ALTER TABLE away RENAME TO log")
	env.RequireNoError(env.NewEngine(env.Conn, nil).Resume(t.Context(), "log"))
	env.RetryEntries()
	env.PassUntilIdle(session)
	env.AssertRows(flushtest.SelectLines, "0;1;2;3;4;5")
}
