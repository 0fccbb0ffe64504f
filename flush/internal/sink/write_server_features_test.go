package sink_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// With this setting, locking a row that has changed since the transaction's first read fails with error 1020:
// https://mariadb.com/docs/server/server-usage/storage-engines/innodb/innodb-system-variables#innodb_snapshot_isolation
func TestConcurrentUpdateUnderSnapshotIsolation(t *testing.T) {
	t.Parallel()
	counters := flushtest.CounterCases()
	readThenWrite := counters["sql"].Mapping
	readThenWrite.SQL = nil
	readThenWrite.Func = func(ctx context.Context, tx *sql.Tx, _ []flush.Entry) error {
		var n int
		if err := tx.QueryRowContext(ctx, "SELECT n FROM counts WHERE id = 1").Scan(&n); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, "UPDATE counts SET n = ? WHERE id = 1", n+5)
		return err
	}

	for name, tt := range map[string]struct {
		mapping   flush.Mapping
		want      string
		wantRetry bool
	}{
		"table":                         {mapping: counters["added"].Mapping, want: "105"},
		"sql":                           {mapping: counters["sql"].Mapping, want: "1005"},
		"a Func doesn't lose an update": {mapping: readThenWrite, want: "105", wantRetry: true},
	} {
		t.Run(name, func(t *testing.T) {
			database := storetest.NewDatabase(t, "MariaDB")
			application := database.Open(t)
			if _, err := application.ExecContext(t.Context(), "DO @@innodb_snapshot_isolation"); err != nil {
				t.Skip("the server lacks innodb_snapshot_isolation:", err)
			}
			database.Options = "innodb_snapshot_isolation=ON"

			// The first mapping takes the transaction's snapshot, and then has the application update the row.
			attempts := 0
			first := readThenWrite
			first.Keys = "first"
			first.Name = "first"
			first.Func = func(ctx context.Context, tx *sql.Tx, _ []flush.Entry) error {
				attempts++
				if _, err := tx.ExecContext(ctx, "SELECT count(*) FROM counts"); err != nil {
					return err
				}
				_, err := application.ExecContext(ctx, "UPDATE counts SET n = 100 WHERE id = 1")
				return err
			}
			env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), first, tt.mapping)
			env.Config.Batch = 100
			env.CreateCounts()
			env.Do("HSET", "first", 1, 1)
			env.Do("HSET", "n", 1, 5)

			env.RunPass()

			env.AssertRows("SELECT n FROM counts WHERE id = 1", tt.want)
			assert.Equal(t, attempts > 1, tt.wantRetry, "attempts:", attempts)
		})
	}
}

// Unlike statement_timeout, this timeout ends the session, and can expire between two statements:
// https://www.postgresql.org/docs/17/runtime-config-client.html#GUC-TRANSACTION-TIMEOUT
func TestTransactionTimeoutSplitsAFixedBatch(t *testing.T) {
	t.Parallel()
	slowSQL := flush.Mapping{
		Keys: "log", Source: flush.Lists, Take: true, Name: "slow", Values: flushtest.Columns("n int64 value"),
		SQL: []string{"INSERT INTO slow SELECT CAST(:n AS bigint) FROM pg_sleep(0.2)"},
	}
	slowFunc := slowSQL
	slowFunc.SQL = nil
	slowFunc.Func = func(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO slow VALUES ($1)", len(entries))
		time.Sleep(time.Duration(len(entries)) * 200 * time.Millisecond)
		return err
	}

	for name, m := range map[string]flush.Mapping{"during a statement": slowSQL, "between statements": slowFunc} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			database := storetest.NewPostgresWith(t, "transaction_timeout", 17)
			env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), m)
			env.Exec("CREATE TABLE slow (n bigint)")
			database.Options = "transaction_timeout=3s"
			env.Sink = env.NewSink(database.Open(t))
			env.Config.Batch = 100
			env.DoMany(16, func(int) []any { return []any{"RPUSH", "log", 1} })

			env.RunPass()

			env.AssertRows("SELECT sum(n) FROM slow", "16")
		})
	}
}

// lib/pq 1.10.9 replaces every FATAL error, including transaction_timeout's, with driver.ErrBadConn: see its error.go.
func TestSlowTransactionThatLosesItsConnectionIsSplit(t *testing.T) {
	testcost.Long(t, "each lost connection takes a second")
	t.Parallel()
	slow := flush.Mapping{
		Keys: "log", Source: flush.Lists, Take: true, Name: "slow", Values: flushtest.Columns("n int64 value"),
		Func: func(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
			if len(entries) > 8 {
				time.Sleep(time.Second)
				return driver.ErrBadConn
			}
			_, err := tx.ExecContext(ctx, "INSERT INTO slow VALUES ($1)", len(entries))
			return err
		},
	}
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t), slow)
	env.Exec("CREATE TABLE slow (n bigint)")
	env.Config.Batch = 100
	env.DoMany(16, func(int) []any { return []any{"RPUSH", "log", 1} })
	session := env.NewSession()

	for range 2 {
		_, err := session.Pass(t.Context())
		assert.ErrorIs(t, err, driver.ErrBadConn)
	}
	env.RunPassWith(session)

	env.AssertRows("SELECT sum(n) FROM slow", "16")
}

func TestFailoverKeepsAFixedBatch(t *testing.T) {
	testcost.Long(t, "each lost connection takes a second")
	t.Parallel()
	for name, tt := range map[string]struct {
		entries, losses int // in each failover
		readOnly        bool
	}{
		"one lost connection": {entries: 4, losses: 1},
		"a single entry":      {entries: 1, losses: 2},
		"a read-only server":  {entries: 4, losses: 2, readOnly: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var isFailingOver bool
			var lastSize int
			distant := flush.Mapping{
				Keys: "log", Source: flush.Lists, Take: true, Name: "log", Values: flushtest.Columns("n int64 value"),
				Func: func(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
					lastSize = len(entries)
					time.Sleep(time.Second)
					if !isFailingOver {
						return nil
					}
					if !tt.readOnly {
						return driver.ErrBadConn
					}
					// Like go-sql-driver/mysql with rejectReadOnly, but without reconfiguring a shared server.
					_, err := tx.ExecContext(ctx, "SET TRANSACTION READ ONLY; CREATE TABLE refused ()")
					return errors.Join(err, driver.ErrBadConn)
				},
			}
			env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t), distant)
			env.Config.Batch = 100
			session := env.NewSession()
			push := func(int) []any { return []any{"RPUSH", "log", 1} }

			const failovers, backlog = 2, 8
			for range failovers {
				env.DoMany(tt.entries, push)
				isFailingOver = true
				for range tt.losses {
					_, err := session.Pass(t.Context())
					assert.ErrorIs(t, err, driver.ErrBadConn)
				}
				isFailingOver = false
				env.RunPassWith(session)
			}
			env.DoMany(backlog, push)
			env.RunPassWith(session)

			assert.Equal(t, lastSize, backlog)
		})
	}
}

// The catalog lists a named ROW END column in each unique index: https://mariadb.com/kb/en/system-versioned-tables/
func TestMirrorOfSystemVersionedTable(t *testing.T) {
	t.Parallel()
	players := flushtest.Players()
	players.Create = false
	players.Absent = flush.AbsentNull
	for _, index := range []string{"PRIMARY KEY", "UNIQUE"} {
		t.Run("MariaDB/"+index, func(t *testing.T) {
			env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "MariaDB"), flushtest.StartRedis(t), players)
			env.Exec(`CREATE TABLE player (id BIGINT NOT NULL ` + index + `, name TEXT, score BIGINT,
				since TIMESTAMP(6) GENERATED ALWAYS AS ROW START, till TIMESTAMP(6) GENERATED ALWAYS AS ROW END,
				PERIOD FOR SYSTEM_TIME (since, till)) WITH SYSTEM VERSIONING`)

			for _, points := range []string{"1", "2"} {
				env.SetMarked("player:1", "name", "Ann", "points", points)
				env.RunPass()
			}

			assert.NoError(t, env.Sink.CheckMappings(t.Context()))
			env.AssertRows("SELECT score FROM player", "2")
			env.AssertNoDifference()
		})
	}
}

// Such a key is an exclusion constraint, which ON CONFLICT DO UPDATE doesn't support:
// https://www.postgresql.org/docs/18/sql-insert.html#SQL-ON-CONFLICT
func TestErrorNamesPrimaryKeyWithoutOverlaps(t *testing.T) {
	t.Parallel()
	prices := flush.Mapping{
		Keys: "price:{id}:{during}", Table: "prices",
		Key: flushtest.Columns("id int64", "during text"), Columns: flushtest.Columns("price int64"),
	}
	env := flushtest.NewEnvOn(t, storetest.NewPostgresWith(t, "WITHOUT OVERLAPS", 18), flushtest.StartRedis(t), prices)
	env.Exec("CREATE EXTENSION btree_gist",
		"CREATE TABLE prices (id bigint, during int4range, price bigint, PRIMARY KEY (id, during WITHOUT OVERLAPS))")
	env.SetMarked("price:1:[1,5)", "price", "5")

	env.RunPass()

	env.AssertContains(env.ReadStatus(), "WITHOUT OVERLAPS")

	env.Exec("CREATE UNIQUE INDEX as_advised ON prices (id, during)")
	assert.NoError(t, env.Sink.CheckMappings(t.Context()))
	env.Resume("prices")
	env.PassUntilFlushed(env.NewSession())

	env.AssertRows("SELECT price FROM prices", "5")
}
