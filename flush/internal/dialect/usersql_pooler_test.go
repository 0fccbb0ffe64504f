package dialect_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// A cachingPooler does what PgBouncer does with max_prepared_statements: it closes no statement, and prepares each text
// only once in a session. https://www.pgbouncer.org/config.html#max_prepared_statements
type cachingPooler struct{ driver.Connector }

type cachingConn struct{ *stdlib.Conn }

type cachedStatement struct{ *stdlib.Stmt }

func (p cachingPooler) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := p.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return cachingConn{conn.(*stdlib.Conn)}, nil
}

func (c cachingConn) PrepareContext(ctx context.Context, text string) (driver.Stmt, error) {
	statement, err := c.Conn.PrepareContext(ctx, text)
	if err != nil {
		return nil, err
	}
	return cachedStatement{statement.(*stdlib.Stmt)}, nil
}

func (cachedStatement) Close() error { return nil }

// behindCachingPooler returns one session behind such a pooler, and the database itself.
func behindCachingPooler(t *testing.T) (pooled, direct *liveDB) {
	direct = openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
	cfg, err := pgx.ParseConfig(direct.database.URL)
	require.NoError(t, err)
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec
	pool := sql.OpenDB(cachingPooler{stdlib.GetConnector(*cfg)})
	pool.SetMaxOpenConns(1)
	t.Cleanup(func() { require.NoError(t, pool.Close()) })
	return &liveDB{direct.DB, t, direct.database, pool}, direct
}

func TestStatementsDoNotFillThePoolersCache(t *testing.T) {
	t.Parallel()
	db, _ := behindCachingPooler(t)
	db.exec("CREATE TABLE t (n bigint CHECK (n > 0), s text)")
	const insert = "INSERT INTO t VALUES (:n, :s)"
	const count = "SELECT count(*) FROM pg_prepared_statements"
	round := func() {
		db.requireNoError(db.runStatements([][]any{{int64(1)}}, insert))
		db.requireNoError(db.runStatements(slices.Repeat([][]any{{int64(1)}}, 30), insert))
		db.assertRejected(db.runStatements([][]any{{int64(0)}}, insert), dialect.BadRow, "check constraint")
	}

	round()
	kept := storetest.QueryValue[string](t, db.pool, count)
	round()

	db.assertQuery(count, kept)
	db.assertQuery("SELECT count(*) FROM t", "62")
}

func TestCachedStatementsSurviveMigration(t *testing.T) {
	t.Parallel()
	db, direct := behindCachingPooler(t)
	db.exec(`CREATE TABLE "T" (s integer)`)
	s, err := db.probeStatements(`INSERT INTO "T" VALUES (:s)`)
	db.requireNoError(err)
	run := func(text string) error {
		_, row := sampleParams(int64(1), text)
		return db.commit(func(tx *sql.Tx) error { return s.Run(t.Context(), tx, [][]any{row}, dialect.Locking{}) })
	}

	db.requireNoError(run("1"))
	direct.exec(`ALTER TABLE "T" ALTER s TYPE numeric`)
	db.requireNoError(run("1.5"))

	migration, err := direct.pool.BeginTx(t.Context(), nil)
	db.requireNoError(err)
	_, err = migration.Exec(`ALTER TABLE "T" ALTER s TYPE text`)
	db.requireNoError(err)
	waiting := make(chan error)
	go func() { waiting <- run("007") }()
	direct.database.WaitForBlockedSession(t, direct.pool)
	db.requireNoError(migration.Commit())

	db.assertRejected(<-waiting, dialect.Transient, "was altered")
	db.requireNoError(run("007"))
	db.assertQuery(`SELECT string_agg(s, ' ' ORDER BY s) FROM "T"`, "007 1 1.5")
}
