package dialect_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestOmittedColumnIsDistinguishedFromNull(t *testing.T) {
	storetest.ForDatabases(t, []string{"SQLite", "PostgreSQL"}, func(t *testing.T, place storetest.Database) {
		db := openLive(t, place)
		db.exec("CREATE TABLE t (v text, kind text NOT NULL)", "INSERT INTO t VALUES ('a', 'b')",
			`CREATE TABLE "Odd t" (v text, "Odd kind" text NOT NULL)`,
			"CREATE TABLE computed (v text, kind text NOT NULL GENERATED ALWAYS AS (v) STORED)")
		if db.isOneOf(onPostgres) {
			db.exec("CREATE TABLE parted (LIKE t) PARTITION BY LIST (v)", "CREATE TABLE part PARTITION OF parted DEFAULT",
				"CREATE TABLE filled (LIKE t)",
				"CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.kind = NEW.v; RETURN NEW; END'",
				"CREATE TRIGGER fill BEFORE INSERT ON filled FOR EACH ROW EXECUTE FUNCTION fill()",
				"CREATE FUNCTION other() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.v = lower(NEW.v); RETURN NEW; END'",
				"CREATE TRIGGER other BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION other()")
		}

		for _, c := range []struct {
			on        dialectSet
			text      string
			isOmitted bool
		}{
			{on: onPostgres | onSQLite, text: "INSERT INTO T AS x (V) SELECT :s", isOmitted: true},
			{on: onPostgres | onSQLite, text: `INSERT INTO "Odd t" (v) VALUES (:s)`, isOmitted: true},
			{on: onPostgres, text: "INSERT INTO public.t VALUES (coalesce(:s, ''))", isOmitted: true},
			{on: onPostgres, text: "INSERT INTO parted (v) VALUES (:s)", isOmitted: true},
			{on: onPostgres, text: "WITH added AS (INSERT INTO t (v) VALUES (:s)) SELECT kind FROM t", isOmitted: true},

			{on: onPostgres | onSQLite, text: "INSERT INTO t (v, KIND) VALUES (:s, :none)"},
			{on: onPostgres | onSQLite, text: "INSERT INTO t VALUES ((:s), (:none))"},
			{on: onPostgres | onSQLite, text: "INSERT INTO t SELECT :s, :none"},
			{on: onPostgres | onSQLite, text: "INSERT INTO computed (v) VALUES (:none)"},
			{on: onPostgres | onSQLite, text: "UPDATE t SET kind = :none"},
			{on: onPostgres, text: "INSERT INTO t (SELECT :s, :none)"},
			{on: onPostgres, text: "INSERT INTO filled (v) VALUES (:none)"},
		} {
			if !db.isOneOf(c.on) {
				continue
			}
			t.Run(c.text, func(t *testing.T) {
				db := db.withT(t)
				statements, err := db.probeStatements(c.text)
				db.requireNoError(err)

				rejection := db.runStatements(make([][]any, 1), c.text)
				db.assertRejected(rejection, dialect.BadRow, "kind")

				err = statements.CheckOmittedColumn(t.Context(), db.pool, rejection)
				assert.Equal(t, err != nil, c.isOmitted, err)
			})
		}
	})
}
