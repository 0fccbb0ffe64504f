package take_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// TestManyParkedEntries: Redis and the log get only some of them, and a request for all reaches the others too.
func TestManyParkedEntries(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	testcost.Long(t, "tests with many entries")
	const entries, listed = 12_000, 10_000
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.CreateCounts()
		var log strings.Builder
		w.Config.Logger = slog.New(slog.NewTextHandler(&log, nil))
		w.Do("EVAL", "for i = 1, ARGV[1] + 3 do redis.call('HSET', 'n', i, 1) end", 0, entries)
		w.Config.MaxParked = 1
		for range 2 { // the second worker counts the entries in the database
			w.RunPass()
			w.AssertDirtyAndParked(0, entries)
			w.AssertReply(fmt.Sprint(listed+1), "HLEN", w.Keys().Parked)
		}
		assert.LessOrEqual(t, strings.Count(log.String(), "\n"), 100)
		w.Do("EVAL", "for i = -10, -1 do redis.call('HSET', 'n', i, 1) end", 0)
		w.RunPass()
		w.AssertDirtyAndParked(0, entries+10)
		storetest.Exec(t, w.DB, "DELETE FROM lockkeeper_parked WHERE substr(name, 1, 1) = '-'")
		w.RunPass()
		values := "(4, 0)"
		for id := 5; id < entries+3; id++ {
			values += fmt.Sprintf(", (%d, 0)", id)
		}
		storetest.Exec(t, w.DB, "INSERT INTO counts (id, n) VALUES "+values)
		list, count := w.AllParked(), 0
		for _, p := range list {
			count += max(1, p.Unlisted)
		}
		if count != entries {
			t.Errorf("the list stands for %d entries", count)
		}
		_, err := w.NewEngine(w.Conn, nil).RetryParked(t.Context(), list...)
		w.RequireNoError(err)
		w.RunPass()
		w.RunPass()
		w.AssertRows("SELECT count(*), min(n), max(n) FROM counts", fmt.Sprint(entries+2, " 1 1"))
		w.AssertDirtyAndParked(0, 1)
	}, flushtest.CounterCases()["added"].Mapping)
}

func TestDropOfTheSummaryKeepsTheListedEntries(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.CounterCases()["added"].Mapping)
	w.CreateCounts()
	w.Do("EVAL", "for i = 1, 10503 do redis.call('HSET', 'n', i, 1) end", 0)
	w.Config.MaxParked = 1
	s, e := w.NewSession(), w.NewEngine(w.Conn, nil)
	w.RunPassWith(s)
	summary, err := e.GetParked(t.Context(), "n entry 0")
	w.RequireNoError(err)
	_, err = e.DropParked(t.Context(), summary...)
	w.RequireNoError(err)
	w.RunPassWith(s)
	w.AssertRows("SELECT count(*) FROM lockkeeper_parked", "10000")
}

func TestLostParkedEntriesAreReported(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	w.Do("HSET", "views", "post_77", 9)
	w.RunPass()
	storetest.Exec(t, w.DB, "DROP TABLE lockkeeper_parked")
	w.RequireNoError(w.Sink.Migrate(t.Context()))
	w.RunPass()
	w.AssertLosses("parked")
}
