package flush_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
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

// timeoutsSQL returns an expression for the session's idle timeout and, on MySQL and MariaDB, its lock timeout.
func timeoutsSQL(env *flushtest.Env) string {
	if env.Database.Kind == sqlfence.Postgres {
		return "current_setting('idle_in_transaction_session_timeout')"
	}
	return "concat(@@wait_timeout, ' ', @@innodb_lock_wait_timeout)"
}

// viewsWithFunc returns a mapping that passes the fields of the hash n to write.
func viewsWithFunc(write flush.WriteFunc) flush.Mapping {
	return flush.Mapping{
		Name: "views", Keys: "n", Each: &flush.Each{Name: "{id}"}, Take: true,
		Values: flushtest.Columns("id int64", "n int64 value"), Func: write,
	}
}

// recordFenceTimeouts makes each update of lockkeeper_fence insert the session's timeouts into the table seen.
func recordFenceTimeouts(env *flushtest.Env) {
	env.Exec("CREATE TABLE seen (timeouts VARCHAR(40))")
	insert := "INSERT INTO seen VALUES (" + timeoutsSQL(env) + ")"
	const trigger = "CREATE TRIGGER record AFTER UPDATE ON lockkeeper_fence FOR EACH ROW "
	if env.Database.Kind != sqlfence.Postgres {
		env.Exec(trigger + insert)
		return
	}
	env.Exec("CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "+insert+"; RETURN NULL; END $$",
		trigger+"EXECUTE FUNCTION record()")
}

func TestTimeoutsApplyOnlyToTheFlush(t *testing.T) {
	t.Parallel()
	const postgresOption = "idle_in_transaction_session_timeout="
	for _, c := range []struct{ name, database, options, own, want string }{
		{name: "default", database: "PostgreSQL", own: "0", want: "30s"},
		{name: "longer", database: "PostgreSQL", options: postgresOption + "1h", own: "1h", want: "30s"},
		{name: "shorter", database: "PostgreSQL", options: postgresOption + "25s", own: "25s", want: "25s"},
		{name: "default", database: "MariaDB", own: "28800 50", want: "30 3"},
		{name: "default", database: "MySQL", own: "28800 50", want: "30 3"},
		{name: "longer", database: "MySQL", options: "wait_timeout=99&innodb_lock_wait_timeout=7", own: "99 7", want: "30 3"},
		{name: "one shorter", database: "MariaDB", options: "innodb_lock_wait_timeout=1", own: "28800 1", want: "30 1"},
		{name: "recommended", database: "MariaDB", options: "wait_timeout=25&innodb_lock_wait_timeout=5", own: "25 5", want: "25 5"},
	} {
		t.Run(c.name+" on "+c.database, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{c.database}, func(t *testing.T, env *flushtest.Env) {
				selectTimeouts := "SELECT " + timeoutsSQL(env)
				var inWrite, inOwnWrite string
				env.EditMappings(viewsWithFunc(func(ctx context.Context, tx *sql.Tx, _ []flush.Entry) error {
					return tx.QueryRowContext(ctx, selectTimeouts).Scan(&inWrite)
				}))
				pool := openPool(env, c.options)
				pool.SetMaxOpenConns(1)
				env.Sink = env.NewSink(pool)
				_, err := env.Sink.Identity(t.Context()) // its update is no part of a claim
				require.NoError(t, err)
				recordFenceTimeouts(env)

				_, err = env.Sink.Claim(t.Context(), "other", storetest.NewHolder(1))
				require.NoError(t, err)
				inClaim := flushtest.QueryText(t, env.DB, "SELECT timeouts FROM seen")
				env.Do("HSET", "n", 1, 5)
				env.PassUntilIdle(env.NewSession())
				ownClaim := storetest.RequireClaim(t, env.Database.NewFenceStore(t, pool), storetest.NewHolder(1))
				require.NoError(t, ownClaim.Write(t.Context(), func(ctx context.Context, tx *sql.Tx) error {
					return tx.QueryRowContext(ctx, selectTimeouts).Scan(&inOwnWrite)
				}))

				assert.Equal(t, inClaim, c.want, "in the job's claim")
				assert.Equal(t, inWrite, c.want, "in the job's write")
				assert.Equal(t, inOwnWrite, c.own, "in the application's fenced write")
			})
		})
	}
}

func TestFailedWriteLeavesNoTimeouts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		fail func(cancel context.CancelFunc) error
	}{
		{name: "error", fail: func(context.CancelFunc) error { return errors.New("rejected") }},
		{name: "panic", fail: func(context.CancelFunc) error { panic("rejected") }},
		{name: "cancellation", fail: func(cancel context.CancelFunc) error { cancel(); return nil }},
	} {
		t.Run(c.name, func(t *testing.T) {
			flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				wasCalled := false
				env.EditMappings(viewsWithFunc(func(context.Context, *sql.Tx, []flush.Entry) error {
					wasCalled = true
					return c.fail(cancel)
				}))
				pool := openPool(env, "")
				pool.SetMaxOpenConns(1)
				env.Sink = env.NewSink(pool)
				before := flushtest.QueryText(t, pool, "SELECT "+timeoutsSQL(env))
				env.Do("HSET", "n", 1, 5)

				_, _ = env.NewSession().Pass(ctx) // only the cancellation fails the pass

				require.True(t, wasCalled)
				assert.Equal(t, flushtest.QueryText(t, pool, "SELECT "+timeoutsSQL(env)), before)
			})
		})
	}
}

// A refusingProxy is a connector whose connections turn the statements that set timeouts into a server error.
type refusingProxy struct {
	driver.Connector
	refusals atomic.Int32
}

// serverConn lists the methods that the connections of pgx and go-sql-driver/mysql have in common.
type serverConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ExecerContext
	driver.QueryerContext
	driver.NamedValueChecker
}

type refusingConn struct {
	serverConn
	proxy *refusingProxy
}

func (p *refusingProxy) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := p.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return refusingConn{serverConn: conn.(serverConn), proxy: p}, nil
}

func (c refusingConn) ExecContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Result, error) {
	if strings.Contains(text, "SESSION wait_timeout") || strings.Contains(text, "idle_in_transaction") {
		c.proxy.refusals.Add(1)
		text = "SET unsupported_setting = 1"
	}
	return c.serverConn.ExecContext(ctx, text, args)
}

func TestFlushContinuesIfTimeoutsAreRefused(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		_, source := dataSource(env, "")
		connector, err := env.DB.Driver().(driver.DriverContext).OpenConnector(source)
		require.NoError(t, err)
		proxy := &refusingProxy{Connector: connector}
		pool := sql.OpenDB(proxy)
		defer func() { _ = pool.Close() }()
		env.Sink = env.NewSink(pool)
		env.CreateCounts()
		env.Do("HSET", "n", 1, 5, 2, 6, 3, 7)

		env.PassUntilIdle(env.NewSession())

		env.AssertRows(flushtest.SelectCounts, "5;6;7")
		assert.Greater(t, proxy.refusals.Load(), 0, "refused statements")
	}, flushtest.CounterCases()["added"].Mapping)
}

// rowLockMappings returns the three ways to add the fields of the hash n to the table counts on MySQL or MariaDB.
func rowLockMappings() map[string]flush.Mapping {
	withSQL := viewsWithFunc(nil)
	withSQL.NoRow = flush.NoRowDrop
	withSQL.SQL = []string{"UPDATE counts SET n = n + :n WHERE id = :id"}
	withFunc := viewsWithFunc(func(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
		for _, entry := range entries {
			_, err := tx.ExecContext(ctx, "UPDATE counts SET n = n + ? WHERE id = ?", entry.Values["n"], entry.Values["id"])
			if err != nil {
				return err
			}
		}
		return nil
	})
	return map[string]flush.Mapping{"table": flushtest.CounterCases()["added"].Mapping, "sql": withSQL, "func": withFunc}
}

func TestHeldRowDelaysOnlyItself(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "tests that wait for lock timeouts")
	for name, mapping := range rowLockMappings() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
				env.CreateCounts()
				appTx := env.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
				env.Do("HSET", "n", 1, 5, 2, 5, 3, 5)

				env.StartWorker("a", env.NewSink(openPool(env, "innodb_lock_wait_timeout=3600")), nil)

				env.WaitForRows(flushtest.SelectCounts, "5;0;5")
				require.NoError(t, appTx.Commit())
				env.WaitForRows(flushtest.SelectCounts, "5;5;5")
			}, mapping)
		})
	}
}

// Five sessions take turns to lock row 2 for half a second, so that each waits for two seconds.
func TestPopularRowIsWritten(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "tests that wait for lock timeouts")
	for name, mapping := range rowLockMappings() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
				env.CreateCounts()
				appPool := openPool(env, "")
				ctx, stop := context.WithCancel(t.Context())
				var sessions sync.WaitGroup
				defer sessions.Wait()
				defer stop()
				for range 5 {
					sessions.Go(func() {
						for ctx.Err() == nil {
							assert.NoError(t, holdRow(t.Context(), appPool, 500*time.Millisecond))
						}
					})
				}
				env.Database.WaitForBlockedSession(t, env.DB)
				env.Do("HSET", "n", 1, 5, 2, 5, 3, 5)

				env.StartWorker("a", env.NewSink(openPool(env, "")), nil)

				// The worker waits for 1, 2 and then 4 s, and pauses nine times as long after each failure.
				deadline := time.Now().Add(5 * time.Minute)
				for flushtest.QueryText(t, env.DB, flushtest.SelectCounts) != "5;5;5" && time.Now().Before(deadline) {
					time.Sleep(100 * time.Millisecond)
				}
				env.AssertRows(flushtest.SelectCounts, "5;5;5")
			}, mapping)
		})
	}
}

func holdRow(ctx context.Context, pool *sql.DB, d time.Duration) error {
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.ExecContext(ctx, "UPDATE counts SET note = 'popular' WHERE id = 2"); err != nil {
		return err
	}
	time.Sleep(d)
	return tx.Commit()
}
