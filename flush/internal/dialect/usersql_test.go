package dialect_test

import (
	"database/sql"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestCheckStatementsRejectsUnsupportedSQL(t *testing.T) {
	for text, want := range map[string]string{
		"insert into t values (:a, ':b;', \":b\") ; -- :b": "",
		"UPDATE `:b` SET v = 'it\\'s :b', w = @n := :a":    "",
		"WITH x AS (SELECT 1) DELETE FROM t WHERE j ? :a":  "",
		"CALL p(x := :a::int, $q$;$q$)":                    "",

		"SELECT :b":                        "no value for :b: write one of :a",
		"SELECT :1":                        "no value for :1",
		"SELECT ?":                         "placeholder ?",
		"SELECT 1 + $1":                    "placeholder $1",
		"DELETE FROM t WHERE a = @a":       "placeholder @a",
		"INSERT INTO t VALUES (%s)":        "placeholder %s",
		"SELECT 1; COMMIT":                 "several statements",
		"/* SELECT */ commit":              "begins with commit",
		"TRUNCATE t":                       "begins with TRUNCATE",
		"SELECT 1 INTO u":                  "creates a table",
		"UPDATE OR ROLLBACK t SET a = 1":   "would end",
		"DELETE FROM \"lockkeeper_taken\"": "reserved",
		"SELECT 'a":                        "unterminated",
		" ; ":                              "empty",
	} {
		t.Run(text, func(t *testing.T) {
			err := dialect.CheckStatements([]string{"SELECT 1", text}, []string{"a"})
			assertErrorText(t, err, want)
			if err != nil {
				assert.True(t, strings.HasPrefix(err.Error(), "statement 2 "), "want the statement's number first", err)
			}

			for n := range text { // an unfinished text must not cause a panic
				_ = dialect.CheckStatements([]string{text[:n], text[n:]}, nil)
			}
		})
	}
}

// sampleParams returns parameters of all types, and a row that begins with the values of first.
func sampleParams(first ...any) (params []dialect.Column, row []any) {
	add := func(name string, kind value.Kind, v any) {
		params = append(params, dialect.Column{Name: name, Type: value.Type{Kind: kind}, NamesStoredZone: true})
		row = append(row, v)
	}

	add("n", value.Int64, int64(7))
	add("s", value.Text, "ok")
	add("d", value.Decimal, "12345678901234567.89")
	params[2].Type.Precision, params[2].Type.Scale = 20, 2
	add("ten", value.Uint64, uint64(10))
	add("odd", value.Text, `'"\ :n ? $1 😀`)
	add("none", value.Text, nil)
	add("ip", value.Text, "10.0.0.1")
	add("tags", value.Text, "{a,b}")
	add("f", value.Float64, 1.25)
	add("yes", value.Bool, true)
	add("raw", value.Bytes, []byte("\x00\xff\\"))
	add("j", value.JSON, `{"a":1}`)
	add("at", value.Timestamp, time.Date(2024, 1, 2, 23, 4, 5, 6000, time.UTC))
	add("day", value.Date, "2024-01-02")
	add("id", value.UUID, "00000000-0000-0000-0000-00000000000a")
	copy(row, first)
	return params, row
}

func (db *liveDB) probeStatements(texts ...string) (*dialect.Statements, error) {
	params, _ := sampleParams()
	s, err := db.ParseStatements(texts, params)
	if err != nil {
		return nil, err
	}
	return s, s.Probe(db.t.Context(), db.pool)
}

// runStatements runs texts for rows that differ from the sample in their first values.
func (db *liveDB) runStatements(firsts [][]any, texts ...string) error {
	s, err := db.probeStatements(texts...)
	if err != nil {
		return err
	}
	rows := make([][]any, len(firsts))
	for i, first := range firsts {
		_, rows[i] = sampleParams(first...)
	}
	return db.commit(func(tx *sql.Tx) error { return s.Run(db.t.Context(), tx, rows, dialect.Locking{}) })
}

// A dialectSet selects the databases that a case applies to.
type dialectSet int

const (
	onPostgres dialectSet = 1 << iota
	onMySQL               // includes MariaDB
	onSQLite
	onAll = onPostgres | onMySQL | onSQLite
)

func (db *liveDB) isOneOf(set dialectSet) bool {
	switch db.database.Kind {
	case sqlfence.Postgres:
		return set&onPostgres != 0
	case sqlfence.SQLite:
		return set&onSQLite != 0
	default:
		return set&onMySQL != 0
	}
}

func TestParametersBehaveLikeLiterals(t *testing.T) {
	forEachLiveDB(t, func(t *testing.T, db *liveDB) {
		read := "SELECT v FROM t"
		if db.isOneOf(onMySQL) {
			read = "SELECT concat(v) FROM t" // parseTime would reformat a time
		}
		if db.isOneOf(onPostgres) {
			db.exec("CREATE TYPE mood AS ENUM ('ok')", "CREATE DOMAIN needed AS text NOT NULL")
			read = "SELECT v::text FROM t"
		}

		for _, c := range []struct {
			on                       dialectSet
			column, expression, want string
		}{
			{on: onAll, column: "INTEGER", expression: ":n + :n /* :x */ -- :y\n - :ten", want: "4"},
			{
				on: onAll, column: "TEXT",
				expression: "CASE WHEN :none IS NULL AND :at IS NOT NULL AND :ten > :n AND :yes THEN ':n''?' END",
				want:       ":n'?",
			},
			{on: onAll, column: "TEXT", expression: "COALESCE(:none, v, :s)", want: "ok"},
			{on: onAll, column: "TEXT", expression: "CASE WHEN :d < 1e18 AND :ten < 11 THEN :ten END", want: "10"},
			{on: onAll, column: "TEXT", expression: ":d", want: "12345678901234567.89"},
			{on: onAll, column: "REAL", expression: "round(:f * 2, 1)", want: "2.5"},
			{on: onAll, column: "SMALLINT", expression: ":yes", want: "1"},
			{on: onAll, column: "VARCHAR(36)", expression: "COALESCE(v, :id)", want: "00000000-0000-0000-0000-00000000000a"},
			{on: onPostgres | onSQLite, column: "TEXT", expression: "'x' || :n || :odd", want: `x7'"\ :n ? $1 😀`},
			{on: onPostgres | onMySQL, column: "DECIMAL(20,2)", expression: ":d + 0.01", want: "12345678901234567.90"},
			{on: onPostgres | onMySQL, column: "TEXT", expression: "concat(:s, :n, :s, :day)", want: "ok7ok2024-01-02"},
			{on: onMySQL | onSQLite, column: "BLOB", expression: ":raw", want: "\x00\xff\\"},
			{on: onSQLite, column: "TEXT", expression: ":at", want: "2024-01-02 23:04:05.000006"},
			{
				on: onMySQL, column: "TEXT CHARACTER SET utf8mb4", expression: "CONCAT('\\':x', @a := :odd, 1--:n) # :y",
				want: `':x'"\ :n ? $1 😀8`,
			},
			{on: onMySQL, column: "DATETIME(6)", expression: ":at + INTERVAL :n DAY", want: "2024-01-09 23:04:05.000006"},
			{on: onPostgres, column: "bytea", expression: ":raw", want: `\x00ff5c`},
			{on: onPostgres, column: "mood", expression: "CASE WHEN :s IS NULL THEN v ELSE :s END", want: "ok"},
			{on: onPostgres, column: "needed DEFAULT ''", expression: ":s", want: "ok"},
			{on: onPostgres, column: "text", expression: "$loop$:x$loop$", want: ":x"},
			{on: onPostgres, column: "inet", expression: ":ip", want: "10.0.0.1/32"},
			{on: onPostgres, column: "char(4)", expression: ":s", want: "ok"},
			{on: onPostgres, column: "text[]", expression: "COALESCE(v, :tags)", want: "{a,b}"},
			{on: onPostgres, column: "int[]", expression: "(ARRAY[:n, 2 * :n, 3])[1:k]", want: "{7,14}"},
			{on: onPostgres, column: "json", expression: ":j", want: `{"a":1}`},
			{
				on: onPostgres, column: "jsonb",
				expression: "COALESCE(v, :j) || :j || jsonb_build_object(:s, :n, 'has', :j ? 'a')",
				want:       `{"a": 1, "ok": 7, "has": true}`,
			},
			{
				on: onPostgres, column: "date", expression: ":day + :n + :n + make_interval(days => :n, months := :n)",
				want: "2024-08-23",
			},
			{on: onPostgres, column: "text", expression: `$a$:x$a$ || E'\':x' || '\' || /* /* */ :x */ :n::text`, want: `:x':x\7`},
		} {
			if !db.isOneOf(c.on) {
				continue
			}
			t.Run(c.column+" "+c.expression, func(t *testing.T) {
				db := db.withT(t)
				db.exec("DROP TABLE IF EXISTS t", "CREATE TABLE t (k INTEGER, v "+c.column+")")
				for _, rows := range []int{1, 20} {
					db.exec("DELETE FROM t", "INSERT INTO t (k) VALUES (2)")
					err := db.runStatements(make([][]any, rows), "UPDATE t SET v = "+c.expression)
					assert.NoError(t, err, rows)
					db.assertQuery(read, c.want)
				}
			})
		}
	})
}

// Comparing a char(36) column with text converts the column, so its index doesn't apply.
func TestUUIDParameterUsesCharIndex(t *testing.T) {
	forEachLiveDB(t, func(t *testing.T, db *liveDB) {
		if !db.isOneOf(onPostgres) {
			return
		}
		for _, condition := range []string{"id = :id", "(:id = t.id)", "id IN (:id)", "t.id = :id AND n >= 0"} {
			t.Run(condition, func(t *testing.T) {
				db := db.withT(t)
				db.exec("DROP TABLE IF EXISTS t",
					"CREATE TABLE t (id char(36) PRIMARY KEY, n integer DEFAULT 0, readers text[], index_scans bigint)",
					"INSERT INTO t SELECT lpad(to_hex(i), 32, '0')::uuid FROM generate_series(1, 2000) i", "ANALYZE t")
				update := "UPDATE t SET n = n + 1, readers = readers || :id, " +
					"index_scans = pg_stat_get_xact_numscans('t_pkey'::regclass) WHERE " + condition

				for _, rows := range []int{1, 20} {
					assert.NoError(t, db.runStatements(make([][]any, rows), update))
					db.assertQuery(fmt.Sprint("SELECT count(*) FROM t WHERE index_scans >= ", rows), "1")
				}
				db.assertQuery("SELECT sum(n) FROM t", "21")
			})
		}
	})
}

func TestStatementsRunRowByRowInOrder(t *testing.T) {
	forEachLiveDB(t, func(t *testing.T, db *liveDB) {
		db.exec("CREATE TABLE t (found BIGINT)", "INSERT INTO t VALUES (0)",
			"CREATE TABLE u (n BIGINT, s VARCHAR(3) NOT NULL CHECK (length(s) < 4))")
		var rows [][]any
		var want int64
		for n := range int64(59) {
			rows = append(rows, []any{n})
			want = want*10%1000003 + n
		}

		db.requireNoError(db.runStatements(rows,
			"UPDATE t SET found = found * 10 % 1000003;", "SELECT :n", "UPDATE t SET found = found + :n"))
		db.assertQuery("SELECT found FROM t", value.PlainText(want))

		const insert = "INSERT INTO u (n, s) VALUES (:n, :s)"
		bad := []any{nil, "long"}
		if !testing.Short() && db.database.Kind == sqlfence.MariaDB && db.database.BinarySettings {
			bad = append(bad, strings.Repeat("x", 17<<20)) // beyond max_allowed_packet
		}
		for _, s := range bad {
			last := [][]any{{int64(1), s}}
			db.assertRejected(db.runStatements(last, "SELECT 1", insert), dialect.BadRow, "statement 2")
			db.assertRejected(db.runStatements(slices.Concat(rows, last), "SELECT 1", insert), dialect.BadRow, "")
			db.assertRejected(db.runStatements(slices.Concat(last, rows), insert), dialect.BadRow, "")
		}

		db.requireNoError(db.runStatements(rows, "INSERT INTO u VALUES ((SELECT count(*) FROM u AS earlier), :s)"))
		db.assertQuery("SELECT max(n) FROM u", "58")

		db.exec("CREATE TABLE mixed (n TEXT, s TEXT)")
		rows[3], rows[23] = []any{nil, nil, nil, nil}, []any{nil, `"\,{NULL}`}
		for _, n := range []uint64{10, math.MaxUint64} {
			rows[4] = []any{nil, "NULL", nil, n}
			db.requireNoError(db.runStatements(rows, "INSERT INTO mixed VALUES (:ten, :s)"))
		}
		db.assertQuery("SELECT s FROM mixed WHERE n = '18446744073709551615'", "NULL")
		db.assertQuery("SELECT s FROM mixed WHERE length(s) > 4", `"\,{NULL}`)
		db.assertQuery("SELECT count(n) + count(s) FROM mixed", "232")

		if db.isOneOf(onMySQL) {
			db.exec("CREATE TABLE sums (id INT PRIMARY KEY, n BIGINT)")
			for _, added := range []string{"VALUES(n)", ":n"} {
				text := "INSERT INTO sums VALUES (1, abs(:n)) ON DUPLICATE KEY UPDATE n = n + " + added
				db.requireNoError(db.runStatements(make([][]any, 50), text))
			}
			db.assertQuery("SELECT n FROM sums", "700")
		}
	})
}

// The server gives all statements of one request the same statement_timestamp.
func TestPostgresRunsManyRowsInOneRequest(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
	db.exec("CREATE DOMAIN letter AS varchar(1)",
		"CREATE TABLE t (n int, loop int, s letter, at timestamptz DEFAULT statement_timestamp())",
		"CREATE PROCEDURE put(n int) LANGUAGE sql AS 'INSERT INTO t VALUES (n)'",
		"CREATE PROCEDURE echo(INOUT n int) LANGUAGE sql AS 'INSERT INTO t VALUES (n) RETURNING 1'")
	rows := make([][]any, 30)
	assertRequests := func(user *liveDB, text, requests string) {
		t.Helper()
		db.exec("DELETE FROM t")
		db.requireNoError(user.runStatements(rows, text))
		db.assertQuery("SELECT count(DISTINCT at) FROM t HAVING sum(n) = 210", requests)
	}

	assertRequests(db, "INSERT INTO t VALUES (:n) RETURNING n", "1")
	assertRequests(db, "WITH added AS (INSERT INTO t VALUES (:n) RETURNING n) SELECT * FROM added", "1")
	assertRequests(db, "WITH added AS (INSERT INTO t VALUES (:n) RETURNING n) INSERT INTO t SELECT 0 FROM added", "1")
	assertRequests(db, "CALL put(:n)", "1")
	assertRequests(db, "CALL echo(:n)", "30")
	assertRequests(db, "INSERT INTO t VALUES (:n) RETURNING loop", "30")
	db.assertRejected(db.runStatements(rows, "INSERT INTO t (s) VALUES (:s)"), dialect.BadRow, "too long")

	db.exec("REVOKE ALL ON LANGUAGE plpgsql FROM PUBLIC")
	assertRequests(db.asUser("INSERT ON t"), "INSERT INTO t VALUES (:n)", "30")
}

func TestProbeRejectsStatementsThatCannotWork(t *testing.T) {
	forEachLiveDB(t, func(t *testing.T, db *liveDB) {
		db.exec("CREATE TABLE t (v BIGINT, d DATE)", "CREATE TABLE counted (id SERIAL, v BIGINT)")
		user := db
		grants := []string{"SELECT, INSERT, UPDATE ON t", "INSERT ON counted"}
		if db.isOneOf(onMySQL) {
			db.exec("CREATE TABLE loose (v BIGINT) ENGINE=MyISAM", "CREATE VIEW shown AS SELECT v FROM loose")
			user = db.asUser(append(grants, "ALL ON loose", "ALL ON shown")...)
		} else if db.isOneOf(onPostgres) {
			db.exec("CREATE PROCEDURE open(n int) LANGUAGE sql AS 'INSERT INTO t VALUES (n)'",
				"CREATE PROCEDURE shut() LANGUAGE sql AS ''", "REVOKE ALL ON PROCEDURE shut FROM PUBLIC")
			user = db.asUser(grants...)
		}

		for _, c := range []struct {
			on         dialectSet
			text, want string
		}{
			{on: onAll, text: "INSERT INTO t (v) VALUES (:n)"},
			{on: onAll, text: "INSERT INTO nowhere VALUES (:n)", want: "nowhere"},
			{on: onAll, text: "INSERT INTO t (nowhere) VALUES (:n)", want: "nowhere"},
			{on: onAll, text: "UPDATE t SET v = nowhere + :n", want: "nowhere"},
			{on: onAll, text: "UPDATE t SET v = nowhere(:n, :n, :n, :s)", want: "nowhere"},
			{on: onAll, text: "UPDATE t v = :n", want: "syntax"},
			{on: onPostgres | onMySQL, text: "DELETE FROM t WHERE v = :n", want: "denied"},
			{on: onPostgres | onMySQL, text: "INSERT INTO t (v) SELECT v FROM counted WHERE id = :n", want: "denied"},
			{on: onPostgres, text: "UPDATE t SET d = :n", want: "bigint"},
			{on: onPostgres, text: "INSERT INTO t (v) VALUES (:n) ON CONFLICT (v) DO NOTHING", want: "no unique"},
			{on: onPostgres, text: "INSERT INTO counted (v) VALUES (:n)", want: "GRANT USAGE ON SEQUENCE counted_id_seq"},
			{on: onPostgres, text: "CALL open(:n)"},
			{on: onPostgres, text: "CALL shut()", want: "GRANT EXECUTE"},
			{on: onMySQL, text: "INSERT INTO counted (v) VALUES (:n) ON DUPLICATE KEY UPDATE v = 1", want: "denied"},
			{on: onMySQL, text: "INSERT INTO t (v) SELECT v FROM loose"},
			{on: onMySQL, text: "UPDATE t JOIN (SELECT v FROM loose) l SET t.v = l.v"},
			{on: onMySQL, text: "INSERT IGNORE `loose` VALUES (:n)", want: "ALTER TABLE loose ENGINE=InnoDB"},
			{on: onMySQL, text: "UPDATE t, loose l SET l.v = :n", want: "ENGINE=InnoDB"},
			{on: onMySQL, text: "DELETE l FROM t JOIN loose l", want: "ENGINE=InnoDB"},
			{on: onMySQL, text: "REPLACE INTO shown VALUES (:n)", want: "the underlying table"},
			{on: onMySQL, text: "UPDATE t SET v = '1' || :n", want: "CONCAT"},
		} {
			if !db.isOneOf(c.on) {
				continue
			}
			t.Run(c.text, func(t *testing.T) {
				_, err := user.probeStatements(c.text)
				if c.want == "" {
					assert.NoError(t, err)
				} else {
					db.withT(t).assertRejected(err, dialect.BadSchema, c.want)
				}
			})
		}
		db.assertQuery("SELECT count(*) FROM t", "0")

		for _, text := range []string{"CALL p()", "SELECT 1 /*! INTO OUTFILE 'f' */"} {
			if _, err := db.ParseStatements([]string{text}, nil); db.isOneOf(onMySQL) {
				assert.Error(t, err, text)
			}
		}
	})
}

func TestClockIsLocalAndTimesStayInUTC(t *testing.T) {
	rows := make([][]any, 20)
	t.Run("PostgreSQL", func(t *testing.T) {
		db := openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
		name := storetest.QueryValue[string](t, db.pool, "SELECT current_database()")
		db.exec("ALTER DATABASE "+name+" SET TimeZone = 'Asia/Tokyo'",
			"CREATE TABLE t (plain timestamp, zoned timestamptz, clock timestamp)")
		db = openLive(t, db.database)

		db.requireNoError(db.runStatements(rows, "INSERT INTO t VALUES (:at, :at, now())"))
		db.requireNoError(db.runStatements(rows, "UPDATE t SET plain = greatest(plain, :at + interval '0 days')"))

		db.assertQuery(`SELECT count(*) FROM t WHERE plain = '2024-01-02 23:04:05.000006' AND zoned = '2024-01-02 23:04:05.000006Z'
			AND clock > now() AT TIME ZONE 'UTC' + interval '8 hours'`, "20")
	})

	for kind, server := range mysqlServers {
		t.Run(kind.String(), func(t *testing.T) {
			testcost.Long(t, "the tests that need a server of their own")
			server := sqltest.Start(t, server, sqltest.Args("--default-time-zone=+09:00"))
			for _, binarySettings := range []bool{false, true} {
				db := openLive(t, storetest.Database{Kind: kind, URL: server.NewDatabase(t), BinarySettings: binarySettings})
				db.exec("CREATE TABLE t (plain DATETIME(6), zoned TIMESTAMP(6) NULL, clock DATETIME)")

				db.requireNoError(db.runStatements(rows, "INSERT INTO t (plain, clock) VALUES (:at, NOW())", "UPDATE t SET zoned = :at"))
				db.requireNoError(db.runStatements(rows, "INSERT INTO t VALUES (:at, :at, '2999-01-01')"))

				db.assertQuery(`SELECT count(*) FROM t WHERE plain = '2024-01-02 23:04:05.000006' AND UNIX_TIMESTAMP(zoned) = 1704236645.000006
					AND clock > UTC_TIMESTAMP() + INTERVAL 8 HOUR`, "40")
			}
		})
	}
}
