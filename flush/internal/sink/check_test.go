package sink_test

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestSinkCheck(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		check := func() error { return errors.Join(env.Sink.Check(t.Context()), env.Sink.CheckTables(t.Context())) }
		assert.NoError(t, check())
		for _, tt := range []struct{ change, want string }{
			{"ALTER TABLE player DROP COLUMN score", "score"},
			{"DROP TABLE player", "player"},
			{"DROP TABLE lockkeeper_fence", "apply the migration"},
		} {
			storetest.Exec(t, env.DB, tt.change)
			assert.ErrorContains(t, check(), tt.want, tt.change)
		}
	})
}

// TestTableDoesNotFit: the check names a column that can never be written, with the remedy.
func TestTableDoesNotFit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ place, tables, column, want string }{
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v inet" + flushtest.VersionColumn, "v int64", `column "v" of table "old" has type inet, which does not accept the mapping's type int64: map it as text`},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v timestamptz" + flushtest.VersionColumn, "v int64", "map it as timestamp"},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v bytea" + flushtest.VersionColumn, "v text", "map it as bytes"},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn, "v bytes", "map it as text"},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v boolean" + flushtest.VersionColumn, "v int64", "map it as bool"},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, w INT, v INT GENERATED ALWAYS AS (w + 1) STORED" + flushtest.VersionColumn, "v int64", `column "v" of table "old" is a generated column`},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v INT GENERATED ALWAYS AS IDENTITY" + flushtest.VersionColumn, "v int64", "remove it from the mapping"},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v text, w text NOT NULL" + flushtest.VersionColumn, "v text", `column "w" of table "old" is NOT NULL`},
		{"PostgreSQL", "CREATE TABLE base (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn + "; CREATE VIEW old AS SELECT * FROM base", "v text", "is a view"},
		{"PostgreSQL", `CREATE TABLE "Old" (id BIGINT PRIMARY KEY, v text` + flushtest.VersionColumn, "v text", `there is no table "old": did you mean "Old"?`},
		{"PostgreSQL", `CREATE TABLE old (id BIGINT PRIMARY KEY, "V" text` + flushtest.VersionColumn, "v text", `has no column "v": did you mean "V"?`},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn, "V text", `has no column "V": did you mean "v"?`},
		{"MariaDB", "CREATE TABLE old (id BIGINT PRIMARY KEY, v INT" + flushtest.VersionColumn, "v timestamp", "has type int(11), which does not accept the mapping's type timestamp: map it as int64"},
		{"MariaDB", "CREATE TABLE old (id BIGINT PRIMARY KEY, v BIT(8)" + flushtest.VersionColumn, "v text", "map it as uint64"},
		{"MariaDB", "CREATE TABLE old (id BIGINT PRIMARY KEY, w INT, v INT AS (w + 1) VIRTUAL" + flushtest.VersionColumn, "v int64", `column "v" of table "old" is a generated column`},
		{"MariaDB", "CREATE TABLE old (id BIGINT PRIMARY KEY, w INT, v INT AS (w + 1) STORED" + flushtest.VersionColumn, "v int64", `column "v" of table "old" is a generated column`},
		{"MariaDB", "CREATE TABLE base (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn + "; CREATE VIEW old AS SELECT * FROM base", "v text", "is a view"},
		{"MySQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v INT" + flushtest.VersionColumn, "v timestamp", "has type int, which does not accept the mapping's type timestamp: map it as int64"},
		{"MySQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v BIT(8)" + flushtest.VersionColumn, "v text", "map it as uint64"},
		{"MySQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v JSON" + flushtest.VersionColumn, "v bytes", "map it as json"},
		{"MySQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, w INT, v INT AS (w + 1)" + flushtest.VersionColumn, "v int64", `column "v" of table "old" is a generated column`},
		{"MySQL", "CREATE TABLE base (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn + "; CREATE VIEW old AS SELECT * FROM base", "v text", "is a view"},
		{"MySQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v text, w INT NOT NULL INVISIBLE" + flushtest.VersionColumn, "v text", `column "w" of table "old" is NOT NULL`},
		{"MySQL", "SET sql_generate_invisible_primary_key = 1; CREATE TABLE old (id BIGINT, v text" + flushtest.VersionColumn, "v text", `has the primary key (my_row_id), but the mapping's key (id)`},
		{"SQLite", "CREATE TABLE old (id INTEGER PRIMARY KEY, w INT, v INT AS (w + 1)" + flushtest.VersionColumn, "v int64", `column "v" of table "old" is a generated column`},
		{"SQLite", "CREATE TABLE old (id INTEGER PRIMARY KEY, w INT, v INT AS (w + 1) STORED" + flushtest.VersionColumn, "v int64", `column "v" of table "old" is a generated column`},
		{"SQLite", "CREATE TABLE base (id INTEGER PRIMARY KEY, v text" + flushtest.VersionColumn + "; CREATE VIEW old AS SELECT * FROM base", "v text", "is a view"},
	} {
		t.Run(c.want, func(t *testing.T) {
			database := storetest.NewDatabase(t, c.place)
			db := database.Open(t)
			for statement := range strings.SplitSeq(c.tables, "; ") {
				storetest.Exec(t, db, statement)
			}
			name, typ, _ := strings.Cut(c.column, " ")
			sink, err := flush.NewSQL(db, database.Kind, []flush.Mapping{flushtest.OneColumnMapping("old", flush.Int64, name, flush.Type(typ))})
			require.NoError(t, err)
			err = sink.CheckTables(t.Context())
			require.ErrorContains(t, err, c.want, c.tables)
			assert.NotContains(t, err.Error(), "\n", c.tables)
		})
	}
}

// TestTableCannotBeWritten: a table has the right columns, but this user, or an upsert, can't write to it.
func TestTableCannotBeWritten(t *testing.T) {
	const table = "CREATE TABLE old (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn
	for _, c := range []struct{ what, place, statements, code string }{
		{"rights", "PostgreSQL", "DROP ROLE IF EXISTS reader; CREATE ROLE reader LOGIN; GRANT SELECT, INSERT ON old TO reader", "42501"},
		{"rights", "MariaDB", "CREATE OR REPLACE USER reader IDENTIFIED BY 'pw'; GRANT SELECT, INSERT ON old TO reader", "1142"},
		{"rights", "MySQL", "DROP USER IF EXISTS reader; CREATE USER reader IDENTIFIED BY 'pw'; GRANT SELECT, INSERT ON old TO reader", "1142"},
		{"rules", "PostgreSQL", "DROP ROLE IF EXISTS reader; CREATE ROLE reader LOGIN; GRANT ALL ON old TO reader; CREATE RULE r AS ON INSERT TO old DO ALSO SELECT 1", "0A000"},
	} {
		t.Run(c.place+" "+c.what, func(t *testing.T) {
			database := storetest.NewDatabase(t, c.place)
			admin := database.Open(t)
			for statement := range strings.SplitSeq(table+"; "+c.statements, "; ") {
				storetest.Exec(t, admin, statement)
			}
			u, err := url.Parse(database.URL)
			require.NoError(t, err)
			u.User = url.UserPassword("reader", "pw")
			database.URL = u.String()
			sink, err := flush.NewSQL(database.Open(t), database.Kind, []flush.Mapping{flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text)})
			require.NoError(t, err)
			sink.Codes(store.ErrorCode)
			assert.NoError(t, sink.CheckTables(t.Context()))
			err = sink.CheckWrites(t.Context())
			assert.Equal(t, store.ErrorCode(err), c.code)
			assert.Contains(t, err.Error(), `write to the table "old"`)
			storetest.Exec(t, admin, "DROP TABLE old") // also drops the rights
		})
	}
}

// TestKeysOfOneRow: a key column can have one row for different keys. The check names it with a remedy. It is
// still written, but no row of an existing key is deleted. After the remedy each key has its row.
func TestKeysOfOneRow(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	type column struct {
		declared string
		typ      flush.Type
		ids      [2]string
		want     string
	}
	columns := map[string][]column{"PostgreSQL": {
		{"inet", flush.Text, [2]string{"2001:DB8::1", "2001:db8::1"}, "has type inet, "},
		{"inet", flush.Text, [2]string{"10.0.0.1", "10.0.0.1/32"}, "has type inet, "},
		{"time", flush.Text, [2]string{"09:30", "09:30:00"}, "has type time without time zone, "},
		{"citext", flush.Text, [2]string{"Ann", "ann"}, "has type citext, "},
		{"numeric(9,2)", flush.Text, [2]string{"7", "7.0"}, "has type numeric(9,2), "},
		{"double precision", flush.Int64, [2]string{"9007199254740993", "9007199254740992"}, "has type double precision, "},
		{"text COLLATE nocase", flush.Text, [2]string{"Ann", "ann"}, `has collation "nocase", `},
		{"integer", flush.Text, [2]string{"07", "7"}, "map it as int64"},
	}, "MariaDB": {
		{"INET6", flush.Text, [2]string{"2001:DB8::1", "2001:db8::1"}, "has type inet6, "},
		{"TIME", flush.Text, [2]string{"09:30", "09:30:00"}, "has type time, "},
		{"SET('a','b')", flush.Text, [2]string{"a,b", "b,a"}, "has type set('a','b'), "},
		{"YEAR", flush.Int64, [2]string{"26", "2026"}, "has type year(4), "},
		{"VARCHAR(5) COLLATE utf8mb4_general_ci", flush.Text, [2]string{"Ann", "ann"}, "has collation utf8mb4_general_ci, "},
		{"VARCHAR(5) COLLATE utf8mb4_general_ci", flush.Bytes, [2]string{"Ann", "ann"}, "has collation utf8mb4_general_ci, "},
		{"INT UNSIGNED", flush.Text, [2]string{"07", "7"}, "has type int(10) unsigned, "},
		{"DATE", flush.Text, [2]string{"2026-7-1", "2026-07-01"}, "has type date, "},
	}, "MySQL": {
		{"TIME", flush.Text, [2]string{"09:30", "09:30:00"}, "has type time, "},
		{"SET('a','b')", flush.Text, [2]string{"a,b", "b,a"}, "has type set('a','b'), "},
		{"YEAR", flush.Int64, [2]string{"26", "2026"}, "has type year, "},
		{"VARCHAR(5)", flush.Text, [2]string{"Ann", "änn"}, "has collation utf8mb4_0900_ai_ci, "},
		{"VARCHAR(5) COLLATE utf8mb4_bin", flush.Text, [2]string{"Ann", "Ann "}, "has collation utf8mb4_bin, "},
		{"INT UNSIGNED", flush.Text, [2]string{"07", "7"}, "has type int unsigned, "},
		{"DATE", flush.Text, [2]string{"2026-7-1", "2026-07-01"}, "has type date, "},
	}, "SQLite": {
		{"TEXT COLLATE NOCASE", flush.Text, [2]string{"Ann", "ann"}, "with collation NOCASE, "},
		{"REAL", flush.Int64, [2]string{"9007199254740993", "9007199254740992"}, "has type REAL, "},
	}}
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		_, place, _ := strings.Cut(t.Name(), "/")
		db := database.Open(t)
		if database.Kind == sqlfence.Postgres {
			storetest.Exec(t, db, "CREATE EXTENSION citext")
			storetest.Exec(t, db, "CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)")
		}
		var mappings []flush.Mapping
		for i, c := range columns[place] {
			m := flushtest.OneColumnMapping(fmt.Sprint("one", i), c.typ, "v", flush.Text)
			m.Keys, m.Scan, m.ScanDeletes = m.Table+":{id*}", time.Hour, 1
			mappings = append(mappings, m)
			storetest.Exec(t, db, "CREATE TABLE "+m.Table+" (id "+c.declared+" NOT NULL PRIMARY KEY, v TEXT"+flushtest.VersionColumn)
		}
		env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), mappings...)
		for i, c := range columns[place] {
			table := mappings[i].Table
			env.SetMarked(table+":"+c.ids[0], "v", "x")
			env.RunPass()
			env.SetMarked(table+":"+c.ids[1], "v", "x")
			env.RunPass()
			env.AssertRows("SELECT count(*) FROM "+table, "1")
			_, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{Table: table, Repair: true, Deletes: 1})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s as %s: verify: got %v, want %q", c.declared, c.typ, err, c.want)
				continue
			}
			wantNoScanDeletes(env, table, c.ids[0], c.want)
			refused := env.Sink.CheckTables(t.Context())
			if c.typ == flush.Bytes && strings.Contains(fmt.Sprint(refused), "table "+table+" ") {
				t.Errorf("a bytes key, which the first release accepts, is refused: %v", refused)
			}
			warned, lerr := env.Sink.Losses(t.Context())
			if told := fmt.Sprint(refused, warned); lerr != nil || !strings.Contains(told, errors.Unwrap(err).Error()) {
				t.Errorf("%s as %s: check: got %s, %v, want %v", c.declared, c.typ, told, lerr, err)
			}
			_, remedy, found := strings.Cut(err.Error(), ": ALTER TABLE ")
			if !found {
				continue
			}
			storetest.Exec(t, db, "ALTER TABLE "+remedy)
			o := flush.VerifyOptions{Table: table, Repair: true, Deletes: 1}
			for range 2 { // the first run marks the missing rows
				if _, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), env.Sink, o); err != nil {
					t.Errorf("%s as %s: after the remedy: %v", c.declared, c.typ, err)
				}
				env.RunPass()
			}
			env.AssertRows("SELECT count(*) FROM "+table, "2")
		}
	})
}

// wantNoScanDeletes checks that a scan leaves the row of a missing key, because another key has the same row.
func wantNoScanDeletes(env *flushtest.Env, table, id, want string) {
	env.T.Helper()
	e := env.NewEngine(env.Conn, nil)
	_, err := e.Scan(env.T.Context(), table)
	assert.NoError(env.T, err)
	env.Do("DEL", table+":"+id)
	result, err := e.Scan(env.T.Context(), table)
	assert.ErrorContains(env.T, err, want, table)
	assert.Equal(env.T, result.Gone, 1, table)
	assert.Equal(env.T, result.Deleted, 0, table)
	env.RunPass()
	env.AssertRows("SELECT count(*) FROM "+table, "1")
	env.Do("HSET", table+":"+id, "v", "x")
}

// TestLosses: the check names the columns of an existing table that round without an error, or read a text
// by their own rules.
func TestLosses(t *testing.T) {
	m := flush.Mapping{Keys: "l:{id}", Table: "lossy", Key: []flush.Column{{Name: "id", Type: flush.Int64}}}
	for name, typ := range map[string]flush.Type{"at": "timestamp(s)", "day": flush.Timestamp, "price": flush.Decimal(12, 4), "ranking": flush.Float64,
		"whole": flush.Decimal(10, 0), "exact": flush.Decimal(9, 2), "half": flush.Float64, "late": flush.Timestamp, "lengthy": flush.Decimal(18, 2), "short": flush.Decimal(5, 2), "born": flush.Text, "tax": flush.Text, "logged": flush.Text} {
		m.Columns = append(m.Columns, flush.Column{Name: name, Type: typ})
	}
	slices.SortFunc(m.Columns, func(a, b flush.Column) int { return cmp.Compare(a.Name, b.Name) })
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		at, price, want := "DATETIME", "DECIMAL(10,2)", []string{`"at" of table "lossy" has type `, "map it as date", "stores only 6 significant digits", "drops the time of day", "stores only 15 significant digits", "map it as timestamp", "at most 2 decimal places", "rounds numbers to 0 decimal places", "at most 3 decimal places"}
		switch env.Database.Kind {
		case sqlfence.Postgres:
			storetest.Exec(t, env.DB, "CREATE DOMAIN cents AS DECIMAL(10,2)")
			at, price = "TIMESTAMP(0)", "cents"
		case sqlfence.SQLite:
			want = slices.Repeat([]string{"receives timestamps as text"}, 2)
		}
		storetest.Exec(t, env.DB, "CREATE TABLE lossy (id BIGINT PRIMARY KEY, at "+at+", day TIMESTAMP(6), price "+price+`, ranking INTEGER, whole BIGINT, exact DECIMAL(10,2),
			half FLOAT(20), late DATE, lengthy DOUBLE PRECISION, short FLOAT(20), born DATE, tax DECIMAL(8,3), logged TIMESTAMP(6) NULL, lockkeeper_version BIGINT NOT NULL)`)
		list, err := env.Sink.Losses(t.Context())
		require.NoError(t, err, want)
		require.Len(t, list, len(want), want)
		for i, part := range want {
			assert.Contains(t, list[i], part)
		}
	}, m)
}

func TestLossesOfSpellingOnSQLite(t *testing.T) {
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t), flushtest.OneColumnMapping("old", flush.UUID, "v", flush.Timestamp))
	env.Exec("CREATE TABLE old (id char(32) PRIMARY KEY, v DATETIME" + flushtest.VersionColumn)
	losses, err := env.Sink.Losses(t.Context())
	require.NoError(t, err)
	require.Len(t, losses, 2)
	assert.Contains(t, losses[0], "with dashes")
	assert.Contains(t, losses[1], "receives timestamps as text")
}

// TestSharedTableWarnings: the checks say that whole rows are made and deleted, and leave the table's rules alone.
func TestSharedTableWarnings(t *testing.T) {
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE account (id VARCHAR(20) PRIMARY KEY, v BIGINT, password TEXT NOT NULL, email VARCHAR(50) UNIQUE"+flushtest.VersionColumn,
			"CREATE TABLE post (author VARCHAR(20), FOREIGN KEY (author) REFERENCES account (id) ON DELETE CASCADE)")
		effects, err := env.Sink.SideEffects(t.Context())
		require.NoError(t, err)
		require.Len(t, effects, 2)
		assert.Contains(t, effects[0], "(password, email), but the flush inserts and deletes whole rows")
		assert.Contains(t, effects[1], `"post"`)
		err = env.Sink.CheckTables(t.Context())
		if err == nil || regexp.MustCompile(`(?i)a default|drop|alter`).MatchString(err.Error()) {
			t.Error(err)
		}
	}, flushtest.OneColumnMapping("account", flush.Text, "v", flush.Int64), flushtest.Players())
}

func TestZoneOfDatabaseIsNoticed(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.CreateVisits()
		env.Exec(fmt.Sprintf(`ALTER DATABASE "%s" SET TimeZone = 'Asia/Shanghai'`, flushtest.QueryText(t, env.DB, "SELECT current_database()")))
		env.DB = env.Database.Open(t)
		for storedIn, want := range map[string]int{"Asia/Shanghai": 0, "UTC": 0, "": 3} {
			m := flushtest.Visits()
			m.Columns[2].Zone = "Asia/Shanghai"
			for i := range m.Columns {
				m.Columns[i].StoredIn = storedIn
			}
			env.EditMappings(m)
			losses, err := env.Sink.Losses(t.Context())
			env.RequireNoError(err)
			refusal := env.Sink.CheckZones(t.Context())
			if strings.Count(fmt.Sprint(losses), "time zone is Asia/Shanghai") != want || (refusal != nil) != (want > 0) {
				t.Errorf("with stored_in: %q, the losses are %q, and the zones have %v", storedIn, losses, refusal)
			}
		}
	}, flushtest.Visits())
}

func TestLocalTimeForMomentInStatementIsNoticed(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		env.CreateVisits()
		for column, want := range map[string]int{"wall": 0, "moment": 1} {
			env.EditMappings(flush.Mapping{
				Keys: "new:{id}", Name: "new", Take: true, Values: flushtest.Visits().Columns[:1], SQL: []string{"UPDATE visit SET " + column + " = :wall"},
			})
			losses, err := env.Sink.Losses(t.Context())
			env.RequireNoError(err)
			if strings.Count(fmt.Sprint(losses), "remove its stored_in") != want {
				t.Errorf("for the column %s, the losses are %q", column, losses)
			}
		}
	}, flushtest.Visits())
}
