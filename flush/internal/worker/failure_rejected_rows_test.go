package worker_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// foreignKeyMappings lists two child mappings before the mapping of their parents.
func foreignKeyMappings() []flush.Mapping {
	id := flushtest.Columns("id int64")
	child := flush.Mapping{Keys: "child:{id}", Table: "child", Key: id, Columns: flushtest.Columns("parent int64")}
	log := flush.Mapping{
		Keys: "log:{id}", Table: "log", Source: flush.Streams,
		Key: id, Columns: flushtest.Columns("entry text id", "parent int64"),
	}
	return []flush.Mapping{child, log, flushtest.Players()}
}

// exactCollation has the collations that compare all bytes.
var exactCollation = map[sqlfence.Dialect]string{
	sqlfence.MariaDB: "utf8mb4_nopad_bin",
	sqlfence.MySQL:   "utf8mb4_0900_bin",
}

// newForeignKeyEnv creates the tables of foreignKeyMappings, and appends deferred to their foreign keys.
func newForeignKeyEnv(t *testing.T, database storetest.Database, deferred string) *flushtest.Env {
	t.Helper()
	env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), foreignKeyMappings()...)
	entry := "VARCHAR(100)"
	if database.IsMySQL() {
		entry = "VARCHAR(100) CHARACTER SET utf8mb4 COLLATE " + exactCollation[database.Kind]
	}

	const columns = "parent BIGINT, lockkeeper_version BIGINT"
	foreignKey := "FOREIGN KEY (parent) REFERENCES player (id) " + deferred
	env.Exec(
		fmt.Sprintf("CREATE TABLE child (id BIGINT PRIMARY KEY, %s, %s)", columns, foreignKey),
		fmt.Sprintf("CREATE TABLE log (id BIGINT, entry %s, %s, PRIMARY KEY (id, entry), %s)", entry, columns, foreignKey),
	)
	return env
}

// forEachForeignKeyEnv runs a test on all databases, and again with deferred foreign keys where they are supported.
func forEachForeignKeyEnv(t *testing.T, test func(t *testing.T, env *flushtest.Env)) {
	t.Helper()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		test(t, newForeignKeyEnv(t, database, ""))
	})
	t.Run("deferred", func(t *testing.T) {
		storetest.ForDatabases(t, storetest.Kinds[:2], func(t *testing.T, database storetest.Database) {
			test(t, newForeignKeyEnv(t, database, "DEFERRABLE INITIALLY DEFERRED"))
		})
	})
}

func TestChildWaitsForParentWithoutBlockingOtherRows(t *testing.T) {
	t.Parallel()
	forEachForeignKeyEnv(t, testChildWaitsForParent)
}

func testChildWaitsForParent(t *testing.T, env *flushtest.Env) {
	s := env.NewSession()

	// Both are in one batch, and either can come first.
	env.SetMarked("child:1", "parent", "1")
	env.DoMarked("log:1", "XADD", "1-1", "parent", "1")
	env.SetMarked("player:1", "name", "Ann")
	env.PassUntilFlushed(s)
	env.AssertTables(map[string]string{"id, parent FROM child": "1 1", "entry, parent FROM log": "1-1 1"})

	env.SetMarked("child:2", "parent", "2")
	env.SetMarked("child:3", "parent", "1")
	for i, parent := range []int{1, 2, 1} {
		env.DoMarked("log:1", "XADD", fmt.Sprintf("2-%d", i), "parent", fmt.Sprint(parent))
	}
	env.DoMarked("log:2", "XADD", "2-9", "parent", "1")
	env.RunPassWith(s)
	env.AssertRows("SELECT id, parent FROM child ORDER BY id", "1 1;3 1")
	env.AssertRows("SELECT entry, parent FROM log WHERE id = 2", "2-9 1")
	status := env.ReadStatus()
	assert.Equal(t, status.Waiting, 2)
	assert.Equal(t, status.Dirty, 2)
	assert.Equal(t, status.Parked, 0)

	env.SetMarked("player:2", "name", "Bob")
	env.PassUntilFlushed(s)
	env.AssertRows("SELECT id, parent FROM child ORDER BY id", "1 1;2 2;3 1")
	env.AssertRows("SELECT entry, parent FROM log WHERE id = 1 ORDER BY entry", "1-1 1;2-0 1;2-1 2;2-2 1")
	env.AssertDirtyAndParked(0, 0)

	// A parent with children is not deleted until they are gone.
	env.DeleteMarked("player:2")
	env.RunPassWith(s)
	env.AssertRows(flushtest.SelectPlayers, "1 Ann -;2 Bob -")
	env.SetMarked("child:2", "parent", "1")
	env.Exec("DELETE FROM log WHERE parent = 2")
	env.PassUntilFlushed(s)
	env.AssertRows(flushtest.SelectPlayers, "1 Ann -")
}

// Passes retry a waiting row by themselves, but not immediately.
func TestAttemptsAreASecondApart(t *testing.T) {
	t.Parallel()
	env := newForeignKeyEnv(t, storetest.NewDatabase(t, "SQLite"), "")
	env.SetMarked("child:9", "parent", "9")

	began := time.Now()
	s := env.NewSession()
	for range 3 {
		env.WaitFor("the row is tried", func() bool { return env.RunPassWith(s).Held > 0 })
	}

	assert.GreaterOrEqual(t, time.Since(began), 2*time.Second, "duration of three attempts")
}

func TestRowWithoutParentIsParkedAtTenthAttempt(t *testing.T) {
	t.Parallel()
	forEachForeignKeyEnv(t, func(t *testing.T, env *flushtest.Env) {
		s := env.NewSession()
		env.SetMarked("player:1", "name", "Ann")
		env.RunPassWith(s)
		env.SetMarked("child:9", "parent", "9")
		env.DoMarked("log:1", "XADD", "3-0", "parent", "9")
		env.DoMarked("log:1", "XADD", "3-1", "parent", "1")

		for range 10 {
			env.AssertDirtyAndParked(2, 0)
			env.SkipRetryDelay()
			env.RunPassWith(s)
		}

		env.AssertDirtyAndParked(0, 2)
		parked := env.AllParked()
		code := map[sqlfence.Dialect]string{
			sqlfence.SQLite: "19", sqlfence.Postgres: "23503", sqlfence.MariaDB: "1452", sqlfence.MySQL: "1452",
		}[env.Database.Kind]
		require.Len(t, parked, 2)
		require.Equal(t, parked[0].Name(), "child:9")
		require.Equal(t, parked[1].Name(), "log:1 entry 3-0")
		require.Equal(t, parked[0].Code, code)
		require.Equal(t, parked[1].Code, code)
		env.AssertRows("SELECT entry FROM log", "3-1")

		env.SetMarked("player:9", "name", "Ida")
		env.RetryParked(parked...)
		env.PassUntilFlushed(s)
		env.AssertDirtyAndParked(0, 0)
		env.AssertTables(map[string]string{"id, parent FROM child": "9 9", "entry FROM log ORDER BY entry": "3-0;3-1"})
	})
}

// The trigger makes each refusal as slow as it is on a busy machine.
func TestRetriesOfRowsWithoutParentsAreRationed(t *testing.T) {
	testcost.Long(t, "the tests that wait for missing parents")
	t.Parallel()
	const orphans = 150
	for name, takes := range map[string]bool{"marked": false, "taken": true} {
		m := flush.Mapping{
			Keys: "child:{id}", Source: flush.Strings, Take: takes, Write: flush.Insert, Table: "child",
			Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("parent int64"),
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE parent (id bigint PRIMARY KEY)",
					"CREATE TABLE child (id bigint PRIMARY KEY, parent bigint REFERENCES parent (id))",
					"CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.005); RETURN NULL; END'",
					"CREATE TRIGGER slow BEFORE INSERT ON child FOR EACH STATEMENT EXECUTE FUNCTION slow()")
				for id := range orphans {
					env.DoMarked(fmt.Sprint("child:", id), "SET", "1")
				}

				failures, maxFailures := 0, 0
				s := env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) {
					cfg.Batch = 1000
					cfg.Trace.Read = func(int) { failures = 0 }
					cfg.Trace.Transaction = func(tx flush.TransactionTrace) {
						if tx.Err != nil {
							failures++
							maxFailures = max(maxFailures, failures)
						}
					}
				}))
				env.RunPassWith(s)

				maxFailures = 0
				env.WaitFor("some are tried again", func() bool {
					env.RunPassWith(s)
					return maxFailures > 0
				})
				assert.LessOrEqual(t, maxFailures, orphans/2, "the failed transactions of one batch delay all other rows")

				env.Exec("INSERT INTO parent VALUES (1)")
				env.WaitFor("all are written", func() bool {
					env.RunPassWith(s)
					return flushtest.QueryText(t, env.DB, "SELECT count(*) FROM child") == fmt.Sprint(orphans)
				})
			}, m)
		})
	}
}

// Every 50th of 3,000 members or entries refers to a missing row.
func TestRowsWithoutParentsDoNotHoldUpOthers(t *testing.T) {
	t.Parallel()
	key := flushtest.Columns("name text")
	for name, tt := range map[string]struct {
		mapping flush.Mapping
		add     string // Lua code that adds child i
	}{
		"hash": {
			mapping: flush.Mapping{
				Keys: "child", Each: &flush.Each{Name: "{name}"}, Missing: flush.Keep, Table: "child",
				Key: key, Columns: flushtest.Columns("parent int64 value"),
			},
			add: "redis.call('HSET', 'child', 'c' .. i, parent)",
		},
		"stream": {
			mapping: flush.Mapping{
				Keys: "child", Source: flush.Streams, Table: "child", Key: key, Columns: flushtest.Columns("parent int64"),
			},
			add: "redis.call('XADD', 'child', '*', 'name', 'c' .. i, 'parent', parent)",
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mapping)
			env.Exec("CREATE TABLE parent (id bigint PRIMARY KEY); INSERT INTO parent VALUES (1)")
			env.Exec("CREATE TABLE child (name text PRIMARY KEY, parent bigint REFERENCES parent (id))")
			env.Do("EVAL", "for i = 1, 3000 do local parent = i % 50 == 0 and 2 or 1 "+tt.add+" end", 0)

			s := env.NewSession()
			env.RunPassWith(s)
			env.AssertRows("SELECT count(*) FROM child", fmt.Sprint(3000-3000/50))
			status := env.ReadStatus()
			assert.Equal(t, status.Waiting, 1)
			assert.Equal(t, status.Parked, 0)
			assert.Len(t, status.Pauses, 0)

			env.Exec("INSERT INTO parent VALUES (2)")
			env.WaitFor("the key is flushed", func() bool {
				env.RunPassWith(s)
				return flushtest.IsFlushed(env.ReadStatus())
			})
			env.AssertRows("SELECT count(*) FROM child", "3000")
		})
	}
}

func TestRejectedEntriesOfSQLQueueTakeFewTransactions(t *testing.T) {
	t.Parallel()
	const entries = 400
	const scattered = "n % 100 == 37"
	for _, c := range []struct {
		name, database, constraint string
		isBad                      string // a Lua condition on the entry's number
		value                      string // what the statement inserts as score, which is -n for a bad entry and else 1
		isLong                     bool
		maxPerBadEntry             int // transactions
	}{
		{
			name: "quoted row", database: "PostgreSQL", constraint: "CHECK (score > 0)",
			isBad: scattered, value: ":score", maxPerBadEntry: 5,
		},
		{
			name: "row by row", database: "SQLite", constraint: "CHECK (score > 0)",
			isBad: scattered, value: ":score", maxPerBadEntry: 5,
		},
		{
			name: "rejected commit", database: "PostgreSQL", constraint: "REFERENCES scores INITIALLY DEFERRED",
			isBad: scattered, value: ":score", isLong: true, maxPerBadEntry: 5,
		},
		{
			name: "first, last and consecutive entries", database: "PostgreSQL", constraint: "CHECK (score > 0)",
			isBad: "n <= 30 or n == 400", value: ":score", isLong: true, maxPerBadEntry: 4,
		},
		{
			// The key -37 is reported as 137, which is the number of a valid entry.
			name: "error points to a valid entry", database: "PostgreSQL", constraint: "REFERENCES scores",
			isBad: "n == 37", value: "CASE WHEN :score < 0 THEN 100 - :score ELSE 1 END", isLong: true, maxPerBadEntry: 15,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if c.isLong {
				testcost.Long(t, "more kinds of rejected entries")
			}
			env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, c.database), flushtest.StartRedis(t), flush.Mapping{
				Name: "games", Keys: "games", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true,
				Values: flushtest.Columns("n int64", "score int64"),
				SQL:    []string{"INSERT INTO games SELECT count(*), :n, " + c.value + " FROM games"},
			})
			env.Exec("CREATE TABLE scores (id bigint PRIMARY KEY)", "INSERT INTO scores VALUES (1)",
				"CREATE TABLE games (place bigint, n bigint, score bigint "+c.constraint+")")
			env.Do("EVAL", `for n = 1, ARGV[1] do
				local isBad = `+c.isBad+`
				redis.call('RPUSH', 'games', cjson.encode({n = n, score = isBad and -n or 1}))
				if not isBad then redis.call('RPUSH', 'valid', n) end
			end`, 0, entries)
			valid := env.Redis.LRange(t.Context(), "valid", 0, -1).Val()
			bad := entries - len(valid)
			transactions, sent := 0, 0
			session := env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) {
				cfg.Batch = entries
				cfg.Trace.Transaction = func(tx flush.TransactionTrace) {
					transactions++
					sent += tx.Tables["games"].Taken
				}
			}))

			env.PassUntilIdle(session)

			env.AssertRows("SELECT n FROM games ORDER BY place", strings.Join(valid, ";"))
			env.AssertRows("SELECT count(*) FROM lockkeeper_parked", fmt.Sprint(bad))
			assert.LessOrEqual(t, transactions, 1+bad*c.maxPerBadEntry, "transactions")
			assert.LessOrEqual(t, sent, 10*entries, "entries sent to the database")
		})
	}
}
