package take_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestTakeParksAndRetries(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.CreatePosts().Do("HSET", "views", "post_1", 5, "post_2", "many", "post_3", 999999, "post_4", 7, "total", 1, "post_x", 2, "post_1e0", 3)
		s := w.NewSession()
		w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1, Taken: 1, Parked: 3})
		w.AssertRows(flushtest.SelectViews, "105;200;300")
		w.AssertReply("map[post_1e0:3 post_x:2 total:1]", "HGETALL", "views")
		entry := w.ParkedEntries()["post_4=7"]
		w.AssertParked(entry.Name(), "no row with id = 4")

		w.Do("DEL", w.Keys().Parked) // the database has the entries
		s = w.NewSession()
		w.RunPassWith(s)
		_, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), w.ParkedEntries()["post_2=many"])
		w.RequireNoError(err)
		storetest.Exec(t, w.DB, "INSERT INTO post VALUES (4, 'd', 400, 0)")
		w.RetryEntries()
		failAtGuard(w, s, 4)
		w.RunPassWith(s)
		w.AssertRows(flushtest.SelectViews, "105;200;300;407")
		w.AssertDirtyAndParked(0, 1)

		storetest.Exec(t, w.DB, "UPDATE post SET views = 0 WHERE id = 3")
		w.RetryEntries()
		w.RunPassWith(s)
		w.RunPass()
		w.AssertRows(flushtest.SelectViews, "105;200;999999;407")
		w.AssertRows("SELECT count(*) FROM lockkeeper_parked", "0")
		w.AssertDirtyAndParked(0, 0)
	}, flushtest.ViewCounts())
}

// TestTakeWhileATableIsAway: other mappings go on, and the queue keeps its order.
func TestTakeWhileATableIsAway(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.CreatePosts().Config.Batch = 2
		s := w.NewSession()
		w.Do("RPUSH", "log", 0)
		w.RunPassWith(s)
		storetest.Exec(t, w.DB, "ALTER TABLE log RENAME TO away")
		w.Do("RPUSH", "log", 1, 2, 3, 4, 5, 6, 7, 8, 9)
		w.RunPassWith(s)
		w.Do("HSET", "views", "post_1", 1)
		s = w.NewSession()
		w.RunPassWith(s)
		w.AssertRows(flushtest.SelectViews, "101;200;300")
		w.AssertReply("[5 6 7 8 9]", "LRANGE", "log", -5, -1) // at most two batches were on their way
		storetest.Exec(t, w.DB, "ALTER TABLE away RENAME TO log")
		w.RequireNoError(w.NewEngine(w.Conn, nil).Resume(t.Context(), "log"))
		w.PassUntilIdle(s)
		w.AssertRows(flushtest.SelectLines, "0;1;2;3;4;5;6;7;8;9")
		w.AssertDirtyAndParked(0, 0)
	}, flushtest.LogQueue(), flushtest.ViewCounts())
}

// A parcel that was left behind does not overtake waiting entries that an operator has retried.
func TestRetryKeepsWaitingEntriesFirst(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	w.Do("RPUSH", "log", 0, 1, 2, 3, 4, 5)
	failAtGuard(w, w.NewSession(), 1)
	w.Config.Batch = 2
	s := w.NewSession()
	storetest.Exec(t, w.DB, "ALTER TABLE log RENAME TO away")
	if !failAtGuard(w, s, 3) || !failAtGuard(w, s, 1) || len(w.ParkedEntries()) != 2 {
		t.Fatalf("want a part of the parcel parked, and have %v", w.ParkedEntries())
	}
	storetest.Exec(t, w.DB, "ALTER TABLE away RENAME TO log")
	w.RequireNoError(w.NewEngine(w.Conn, nil).Resume(t.Context(), "log"))
	w.RetryEntries()
	w.PassUntilIdle(s)
	w.AssertRows(flushtest.SelectLines, "0;1;2;3;4;5")
}
