package sink_test

import (
	"database/sql"
	"net/url"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// assertSameKeys checks how many keys of the table "old" verify finds the same, and how many differ.
func assertSameKeys(env *flushtest.Env, same, differ int) {
	env.T.Helper()
	report := env.Verify(flush.VerifyOptions{})["old"]
	assert.Equal(env.T, report.Same, same)
	assert.Equal(env.T, report.Differ, differ)
	assert.Equal(env.T, report.Orphans+report.Unreadable, 0)
}

// A database's default settings change no value. A pooler rejects most settings at the start
// of a session (https://github.com/lib/pq/issues/475).
func TestPostgresDefaults(t *testing.T) {
	server := sqltest.Shared(t, sqltest.Postgres)
	u, _ := url.Parse(server.NewDatabase(t))
	name := u.Path[1:] + "_latin"
	admin := storetest.Database{Kind: sqlfence.Postgres, URL: u.String()}.Open(t)
	storetest.Exec(t, admin, "CREATE DATABASE "+name+" ENCODING 'LATIN1' LC_COLLATE 'C' LC_CTYPE 'C' TEMPLATE template0")
	for _, setting := range []string{
		"TimeZone = 'Asia/Tokyo'", "DateStyle = German", "IntervalStyle = sql_standard",
		"extra_float_digits = -5", "bytea_output = escape", "standard_conforming_strings = off",
		"array_nulls = off",
	} {
		storetest.Exec(t, admin, "ALTER DATABASE "+name+" SET "+setting)
	}
	database := storetest.Database{Kind: sqlfence.Postgres, URL: server.URL(name)}
	m := flushtest.OneColumnMapping("old", flush.Text, "größe", flush.Text)
	m.Absent = flush.AbsentNull
	m.Columns = append(m.Columns, []flush.Column{
		{Name: "at", Type: flush.Timestamp}, {Name: "day", Type: flush.Date}, {Name: "span", Type: flush.Text},
		{Name: "f", Type: flush.Float64}, {Name: "raw", Field: "v", Type: flush.Bytes},
		{Name: "absent", Type: flush.Text},
	}...)

	for how, db := range map[string]*sql.DB{
		"plain":  database.Open(t),
		"binary": storetest.Database{Kind: database.Kind, URL: database.URL, BinarySettings: true}.Open(t),
		"pooler": storetest.Database{Kind: database.Kind, URL: database.URL + "&pooler=true", BinarySettings: true}.Open(t),
	} {
		t.Run(how, func(t *testing.T) {
			env := flushtest.NewEnvOn(t, database, flushtest.StartMiniredis(t), m)
			env.AcceptEmpty() // another Redis may have flushed into this database
			env.Sink = env.NewSink(db)
			env.DB = flushtest.OpenDSN(t, "pgx", database.URL+"&client_encoding=UTF8")
			env.Exec("DROP TABLE IF EXISTS old", oldTable("id text PRIMARY KEY, größe text, "+
				"at timestamptz, day timestamptz, span interval, f float8, raw bytea, absent text"))

			env.SetMarked("a:Köln", "v", `ü\`, "at", "1970-01-01T00:00:05Z", "day", "1970-01-02",
				"span", "-1 2:00:00", "f", "0.30000000000000004")
			env.SetMarked("a:2", "v", "Łódź")
			env.Do("HSET", "a:Łódź", "v", "x")
			env.RunPass()

			env.AssertRows("SELECT id, größe, date_part('epoch', at), date_part('epoch', day), "+
				"date_part('epoch', span), f, raw, absent FROM old", `Köln ü\ 5 86400 -79200 0.30000000000000004 xc3bc5c -`)
			env.AssertParked("a:2", "contains a character that the database's encoding can't store")
			assertSameKeys(env, 1, 1)
			assert.Equal(t, storetest.QueryValue[string](t, db, "SHOW DateStyle"), "German, DMY", "the session's setting")
		})
	}
}

// The settings of a session that the caller opened either change no value or are rejected.
func TestMySQLDefaults(t *testing.T) {
	m := flushtest.OneColumnMapping("old", flush.Text, "v", flush.Text)
	m.Absent = flush.AbsentNull
	m.Columns = append(m.Columns, flush.Column{Name: "at", Type: flush.Timestamp})
	storetest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		u, _ := url.Parse(database.URL)
		source := u.User.String() + "@tcp(" + u.Host + ")" + u.Path + "?"
		for _, options := range []string{
			"time_zone='-07:00'&parseTime=true&loc=Asia%2FTokyo", "sql_select_limit=1",
			"character_set_results=utf8mb3", "sql_mode='ANSI,PAD_CHAR_TO_FULL_LENGTH'",
			"sql_mode='NO_BACKSLASH_ESCAPES'&interpolateParams=true",
		} {
			t.Run(options, func(t *testing.T) {
				env := flushtest.NewEnvOn(t, database, flushtest.StartMiniredis(t), m)
				env.AcceptEmpty() // another Redis may have flushed into this database
				env.Sink = env.NewSink(flushtest.OpenDSN(t, "mysql", source+options))
				env.Exec("DROP TABLE IF EXISTS old", oldTable("id CHAR(5) CHARACTER SET latin1 PRIMARY KEY, "+
					"v TEXT CHARACTER SET utf8mb4, at TIMESTAMP NULL, n INT AUTO_INCREMENT, KEY (n)"))

				for _, key := range []string{"a:ö", "a:b", "a:日"} {
					env.SetMarked(key, "v", `😀\n'`, "at", "1970-01-02T00:00:00Z")
				}
				env.RunPass()

				env.AssertRows("SELECT id, v, unix_timestamp(at) FROM old ORDER BY id", `b 😀\n' 86400;ö 😀\n' 86400`)
				env.AssertDirtyAndParked(0, 1)

				env.Do("HSET", "a:本", "v", "x")
				assertSameKeys(env, 2, 1)
			})
		}

		env := flushtest.NewEnvOn(t, database, flushtest.StartMiniredis(t), m)
		env.AcceptEmpty() // another Redis may have flushed into this database
		env.Sink = env.NewSink(flushtest.OpenDSN(t, "mysql", source+"charset=latin1"))
		env.SetMarked("a:b", "v", "ü")
		_, err := env.NewSession().Pass(t.Context())
		assert.ErrorContains(t, err, "charset=utf8mb4", "latin1")
	})
}

// MariaDB runs init_connect after the handshake, for users who aren't administrators. The binary overrides it.
func TestInitConnect(t *testing.T) {
	testcost.Long(t, "the tests that need a database server of their own")
	initConnect := "--init-connect=SET NAMES latin1, autocommit = 0, sql_select_limit = 1, sql_mode = 'EMPTY_STRING_IS_NULL'"
	server := sqltest.Start(t, sqltest.MariaDB, sqltest.Args(initConnect))
	database := storetest.Database{Kind: sqlfence.MariaDB, URL: server.NewDatabase(t), BinarySettings: true}
	mapping := flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text)
	env := flushtest.NewEnvOn(t, database, flushtest.StartMiniredis(t), mapping)
	env.Exec(oldTable("id BIGINT PRIMARY KEY, v TEXT CHARACTER SET utf8mb4"),
		"CREATE USER worker IDENTIFIED BY 'pw'", "GRANT SELECT, INSERT, UPDATE, DELETE ON * TO worker")
	u, _ := url.Parse(database.URL)
	u.User = url.UserPassword("worker", "pw")
	database.URL = u.String()
	env.Sink = env.NewSink(database.Open(t))

	env.SetMarked("a:1", "v", "München")
	env.SetMarked("a:2", "v", "")
	env.RunPass()

	env.AssertRows("SELECT id, v FROM old ORDER BY id", "1 München;2 ")
	assertSameKeys(env, 2, 0)
}
