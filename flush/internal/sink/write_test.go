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
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A reader sees all elements of a key from one write, never a mix of two.
func TestReplacedTogether(t *testing.T) {
	t.Parallel()
	const tagSet = 5 // the index of the mapping for tags:{id}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		const size, turns = 12, 30
		replaceSet(env, "tags:1", 0, size)
		session := env.NewSession()
		env.RunPassWith(session)

		for turn := range turns {
			replaceSet(env, "tags:1", turn+1, size)
			passed := make(chan error, 1)
			go func() {
				_, err := session.Pass(t.Context())
				passed <- err
			}()
			for isLast := false; !isLast && !t.Failed(); {
				isLast = len(passed) > 0
				env.AssertRows("SELECT count(*), count(DISTINCT substr(tag, 1, 3)) FROM tag", fmt.Sprint(size, " 1"))
			}
			require.NoError(t, <-passed)
		}
	}, flushtest.AllSources()[tagSet])
}

// replaceSet replaces a set in one step, by elements that contain the number of this turn.
func replaceSet(env *flushtest.Env, key string, turn, size int) {
	env.T.Helper()
	env.DoInTransaction(func(p redis.Pipeliner) {
		p.Del(env.T.Context(), key)
		for i := range size {
			p.SAdd(env.T.Context(), key, fmt.Sprintf("%03d-%d", turn, i))
		}
		p.SAdd(env.T.Context(), env.Keys().Changed, key)
	})
}

// countUpdates creates the table audit, which gets a row for each update of a row of the table.
func countUpdates(env *flushtest.Env, table string) {
	storetest.Exec(env.T, env.DB, "CREATE TABLE IF NOT EXISTS audit (n int)")
	trigger := "CREATE TRIGGER audit_" + table + " AFTER UPDATE ON " + table + " FOR EACH ROW "
	if env.Database.Kind != sqlfence.Postgres {
		storetest.Exec(env.T, env.DB, trigger+"BEGIN INSERT INTO audit VALUES (1); END")
		return
	}
	storetest.Exec(env.T, env.DB, "CREATE OR REPLACE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS "+
		"'BEGIN INSERT INTO audit VALUES (1); RETURN NEW; END'")
	storetest.Exec(env.T, env.DB, trigger+"EXECUTE FUNCTION audit()")
}

func TestRowDecidesWhetherItIsWritten(t *testing.T) {
	t.Parallel()
	now := flush.Now
	id := flushtest.Players().Key
	clock := flush.Column{Name: "seen", Type: flush.Timestamp, Default: &now, StoredIn: "UTC"}
	mirror := flushtest.Players()
	mirror.Columns = append(mirror.Columns, clock,
		flush.Column{Name: "doc", Type: flush.JSON}, flush.Column{Name: "share", Type: flush.Float64})
	ranks := flush.Mapping{
		Keys: "ranks:{id}", Source: flush.SortedSets, Table: "ranks", Create: true, Key: id,
		Columns: []flush.Column{{Name: "member", Type: flush.Text}, {Name: "score", Type: flush.Int64}},
	}
	board := flush.Mapping{
		Keys: "board", Source: flush.SortedSets, Each: &flush.Each{Name: "{id}"}, Missing: flush.Keep, Table: "board", Create: true,
		Key: id, Columns: []flush.Column{{Name: "score", Type: flush.Int64}, clock},
	}
	best := flush.Mapping{
		Keys: "best", Each: &flush.Each{Name: "{id}"}, Take: true, Table: "best", Create: true, Key: id,
		Columns: []flush.Column{{Name: "n", Field: "value", Type: flush.Int64, Merge: flush.Max}},
	}
	visits := flush.Mapping{
		Keys: "visit:{id}", Source: flush.Strings, Table: "visit", Create: true, Key: id,
		Columns: []flush.Column{{Name: "seen", Type: flush.Timestamp, Constant: &now}},
	}

	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		for _, m := range env.Config.Mappings {
			countUpdates(env, m.Table)
		}
		session := env.NewSession()
		assertUpdates := func(updates int, key string, command ...string) {
			t.Helper()
			_, err := env.Producer.Do(t.Context(), key, command[0], command[1:]...)
			env.RequireNoError(err)
			env.PassUntilIdle(session)
			env.AssertRows("SELECT count(*) FROM audit", fmt.Sprint(updates))
			storetest.Exec(t, env.DB, "DELETE FROM audit")
		}

		assertUpdates(0, "player:1", "HSET", "points", "1", "doc", `{"b": 1,  "a": 2}`, "share", "0.1")
		time.Sleep(2 * time.Millisecond)               // so that the clock has moved
		assertUpdates(1, "player:1", "EXPIRE", "1000") // the application's own mark sets the time
		_, err := env.NewEngine(env.Conn, nil).Resync(t.Context(), "player", nil)
		env.RequireNoError(err)
		assertUpdates(0, "best", "DEL") // a worker's mark does not
		assertUpdates(1, "player:1", "HSET", "points", "2")
		assertUpdates(1, "player:1", "HSET", "seen", "2020-01-01T00:00:00Z") // an explicit value, not the default

		assertUpdates(0, "ranks:1", "ZADD", "1", "a", "2", "b", "3", "c")
		assertUpdates(1, "ranks:1", "ZADD", "5", "a")
		assertUpdates(0, "ranks:1", "ZREM", "b")
		env.AssertRows("SELECT member, score FROM ranks ORDER BY member", "a 5;c 3")

		assertUpdates(0, "best", "HSET", "1", "5")
		assertUpdates(0, "best", "HSET", "1", "4")
		assertUpdates(1, "best", "HSET", "1", "6")

		assertUpdates(0, "visit:1", "SET", "x")
		assertUpdates(1, "visit:1", "SET", "x") // the mapping has no other column

		assertUpdates(0, "board", "ZADD", "1", "1", "2", "2", "3", "3")
		session = env.NewSession()
		assertUpdates(1, "board", "ZINCRBY", "1", "1")
		storetest.Exec(t, env.DB, "DELETE FROM board WHERE id = 2")
		assertUpdates(1, "board", "ZINCRBY", "1", "1")
		env.AssertRows("SELECT score FROM board ORDER BY id", "3;2;3")
	}, mirror, ranks, board, best, visits)
}

func TestCommitIsDurable(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "log", Source: flush.Lists, Take: true, Name: "log",
		Values: []flush.Column{{Name: "value", Type: flush.Text}},
		SQL:    []string{"INSERT INTO log VALUES (:value, current_setting('synchronous_commit'))"},
	}
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		storetest.Exec(t, env.DB, "CREATE TABLE log (session text, flush text)")
		db := env.Database.Open(t)
		db.SetMaxOpenConns(1)
		env.Sink = env.NewSink(db)

		for _, setting := range []string{"off", "remote_apply"} {
			storetest.Exec(t, db, "SET synchronous_commit = "+setting)
			env.Do("RPUSH", "log", setting)
			env.RunPass()
		}

		env.AssertRows("SELECT * FROM log ORDER BY 1", "off on;remote_apply remote_apply")
	}, m)
}

// A plain upsert consumes an auto-increment ID even if its row already exists
// (https://codehunter.cc/a/php/mysql-insert-on-duplicate-update-adds-one-to-the-autoincrement).
func TestUpdatesUseNoIDs(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ server, before, column string }{
		{server: "PostgreSQL", column: "serial PRIMARY KEY"},
		{server: "PostgreSQL behind a pooler", column: "int GENERATED ALWAYS AS IDENTITY"},
		{
			server: "PostgreSQL", before: "CREATE SEQUENCE s; CREATE DOMAIN ticket AS text DEFAULT nextval('s')",
			column: "ticket",
		},
		{
			server: "PostgreSQL",
			before: "CREATE SEQUENCE s; CREATE FUNCTION draw() RETURNS bigint LANGUAGE sql AS $$ SELECT nextval('s') $$",
			column: "bigint DEFAULT draw()",
		},
		{server: "MariaDB", column: "INT AUTO_INCREMENT PRIMARY KEY"},
		{server: "MariaDB", before: "CREATE SEQUENCE s", column: "INT DEFAULT NEXT VALUE FOR s"},
		{server: "MySQL", column: "INT AUTO_INCREMENT, KEY (n)"},
		{server: "SQLite", column: "INTEGER PRIMARY KEY AUTOINCREMENT"},
	} {
		t.Run(c.server+" "+c.column, func(t *testing.T) {
			env := newLadder(t, c.server, c.before, "CREATE TABLE ladder ("+ladderColumns+", n "+c.column+", UNIQUE (id, who))")

			for i, member := range []string{"a", "b", "a", "c", "b"} {
				env.DoMarked("ladder:1", "ZADD", fmt.Sprint(i), member)
				env.RunPass()
			}

			env.Exec("INSERT INTO ladder (id, who, score) VALUES (2, 'own', 0)")
			env.AssertRows("SELECT n, who, round(score) FROM ladder ORDER BY n", "1 a 2;2 b 4;3 c 3;4 own 0")
		})
	}
}

// The names are SQL keywords, contain capitals, or have the maximum length.
func TestKeywordsWorkAsNames(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	long := strings.Repeat("x", 63)
	orders := flush.Mapping{
		Keys: "order:{from}:{User}", Table: "order", Create: true,
		Key: []flush.Column{{Name: "from", Type: flush.Int64}, {Name: "User", Type: flush.Text}},
		Columns: []flush.Column{
			{Name: "select", Type: flush.Text}, {Name: "GROUP", Type: flush.Int64}, {Name: long, Type: flush.Bool},
		},
	}
	values := flush.Mapping{
		Keys: "values:{key}", Table: long, Create: true, Source: flush.SortedSets,
		Key: []flush.Column{{Name: "key", Type: flush.Int64}},
		Columns: []flush.Column{
			{Name: "table", Field: "member", Type: flush.Text}, {Name: "Limit", Field: "score", Type: flush.Float64},
		},
	}

	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		assert.NoError(t, env.Sink.CheckTables(t.Context()))
		session := env.NewSession()
		for i := range 3 {
			env.SetMarked(fmt.Sprintf("order:%d:u", i), "select", "s", "GROUP", "1", long, "yes")
			env.DoMarked(fmt.Sprintf("values:%d", i), "ZADD", "1", "a", "2", "b")
		}
		env.RunPassWith(session)

		env.DeleteMarked("order:1:u")
		env.DeleteMarked("values:1")
		env.SetMarked("order:2:u", "select", "new")
		env.DoMarked("values:2", "ZREM", "a")

		plan, err := env.NewEngine(env.Conn, nil).Plan(t.Context(), env.Sink, flush.PlanOptions{})
		require.NoError(t, err)
		assert.Equal(t, plan.Tables[0].Delete, 1)
		assert.Equal(t, plan.Tables[1].Update, 1)

		env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 4, Upserts: 2, Deletes: 2})
		for table, report := range env.Verify(flush.VerifyOptions{}) {
			assert.Equal(t, report.Same, 2, table)
			assert.Equal(t, report.Rows, 2, table)
			assert.Equal(t, report.Differ+report.Orphans, 0, table)
		}
	}, orders, values)
}
