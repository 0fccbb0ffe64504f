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
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// A keepingPooler does what PgBouncer does with max_prepared_statements: it closes no statement, and prepares each text
// only once in a session. https://www.pgbouncer.org/config.html#max_prepared_statements
type keepingPooler struct{ driver.Connector }

type keepingConn struct{ *stdlib.Conn }

type keptStatement struct{ *stdlib.Stmt }

func (p keepingPooler) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := p.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return keepingConn{conn.(*stdlib.Conn)}, nil
}

func (c keepingConn) PrepareContext(ctx context.Context, text string) (driver.Stmt, error) {
	statement, err := c.Conn.PrepareContext(ctx, text)
	if err != nil {
		return nil, err
	}
	return keptStatement{statement.(*stdlib.Stmt)}, nil
}

func (keptStatement) Close() error { return nil }

// behindKeepingPooler returns one session behind such a pooler, and the database itself.
func behindKeepingPooler(t *testing.T) (pooled, direct *liveDB) {
	direct = openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
	cfg, err := pgx.ParseConfig(direct.place.URL)
	direct.must(err)
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec
	pool := sql.OpenDB(keepingPooler{stdlib.GetConnector(*cfg)})
	pool.SetMaxOpenConns(1)
	t.Cleanup(func() { direct.must(pool.Close()) })
	return &liveDB{direct.DB, t, direct.place, pool}, direct
}

func TestStatementsDoNotFillThePoolersCache(t *testing.T) {
	t.Parallel()
	db, _ := behindKeepingPooler(t)
	db.exec("CREATE TABLE t (n bigint CHECK (n > 0), s text)")
	const insert, count = "INSERT INTO t VALUES (:n, :s)", "SELECT count(*) FROM pg_prepared_statements"
	round := func() {
		db.must(db.runStatements([][]any{{int64(1)}}, insert))
		db.must(db.runStatements(slices.Repeat([][]any{{int64(1)}}, 30), insert))
		db.expectRefusal(db.runStatements([][]any{{int64(0)}}, insert), dialect.BadRow, "check constraint")
	}
	round()
	kept := storetest.QueryValue[string](t, db.pool, count)
	round()
	db.expect(count, kept)
	db.expect("SELECT count(*) FROM t", "62")
}

func TestKeptStatementsFollowAMigration(t *testing.T) {
	t.Parallel()
	db, direct := behindKeepingPooler(t)
	db.exec(`CREATE TABLE "T" (s integer)`)
	s, err := db.probeStatements(`INSERT INTO "T" VALUES (:s)`)
	db.must(err)
	run := func(text string) error {
		_, row := sampleParams(int64(1), text)
		return db.commit(func(tx *sql.Tx) error { return s.Run(t.Context(), tx, [][]any{row}, dialect.Locking{}) })
	}
	db.must(run("1"))
	direct.exec(`ALTER TABLE "T" ALTER s TYPE numeric`)
	db.must(run("1.5"))

	migration, err := direct.pool.BeginTx(t.Context(), nil)
	db.must(err)
	_, err = migration.Exec(`ALTER TABLE "T" ALTER s TYPE text`)
	db.must(err)
	waiting := make(chan error)
	go func() { waiting <- run("007") }()
	direct.place.WaitForBlockedSession(t, direct.pool)
	db.must(migration.Commit())
	db.expectRefusal(<-waiting, dialect.Transient, "was altered")
	db.must(run("007"))
	db.expect(`SELECT string_agg(s, ' ' ORDER BY s) FROM "T"`, "007 1 1.5")
}
