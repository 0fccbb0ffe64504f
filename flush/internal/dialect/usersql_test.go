package dialect_test

import (
	"database/sql"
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

func TestCheckStatements(t *testing.T) {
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
		err := dialect.CheckStatements([]string{"SELECT 1", text}, []string{"a"})
		if (err == nil) != (want == "") || (err != nil && !(strings.Contains(err.Error(), want) && strings.HasPrefix(err.Error(), "statement 2 "))) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
		for n := range text { // an unfinished text must not cause a panic
			_ = dialect.CheckStatements([]string{text[:n], text[n:]}, nil)
		}
	}
}

// sampleParams returns parameters of all types, and a row that begins with the values of first.
func sampleParams(first ...any) (params []dialect.Column, row []any) {
	add := func(name string, kind value.Kind, v any) {
		params, row = append(params, dialect.Column{Name: name, Type: value.Type{Kind: kind}}), append(row, v)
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

// isOneOf reports whether letters has that of the database: p, m or s.
func (db *liveDB) isOneOf(letters string) bool {
	return strings.Contains(letters, strings.ToLower(db.place.Kind.String()[:1]))
}

func TestParametersBehaveLikeLiterals(t *testing.T) {
	onLive(t, func(t *testing.T, db *liveDB) {
		read := "SELECT v FROM t"
		if db.isOneOf("p") {
			db.exec("CREATE TYPE mood AS ENUM ('ok')", "CREATE DOMAIN needed AS text NOT NULL")
			read = "SELECT v::text FROM t"
		}
		for _, c := range []struct{ on, column, expression, want string }{
			{"pms", "INTEGER", ":n + :n /* :x */ -- :y\n - :ten", "4"},
			{"pms", "TEXT", "CASE WHEN :none IS NULL AND :at IS NOT NULL AND :ten > :n AND :yes THEN ':n''?' END", ":n'?"},
			{"pms", "TEXT", "COALESCE(:none, v, :s)", "ok"},
			{"pms", "TEXT", "CASE WHEN :d < 1e18 AND :ten < 11 THEN :ten END", "10"},
			{"pms", "TEXT", ":d", "12345678901234567.89"},
			{"pms", "REAL", "round(:f * 2, 1)", "2.5"},
			{"pms", "SMALLINT", ":yes", "1"},
			{"pms", "VARCHAR(36)", "COALESCE(v, :id)", "00000000-0000-0000-0000-00000000000a"},
			{"ps", "TEXT", "'x' || :n || :odd", `x7'"\ :n ? $1 😀`},
			{"pm", "DECIMAL(20,2)", ":d + 0.01", "12345678901234567.90"},
			{"pm", "TEXT", "concat(:s, :n, :s, :day)", "ok7ok2024-01-02"},
			{"ms", "BLOB", ":raw", "\x00\xff\\"},
			{"s", "TEXT", ":at", "2024-01-02 23:04:05.000006"},
			{"m", "TEXT CHARACTER SET utf8mb4", "CONCAT('\\':x', @a := :odd, 1--:n) # :y", `':x'"\ :n ? $1 😀8`},
			{"m", "DATETIME(6)", ":at + INTERVAL :n DAY", "2024-01-09 23:04:05.000006"},
			{"p", "bytea", ":raw", `\x00ff5c`},
			{"p", "mood", "CASE WHEN :s IS NULL THEN v ELSE :s END", "ok"},
			{"p", "needed DEFAULT ''", ":s", "ok"},
			{"p", "text", "$loop$:x$loop$", ":x"},
			{"p", "inet", ":ip", "10.0.0.1/32"},
			{"p", "char(4)", ":s", "ok"},
			{"p", "text[]", "COALESCE(v, :tags)", "{a,b}"},
			{"p", "int[]", "(ARRAY[:n, 2 * :n, 3])[1:k]", "{7,14}"},
			{"p", "json", ":j", `{"a":1}`},
			{"p", "jsonb", "COALESCE(v, :j) || :j || jsonb_build_object(:s, :n, 'has', :j ? 'a')", `{"a": 1, "ok": 7, "has": true}`},
			{"p", "date", ":day + :n + :n + make_interval(days => :n, months := :n)", "2024-08-23"},
			{"p", "text", `$a$:x$a$ || E'\':x' || '\' || /* /* */ :x */ :n::text`, `:x':x\7`},
		} {
			if !db.isOneOf(c.on) {
				continue
			}
			db.exec("DROP TABLE IF EXISTS t", "CREATE TABLE t (k INTEGER, v "+c.column+")")
			for _, rows := range []int{1, 20} {
				db.exec("DELETE FROM t", "INSERT INTO t (k) VALUES (2)")
				err := db.runStatements(make([][]any, rows), "UPDATE t SET v = "+c.expression)
				assert.NoError(t, err, c.expression, rows)
				db.expect(read, c.want)
			}
		}
	})
}

func TestStatementsRunRowByRowInOrder(t *testing.T) {
	onLive(t, func(t *testing.T, db *liveDB) {
		db.exec("CREATE TABLE t (found BIGINT)", "INSERT INTO t VALUES (0)", "CREATE TABLE u (n BIGINT, s VARCHAR(3) NOT NULL CHECK (length(s) < 4))")
		var rows [][]any
		var want int64
		for n := range int64(59) {
			rows, want = append(rows, []any{n}), want*10%1000003+n
		}
		db.must(db.runStatements(rows, "UPDATE t SET found = found * 10 % 1000003;", "SELECT :n", "UPDATE t SET found = found + :n"))
		db.expect("SELECT found FROM t", value.PlainText(want))

		const insert = "INSERT INTO u (n, s) VALUES (:n, :s)"
		bad := []any{nil, "long"}
		if !testing.Short() && db.place.Kind == sqlfence.MariaDB && !db.place.Plain {
			bad = append(bad, strings.Repeat("x", 17<<20)) // beyond max_allowed_packet
		}
		for _, s := range bad {
			last := [][]any{{int64(1), s}}
			db.expectRefusal(db.runStatements(last, "SELECT 1", insert), dialect.BadRow, "statement 2")
			db.expectRefusal(db.runStatements(slices.Concat(rows, last), "SELECT 1", insert), dialect.BadRow, "")
			db.expectRefusal(db.runStatements(slices.Concat(last, rows), insert), dialect.BadRow, "")
		}
		db.must(db.runStatements(rows, "INSERT INTO u VALUES ((SELECT count(*) FROM u AS earlier), :s)"))
		db.expect("SELECT max(n) FROM u", "58")

		db.exec("CREATE TABLE mixed (n TEXT, s TEXT)")
		rows[3], rows[23] = []any{nil, nil, nil, nil}, []any{nil, `"\,{NULL}`}
		for _, n := range []uint64{10, math.MaxUint64} {
			rows[4] = []any{nil, "NULL", nil, n}
			db.must(db.runStatements(rows, "INSERT INTO mixed VALUES (:ten, :s)"))
		}
		db.expect("SELECT s FROM mixed WHERE n = '18446744073709551615'", "NULL")
		db.expect("SELECT s FROM mixed WHERE length(s) > 4", `"\,{NULL}`)
		db.expect("SELECT count(n) + count(s) FROM mixed", "232")

		if db.isOneOf("m") {
			db.exec("CREATE TABLE sums (id INT PRIMARY KEY, n BIGINT)")
			for _, added := range []string{"VALUES(n)", ":n"} {
				db.must(db.runStatements(make([][]any, 50), "INSERT INTO sums VALUES (1, abs(:n)) ON DUPLICATE KEY UPDATE n = n + "+added))
			}
			db.expect("SELECT n FROM sums", "700")
		}
	})
}

// The server gives all statements of one request the same statement_timestamp.
func TestPostgresRunsManyRowsInOneRequest(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
	db.exec("CREATE DOMAIN letter AS varchar(1)", "CREATE TABLE t (n int, loop int, s letter, at timestamptz DEFAULT statement_timestamp())",
		"CREATE PROCEDURE put(n int) LANGUAGE sql AS 'INSERT INTO t VALUES (n)'",
		"CREATE PROCEDURE echo(INOUT n int) LANGUAGE sql AS 'INSERT INTO t VALUES (n) RETURNING 1'")
	rows := make([][]any, 30)
	check := func(user *liveDB, text, requests string) {
		t.Helper()
		db.exec("DELETE FROM t")
		db.must(user.runStatements(rows, text))
		db.expect("SELECT count(DISTINCT at) FROM t HAVING sum(n) = 210", requests)
	}
	check(db, "INSERT INTO t VALUES (:n) RETURNING n", "1")
	check(db, "WITH added AS (INSERT INTO t VALUES (:n) RETURNING n) SELECT * FROM added", "1")
	check(db, "WITH added AS (INSERT INTO t VALUES (:n) RETURNING n) INSERT INTO t SELECT 0 FROM added", "1")
	check(db, "CALL put(:n)", "1")
	check(db, "CALL echo(:n)", "30")
	check(db, "INSERT INTO t VALUES (:n) RETURNING loop", "30")
	db.expectRefusal(db.runStatements(rows, "INSERT INTO t (s) VALUES (:s)"), dialect.BadRow, "too long")
	db.exec("REVOKE ALL ON LANGUAGE plpgsql FROM PUBLIC")
	check(db.asUser("INSERT ON t"), "INSERT INTO t VALUES (:n)", "30")
}

func TestProbeRefusesStatementsThatCannotWork(t *testing.T) {
	onLive(t, func(t *testing.T, db *liveDB) {
		db.exec("CREATE TABLE t (v BIGINT, d DATE)", "CREATE TABLE counted (id SERIAL, v BIGINT)")
		user, grants := db, []string{"SELECT, INSERT, UPDATE ON t", "INSERT ON counted"}
		if db.isOneOf("m") {
			db.exec("CREATE TABLE loose (v BIGINT) ENGINE=MyISAM", "CREATE VIEW shown AS SELECT v FROM loose")
			user = db.asUser(append(grants, "ALL ON loose", "ALL ON shown")...)
		} else if db.isOneOf("p") {
			db.exec("CREATE PROCEDURE open(n int) LANGUAGE sql AS 'INSERT INTO t VALUES (n)'",
				"CREATE PROCEDURE shut() LANGUAGE sql AS ''", "REVOKE ALL ON PROCEDURE shut FROM PUBLIC")
			user = db.asUser(grants...)
		}
		for _, c := range []struct{ on, text, want string }{
			{"pms", "INSERT INTO t (v) VALUES (:n)", ""},
			{"pms", "INSERT INTO nowhere VALUES (:n)", "nowhere"},
			{"pms", "INSERT INTO t (nowhere) VALUES (:n)", "nowhere"},
			{"pms", "UPDATE t SET v = nowhere + :n", "nowhere"},
			{"pms", "UPDATE t SET v = nowhere(:n, :n, :n, :s)", "nowhere"},
			{"pms", "UPDATE t v = :n", "syntax"},
			{"pm", "DELETE FROM t WHERE v = :n", "denied"},
			{"pm", "INSERT INTO t (v) SELECT v FROM counted WHERE id = :n", "denied"},
			{"p", "UPDATE t SET d = :n", "bigint"},
			{"p", "INSERT INTO t (v) VALUES (:n) ON CONFLICT (v) DO NOTHING", "no unique"},
			{"p", "INSERT INTO counted (v) VALUES (:n)", "GRANT USAGE ON SEQUENCE counted_id_seq"},
			{"p", "CALL open(:n)", ""},
			{"p", "CALL shut()", "GRANT EXECUTE"},
			{"m", "INSERT INTO counted (v) VALUES (:n) ON DUPLICATE KEY UPDATE v = 1", "denied"},
			{"m", "INSERT INTO t (v) SELECT v FROM loose", ""},
			{"m", "UPDATE t JOIN (SELECT v FROM loose) l SET t.v = l.v", ""},
			{"m", "INSERT IGNORE `loose` VALUES (:n)", "ALTER TABLE loose ENGINE=InnoDB"},
			{"m", "UPDATE t, loose l SET l.v = :n", "ENGINE=InnoDB"},
			{"m", "DELETE l FROM t JOIN loose l", "ENGINE=InnoDB"},
			{"m", "REPLACE INTO shown VALUES (:n)", "the underlying table"},
			{"m", "UPDATE t SET v = '1' || :n", "CONCAT"},
		} {
			if !db.isOneOf(c.on) {
				continue
			}
			if _, err := user.probeStatements(c.text); c.want != "" && err != nil {
				db.expectRefusal(err, dialect.BadSchema, c.want)
			} else if c.want != "" || err != nil {
				t.Errorf("%s: got %v, want %q", c.text, err, c.want)
			}
		}
		db.expect("SELECT count(*) FROM t", "0")
		for _, text := range []string{"CALL p()", "SELECT 1 /*! INTO OUTFILE 'f' */"} {
			if _, err := db.ParseStatements([]string{text}, nil); err == nil && db.isOneOf("m") {
				t.Errorf("%s is accepted", text)
			}
		}
	})
}

func TestClockIsLocalAndTimesStayInUTC(t *testing.T) {
	rows := make([][]any, 20)
	t.Run("PostgreSQL", func(t *testing.T) {
		db := openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
		db.exec("ALTER DATABASE "+storetest.QueryValue[string](t, db.pool, "SELECT current_database()")+" SET TimeZone = 'Asia/Tokyo'",
			"CREATE TABLE t (plain timestamp, zoned timestamptz, clock timestamp)")
		db = openLive(t, db.place)
		db.must(db.runStatements(rows, "INSERT INTO t VALUES (:at, :at, now())"))
		db.must(db.runStatements(rows, "UPDATE t SET plain = greatest(plain, :at + interval '0 days')"))
		db.expect(`SELECT count(*) FROM t WHERE plain = '2024-01-02 23:04:05.000006' AND zoned = '2024-01-02 23:04:05.000006Z'
			AND clock > now() AT TIME ZONE 'UTC' + interval '8 hours'`, "20")
	})
	for kind, server := range map[sqlfence.Dialect]sqltest.Kind{sqlfence.MariaDB: sqltest.MariaDB, sqlfence.MySQL: sqltest.MySQL} {
		t.Run(kind.String(), func(t *testing.T) {
			testcost.Long(t, "the tests that need a server of their own")
			server := sqltest.Start(t, server, sqltest.Args("--default-time-zone=+09:00"))
			for _, isPlain := range []bool{false, true} {
				db := openLive(t, storetest.Database{Kind: kind, URL: server.NewDatabase(t), Plain: isPlain})
				db.exec("CREATE TABLE t (plain DATETIME(6), zoned TIMESTAMP(6) NULL, clock DATETIME)")
				db.must(db.runStatements(rows, "INSERT INTO t (plain, clock) VALUES (:at, NOW())", "UPDATE t SET zoned = :at"))
				db.must(db.runStatements(rows, "INSERT INTO t VALUES (:at, :at, '2999-01-01')"))
				db.expect(`SELECT count(*) FROM t WHERE plain = '2024-01-02 23:04:05.000006' AND UNIX_TIMESTAMP(zoned) = 1704236645.000006
					AND clock > UTC_TIMESTAMP() + INTERVAL 8 HOUR`, "40")
			}
		})
	}
}
