package take_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// Redis and the log list only some of the parked entries. A summary stands for the rest.
func TestRetryReachesParkedEntriesBeyondListingLimit(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	testcost.Long(t, "tests with many entries")
	const entries, listed = 12_000, 10_000
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreateCounts()
		var log strings.Builder
		env.Config.Logger = slog.New(slog.NewTextHandler(&log, nil))
		env.Do("EVAL", "for i = 1, ARGV[1] + 3 do redis.call('HSET', 'n', i, 1) end", 0, entries)
		env.Config.MaxParked = 1

		for range 2 { // the second worker counts the entries in the database
			env.RunPass()
			env.AssertDirtyAndParked(0, entries)
			env.AssertReply(fmt.Sprint(listed+1), "HLEN", env.Keys().Parked)
		}
		assert.LessOrEqual(t, strings.Count(log.String(), "\n"), 100, "log lines")

		env.Do("EVAL", "for i = -10, -1 do redis.call('HSET', 'n', i, 1) end", 0)
		env.RunPass()
		env.AssertDirtyAndParked(0, entries+10)
		env.Exec("DELETE FROM lockkeeper_parked WHERE substr(name, 1, 1) = '-'")
		env.RunPass()

		// Insert every missing row but the last.
		values := "(4, 0)"
		for id := 5; id < entries+3; id++ {
			values += fmt.Sprintf(", (%d, 0)", id)
		}
		env.Exec("INSERT INTO counts (id, n) VALUES " + values)
		list := env.AllParked()
		count := 0
		for _, p := range list {
			count += max(1, p.Unlisted)
		}
		assert.Equal(t, count, entries, "the list must account for every entry")

		_, err := env.NewEngine(env.Conn, nil).RetryParked(t.Context(), list...)
		env.RequireNoError(err)
		env.RunPass()
		env.RunPass()
		env.AssertRows("SELECT count(*), min(n), max(n) FROM counts", fmt.Sprint(entries+2, " 1 1"))
		env.AssertDirtyAndParked(0, 1)
	}, flushtest.CounterCases()["added"].Mapping)
}

func TestDropOfTheSummaryKeepsTheListedEntries(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.CounterCases()["added"].Mapping)
	env.CreateCounts()
	env.Do("EVAL", "for i = 1, 10503 do redis.call('HSET', 'n', i, 1) end", 0)
	env.Config.MaxParked = 1
	session := env.NewSession()
	engine := env.NewEngine(env.Conn, nil)
	env.RunPassWith(session)

	summary, err := engine.GetParked(t.Context(), "n entry 0")
	env.RequireNoError(err)
	_, err = engine.DropParked(t.Context(), summary...)
	env.RequireNoError(err)
	env.RunPassWith(session)

	env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "10000")
}

func TestLostParkedEntriesAreReported(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	env.Do("HSET", "views", "post_77", 9)
	env.RunPass()

	env.Exec("DROP TABLE lockkeeper_parked")
	env.RequireNoError(env.Sink.Migrate(t.Context()))
	env.RunPass()

	env.AssertLosses("parked")
}
