package sink_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The table of an application may ignore case, and have no index for the key.
func TestRemovedEntryInTableThatIgnoresCase(t *testing.T) {
	t.Parallel()
	m := flushtest.Carts()
	m.Create = false
	m.Key = flushtest.Columns("owner text", "sku text")
	flushtest.ForDatabases(t, []string{"SQLite", "MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		text := "varchar(20) COLLATE utf8mb4_general_ci"
		if env.Database.Kind == sqlfence.SQLite {
			text = "text COLLATE NOCASE"
		}
		env.Exec(fmt.Sprintf("CREATE TABLE cart (owner %s, sku %[1]s, n bigint, PRIMARY KEY (owner, sku))", text),
			"INSERT INTO cart VALUES ('ann', 'HAT', 1), ('ann', 'gone', 1), ('ANN', 'of another key', 1)")
		env.Do("HSET", "cart:ann", "hat", 2)

		env.PassUntilIdle(env.NewSession())
		env.AssertRows(flushtest.SelectCarts, "ann HAT 2;ANN of another key 1")
	}, m)
}

// Rows are read in pages of 5,000. The first page ends with a valid local time, and then with one that DST skips.
func TestPagesOfRowsWithLocalTimes(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "slots", Source: flush.Sets, Missing: flush.Delete, Table: "slot",
		Key: []flush.Column{{Name: "wall", Field: "member", Type: flush.Timestamp, StoredIn: "America/New_York"}},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		typ := "datetime"
		if env.Database.Kind == sqlfence.Postgres {
			typ = "timestamp"
		}
		env.Exec("CREATE TABLE slot (wall " + typ + " PRIMARY KEY)")
		var values []string
		for i := range 4999 {
			values = append(values, time.Unix(int64(i), 0).UTC().Format("('2006-01-02 15:04:05')"))
		}
		env.Exec("INSERT INTO slot VALUES "+strings.Join(values, ", "),
			"INSERT INTO slot VALUES ('2026-03-08 03:10:00'), ('2026-03-08 03:20:00')")

		assert.Equal(t, env.FirstPlan().Delete, 5001)

		env.Exec("INSERT INTO slot VALUES ('2026-03-08 02:30:00')")
		assert.Equal(t, env.FirstPlan().Delete, 5001, "with a time that DST skips")
	}, m)
}

// fillBoard starts a job with recheck for the sorted set "board:1", which has several pages of members like m7.
func fillBoard(env *flushtest.Env, members ...string) {
	const batch, filler = 200, 1200
	env.Config.Batch = batch
	env.DoMany(filler, func(i int) []any { return []any{"ZADD", "board:1", 1, fmt.Sprint("m", i)} })
	for _, member := range members {
		env.Do("ZADD", "board:1", 1, member)
	}
	env.StartWorker("a", env.Sink, nil)
	env.WaitForRows("SELECT count(*) FROM board WHERE name LIKE 'm%'", fmt.Sprint(filler))
	env.WaitForStatus("the board is flushed", flushtest.IsFlushed)
}

func recheckedBoards() flush.Mapping {
	m := flushtest.Leaderboard()
	m.Keys = "board:{id}"
	m.Key = flushtest.Columns("id int64", "name text")
	m.Follow = true
	m.Missing = flush.Delete
	m.Recheck = time.Hour
	return m
}

// removeFromBoard removes members, and waits until the row of the first one is deleted.
func removeFromBoard(env *flushtest.Env, members ...string) {
	env.RequireNoError(env.Redis.ZRem(env.T.Context(), "board:1", members).Err())
	env.WaitForRows("SELECT count(*) FROM board WHERE name = '"+members[0]+"'", "0")
	env.WaitForStatus("the board is flushed", flushtest.IsFlushed)
}

// A search of all rows would delete the stray one. That may happen at first, because any failed pass causes one.
func TestRemovalWithRecheckReadsOnlyItsOwnRow(t *testing.T) {
	testcost.Long(t, "removals from a large key")
	t.Parallel()
	const countStray = "SELECT count(*) FROM board WHERE name = 'stray'"
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		fillBoard(env)

		removed := 0
		env.WaitFor("a removal skips the stray row", func() bool {
			env.Exec("INSERT INTO board (id, name, points) VALUES (1, 'stray', 1)")
			removeFromBoard(env, fmt.Sprint("m", removed))
			removed++
			return flushtest.QueryText(t, env.DB, countStray) == "1"
		})

		env.WaitForScans()
		env.WaitForRows(countStray, "0")
		env.AssertNoDifference()
	}, recheckedBoards())
}

func TestRemovalWithRecheckSparesTheRowOfAnotherSpelling(t *testing.T) {
	testcost.Long(t, "removals from a large key")
	t.Parallel()
	m := recheckedBoards()
	m.Create = false
	tests := []struct {
		name, database, column, twin string
	}{
		{name: "SQLite ignores case", database: "SQLite", column: "text COLLATE NOCASE", twin: "BOB"},
		{name: "MariaDB ignores case", database: "MariaDB", column: "varchar(20) COLLATE utf8mb4_general_ci", twin: "BOB"},
		{name: "MariaDB pads", database: "MariaDB", column: "varchar(20) COLLATE utf8mb4_bin", twin: "bob "},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{tt.database}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE board (id bigint, name " + tt.column + ", points bigint, PRIMARY KEY (id, name))")
				fillBoard(env, "bob")
				env.Do("ZADD", "board:1", 1, tt.twin)
				removeFromBoard(env, "m1")

				removeFromBoard(env, "m2", "bob")

				env.AssertRows("SELECT count(*) FROM board WHERE name = 'bob'", "1")
			}, m)
		})
	}
}

func TestRemovalWithRecheckWaitsForAnUnreadableMember(t *testing.T) {
	t.Parallel()
	const serialized = `s:2:"m1";`
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), recheckedBoards())
	fillBoard(env)
	env.DoInTransaction(func(tx redis.Pipeliner) {
		tx.Do(t.Context(), "ZADD", "board:1", 1, serialized)
		tx.Do(t.Context(), "ZREM", "board:1", "m1")
	})
	env.WaitForStatus("the member is parked", func(s flush.Status) bool { return s.Parked == 1 && s.Dirty == 0 })
	env.AssertRows("SELECT count(*) FROM board WHERE name = 'm1'", "1")

	env.Do("ZREM", "board:1", serialized)

	env.WaitForRows("SELECT count(*) FROM board WHERE name = 'm1'", "0")
}
