package store_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestParseServers(t *testing.T) {
	good := map[string]struct {
		kind sqlfence.Dialect
		want string
	}{
		"postgres://u:secret@host/db":                                  {sqlfence.Postgres, "postgres://u@host:5432/db"},
		"postgresql://u@host:6543/db?sslmode=verify-full":              {sqlfence.Postgres, "postgresql://u@host:6543/db"},
		"Postgres://u:secret@[::1]:1/db?sslmode=disable&pooler=true":   {sqlfence.Postgres, "postgres://u@[::1]:1/db"},
		"postgres://u%40x:sec%2Fret%23%3F@host/a%2Fb%20c?pooler=false": {sqlfence.Postgres, "postgres://u%40x@host:5432/a/b%20c"},
		"postgres://u:sec@ret@host/db":                                 {sqlfence.Postgres, "postgres://u@host:5432/db"},
		"mysql://u:secret@host/db?tls=true":                            {sqlfence.MySQL, "mysql://u@host:3306/db"},
		"mysql://u:secret@host:/db?":                                   {sqlfence.MySQL, "mysql://u@host:3306/db"},
		"mariadb://u:secret@10.0.0.1:3307/db?tls=skip-verify":          {sqlfence.MariaDB, "mariadb://u@10.0.0.1:3307/db"},
	}
	for text, tt := range good {
		d, err := store.Parse(text)
		require.NoError(t, err, text)
		assert.Equal(t, d.Kind(), tt.kind, text)
		assert.Equal(t, d.String(), tt.want, text)
		if strings.Contains(fmt.Sprint(d, d.WithPassword("secret")), "sec") {
			t.Errorf("Parse(%q) shows the password: %s", text, d)
		}
	}
	bad := map[string]string{
		"postgres:":                                  "invalid syntax",
		"postgres://u:secret@host/?sslmode=x":        `"sslmode" must be one of`,
		"postgres://u:secret@host/secret/secret":     "more than one path segment",
		"postgres://u:secret@host:0/db":              "port",
		"postgres://u:secret@host:65536/db":          "port",
		"postgres://u:secret@host:99999999999999/db": "port",
		"postgres://u:secret@host:secret/db":         "invalid host or port",
		"postgres://u:12/secret@host/db":             "invalid syntax",
		"postgres://u:secret/1@host/db":              "invalid syntax",
		"postgres://u:sec%ret@host/db":               "invalid syntax",
		"postgres://u:secret@host/db#frag":           "%23",
		"postgres://u:secret@host/d%00b":             "NUL byte",
		"postgres://u:secret@host/db?sslmode=secret": `"sslmode" must be one of disable, allow, prefer`,
		"postgres://u:secret@host/db?sslmode=":       `"sslmode" must be one of`,
		"postgres://u:secret@host/db?pooler=secret":  `"pooler" must be one of true, false`,
		"postgres://u:secret@host/db?sslmod=require": `"sslmod" is unknown`,
		"postgres://u:secret@host/db?tls=true":       `"tls" is unknown`,
		"postgres://u:secret@host/db?a;b":            `"a;b" is unknown`,
		"mysql://u:secret@host":                      "no database name; use mysql://USER",
		"mariadb://u:secret@host":                    "no database name; use mariadb://USER",
		"mysql://u:secret@host/db?tls=secret":        `"tls" must be one of false, preferred, skip-verify, true`,
		"mysql://:secret@host/db":                    "no user",
		"mysql://u:secret@/db":                       "no host",
		"mysql://u:secret@a,b/db":                    "multiple hosts are not supported",
	}
	for text, want := range bad {
		d, err := store.Parse(text)
		require.ErrorIs(t, err, store.ErrURL, text)
		assert.Contains(t, err.Error(), want, text)
		assert.Equal(t, d, store.Database{}, text)
		if err != nil && strings.Contains(err.Error(), "sec") {
			t.Errorf("Parse(%q) repeats the password: %v", text, err)
		}
	}
}

// TestServerSettings checks every connection of a pool, including one that was opened later.
func TestServerSettings(t *testing.T) {
	mariadb := map[string]string{
		"@@wait_timeout":             "5",
		"@@innodb_lock_wait_timeout": "5",
		"@@time_zone":                "+00:00",
		"@@sql_mode":                 "NO_AUTO_VALUE_ON_ZERO,STRICT_ALL_TABLES,NO_ZERO_IN_DATE,NO_ZERO_DATE,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION",
		"@@tx_isolation":             "READ-COMMITTED",
		"@@idle_transaction_timeout": "5",
		"@@max_statement_time":       "60",
		"@@character_set_client":     "utf8mb4",
		"@@character_set_results":    "utf8mb4",
		"@@collation_connection":     "utf8mb4_bin",
		"database()":                 "t",
	}
	mysql := maps.Clone(mariadb)
	for _, name := range []string{"@@tx_isolation", "@@idle_transaction_timeout", "@@max_statement_time"} {
		delete(mysql, name) // MySQL does not have them
	}
	mysql["@@transaction_isolation"] = "READ-COMMITTED"
	mysql["@@innodb_lock_wait_timeout"] = "1"
	mysql["@@max_execution_time"] = "60000" // in ms: https://dev.mysql.com/blog-archive/server-side-select-statement-timeouts/
	postgres := map[string]string{
		"current_setting('idle_in_transaction_session_timeout')": "5s",
		"current_setting('lock_timeout')":                        "5s",
		"current_setting('statement_timeout')":                   "1min",
		"current_setting('tcp_keepalives_idle')":                 "5",
		"current_setting('application_name')":                    "lockkeeper",
		"current_setting('client_encoding')":                     "UTF8",
		"current_database()":                                     "t",
	}
	// A server that was built without TCP_USER_TIMEOUT always shows 0, so read the value that the session requested.
	postgres["reset_val FROM pg_settings WHERE name = 'tcp_user_timeout'"] = "10000"
	pooler := map[string]string{
		"current_setting('application_name')": "lockkeeper",
		"current_setting('lock_timeout')":     "0",
		"current_database()":                  "t",
	}
	for name, settings := range map[string]map[string]string{
		"MariaDB": mariadb, "MySQL": mysql, "PostgreSQL": postgres, "PostgreSQL behind a pooler": pooler,
	} {
		t.Run(name, func(t *testing.T) {
			db := storetest.NewDatabase(t, name).Open(t)
			if n := db.Stats().MaxOpenConnections; n != 4 {
				t.Errorf("the pool has a limit of %d connections", n)
			}
			for range 4 {
				conn, err := db.Conn(t.Context())
				require.NoError(t, err)
				defer func() { _ = conn.Close() }()
				for expression, want := range settings {
					var got string
					err := conn.QueryRowContext(t.Context(), "SELECT "+expression).Scan(&got)
					if err != nil || got != want && (want != "t" || !strings.HasPrefix(got, want)) {
						t.Errorf("%s: %q, %v; want %q", expression, got, err, want)
					}
				}
			}
		})
	}
}

// TestOpenFindsTheKind: Open recognises MariaDB and MySQL, whichever of them the URL names.
func TestOpenFindsTheKind(t *testing.T) {
	storetest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		for _, scheme := range []string{"mysql", "mariadb"} {
			database.URL = with(t, database.URL, func(u *url.URL) { u.Scheme = scheme })
			database.Open(t) // checks the kind
		}
	})
	for version, want := range map[string]sqlfence.Dialect{
		"10.11.6-MariaDB-0+deb12u1": sqlfence.MariaDB, "10.6.0-MariaDB": sqlfence.MariaDB, "11.4.2-MariaDB-log": sqlfence.MariaDB,
		"10.5.23-MariaDB": 0, "5.5.68-MariaDB": 0,
		"8.0.19": sqlfence.MySQL, "8.0.36-0ubuntu0.22.04.1": sqlfence.MySQL, "8.4.0": sqlfence.MySQL, "9.1.0-commercial": sqlfence.MySQL,
		"8.0.18": 0, "5.7.44-log": 0, "": 0, "x.y.z": 0, "8": 0,
	} {
		if kind, ok := store.MySQLVersion(version); ok != (want != 0) || ok && kind != want {
			t.Errorf("version %q: %s, %v", version, kind, ok)
		}
	}
}

// with returns a URL with some of its parts changed.
func with(t *testing.T, text string, change func(u *url.URL)) string {
	t.Helper()
	u, err := url.Parse(text)
	require.NoError(t, err)
	change(u)
	return u.String()
}

// TestOpenServerFails: each error explains the cause, names the database, and shows no password.
func TestOpenServerFails(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections, and never answers
	require.NoError(t, err)
	defer func() { _ = l.Close() }()
	client, err := net.Dial("tcp", l.Addr().String()) // nothing listens on its port, and no other test can take that
	require.NoError(t, err)
	defer func() { _ = client.Close() }()
	host := func(h string) func(*url.URL) { return func(u *url.URL) { u.Host = h } }
	user := func(name string) func(*url.URL) {
		return func(u *url.URL) { u.User = url.UserPassword(name, "secret") }
	}
	query := func(q string) func(*url.URL) { return func(u *url.URL) { u.RawQuery = q } }
	tests := []struct {
		what, want     string
		change         func(u *url.URL)
		postgres, mysq string // codes
	}{
		{"refused", "check that the server is running on this host and port", host(client.LocalAddr().String()), "", ""},
		{"silent", "the connection timed out", host(l.Addr().String()), "", ""},
		{"unknown host", "can't be resolved", host("a..b"), "", ""},
		{"password", "authentication failed: check the username", user("guarded"), "28P01", "1045"},
		{"user", "authentication failed: check the username", user("nobody"), "28000", "1045"},
		{"database", "no such database", func(u *url.URL) { u.Path = "/nowhere" }, "3D000", "1049"},
	}
	storetest.ForDatabases(t, storetest.Kinds[1:], func(t *testing.T, database storetest.Database) {
		kind := database.Kind.String()
		if kind == "PostgreSQL" {
			storetest.Exec(t, database.Open(t), "DROP ROLE IF EXISTS guarded")
			storetest.Exec(t, database.Open(t), "CREATE ROLE guarded LOGIN PASSWORD 'other'")
		}
		check := func(t *testing.T, text, want, code string) {
			t.Helper()
			patience := time.Hour
			if strings.HasPrefix(want, "the connection timed out") {
				patience = 500 * time.Millisecond
			}
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			db, _, err := store.Open(ctx, text)
			if err == nil {
				_ = db.Close()
				t.Fatal("the database was opened")
			}
			d, _ := store.Parse(text)
			message := err.Error()
			assert.Contains(t, message, want, err)
			assert.Contains(t, message, "database "+d.String(), err)
			assert.Equal(t, store.ErrorCode(err), code, err)
			if strings.Contains(message, "secret") || strings.Contains(message, "lockkeeper:lockkeeper") || errors.Is(err, store.ErrURL) {
				t.Errorf("%v: shows the password or matches ErrURL", err)
			}
			t.Log(err)
		}
		for _, tt := range tests {
			t.Run(tt.what, func(t *testing.T) {
				code := tt.postgres
				if database.IsMySQL() {
					code = tt.mysq
				}
				check(t, with(t, database.URL, tt.change), tt.want, code)
			})
		}
		t.Run("no TLS", func(t *testing.T) {
			asks := map[string]string{"PostgreSQL": "sslmode=require", "MariaDB": "tls=true", "MySQL": "tls=true"}[kind]
			want := "does not support TLS, but the URL requires it"
			if kind == "MySQL" { // it makes a certificate of its own
				want = "certificate is not trusted"
			}
			check(t, with(t, database.URL, query(asks)), want, "")
		})
		if kind == "PostgreSQL" {
			t.Run("read-only", func(t *testing.T) {
				storetest.Exec(t, database.Open(t), "DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET default_transaction_read_only = on', current_database()); END $$")
				for _, option := range []string{"", "sslmode=disable"} {
					check(t, with(t, database.URL, query(option)), "the database is read-only: connect to the primary", "")
				}
			})
		}
	})
}

// TestTLS opens a server with TLS with each option, and asks it how the client is connected.
func TestTLS(t *testing.T) {
	const trusted, untrusted = "yes", "not trusted"
	tests := map[sqltest.Kind]map[string]string{
		sqltest.Postgres: {
			"sslmode=disable": "no", "sslmode=prefer": trusted, "": trusted, "sslmode=require": trusted,
			"sslmode=verify-full": untrusted,
		},
		sqltest.MariaDB: {
			"tls=false": "no", "": "no", "tls=preferred": trusted, "tls=skip-verify": trusted, "tls=true": untrusted,
		},
	}
	tests[sqltest.MySQL] = tests[sqltest.MariaDB]
	asks := map[sqltest.Kind]string{
		sqltest.Postgres: "SELECT CASE WHEN ssl THEN 'yes' ELSE 'no' END FROM pg_stat_ssl WHERE pid = pg_backend_pid()",
		sqltest.MariaDB: "SELECT CASE WHEN variable_value = '' THEN 'no' ELSE 'yes' END FROM information_schema.session_status " +
			"WHERE variable_name = 'SSL_CIPHER'",
		sqltest.MySQL: "SELECT CASE WHEN variable_value = '' THEN 'no' ELSE 'yes' END FROM performance_schema.session_status " +
			"WHERE variable_name = 'SSL_CIPHER'",
	}
	for kind, options := range tests {
		t.Run(kind.String(), func(t *testing.T) {
			server := sqltest.Start(t, kind, sqltest.TLS())
			base := server.NewDatabase(t)
			opens := func(option, want string) {
				t.Helper()
				text := with(t, base, func(u *url.URL) { u.RawQuery = option })
				db, _, err := store.Open(t.Context(), text)
				if err != nil {
					assert.Equal(t, want, untrusted, option)
					assert.Contains(t, err.Error(), want, option)
					return
				}
				defer func() { _ = db.Close() }()
				assert.Equal(t, storetest.QueryValue[string](t, db, asks[kind]), want, option)
			}
			for option, want := range options {
				opens(option, want)
			}
			if kind == sqltest.Postgres { // an authority comes from the environment
				t.Setenv("PGSSLROOTCERT", server.CertFile())
				opens("sslmode=verify-full", trusted)
				return
			}
			require.NoError(t, server.Exec(t.Context(), "", "SET GLOBAL require_secure_transport = 1"))
			opens("tls=skip-verify", trusted)
			if _, _, err := store.Open(t.Context(), base); err == nil || !strings.Contains(err.Error(), "add ?tls=true") {
				t.Errorf("without TLS, which the server demands: %v (code %s)", err, store.ErrorCode(err))
			}
		})
	}
}

// TestPassword: a password that is not in the URL, with all characters that cause trouble there.
func TestPassword(t *testing.T) {
	const password = `p@ss/w:o?r#d%20 'ü"`
	quoted := "'" + strings.ReplaceAll(password, "'", "''") + "'"
	user := []string{"DROP USER IF EXISTS guarded", "CREATE USER guarded IDENTIFIED BY " + quoted, "GRANT ALL ON *.* TO guarded"}
	for kind, statements := range map[string][]string{
		"PostgreSQL": {"DROP ROLE IF EXISTS guarded", "CREATE ROLE guarded LOGIN PASSWORD " + quoted},
		"MariaDB":    user,
		"MySQL":      user, // with caching_sha2_password, and without TLS
	} {
		t.Run(kind, func(t *testing.T) {
			database := storetest.NewDatabase(t, kind)
			db := database.Open(t)
			for _, statement := range statements {
				storetest.Exec(t, db, statement)
			}
			bare := with(t, database.URL, func(u *url.URL) { u.User = url.User("guarded") })
			full := with(t, database.URL, func(u *url.URL) { u.User = url.UserPassword("guarded", password) })
			d, err := store.Parse(bare)
			require.NoError(t, err)
			e, err := store.Parse(full)
			require.NoError(t, err)
			for _, way := range []store.Database{e, d.WithPassword(password)} {
				opened, _, err := way.Open(t.Context())
				require.NoError(t, err)
				assert.NoError(t, opened.Close())
			}
			_, _, err = d.Open(t.Context())
			assert.Error(t, err, "opened without a password")
		})
	}
}

func TestErrorCode(t *testing.T) {
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		db, _ := database.CreateLedger(t)
		unique := map[sqlfence.Dialect]string{sqlfence.SQLite: "19", sqlfence.Postgres: "23505", sqlfence.MariaDB: "1062", sqlfence.MySQL: "1062"}[database.Kind]
		syntax := map[sqlfence.Dialect]string{sqlfence.SQLite: "1", sqlfence.Postgres: "42601", sqlfence.MariaDB: "1064", sqlfence.MySQL: "1064"}[database.Kind]
		storetest.Exec(t, db, "INSERT INTO t (id, v) VALUES (7, 'x')")
		for statement, want := range map[string]string{"INSERT INTO t (id, v) VALUES (7, 'x')": unique, "SELEKT": syntax} {
			_, err := db.ExecContext(t.Context(), statement)
			assert.Equal(t, store.ErrorCode(fmt.Errorf("wrapped: %w", err)), want, statement, err)
		}
	})
	for _, err := range []error{nil, errors.New("Error 1062"), context.Canceled, sql.ErrNoRows, &net.OpError{Err: errors.New("x")}} {
		assert.Equal(t, store.ErrorCode(err), "", err)
	}
}

// TestGuardIsForFiles: only SQLite files need a guard.
func TestGuardIsForFiles(t *testing.T) {
	for text, want := range map[string]bool{"sqlite:x.db": true, "postgres://u@h/d": false, "mysql://u@h/d": false} {
		d, err := store.Parse(text)
		require.NoError(t, err, text)
		assert.Equal(t, d.Guard(nil) != nil, want, text)
	}
}

// TestServerComesBack: a pool outlives a pause and a crash of its server. During the pause, a statement ends with its
// context.
func TestServerComesBack(t *testing.T) {
	for _, kind := range []sqltest.Kind{sqltest.Postgres, sqltest.MariaDB, sqltest.MySQL} {
		t.Run(kind.String(), func(t *testing.T) {
			server := sqltest.Start(t, kind)
			db, _, err := storetest.OpenWithLongTimeouts(t.Context(), server.NewDatabase(t))
			require.NoError(t, err)
			defer func() { _ = db.Close() }()
			require.NoError(t, server.Pause())
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			_, err = db.ExecContext(ctx, "SELECT 1")
			assert.ErrorIs(t, err, context.DeadlineExceeded, "on a stopped server")
			require.NoError(t, server.Continue())
			storetest.Exec(t, db, "CREATE TABLE t (n INTEGER)")
			storetest.Exec(t, db, "INSERT INTO t VALUES (1)")
			server.Kill()
			if _, err := db.ExecContext(t.Context(), "INSERT INTO t VALUES (2)"); err == nil || store.ErrorCode(err) != "" && store.ErrorCode(err) != "57P01" { // PostgreSQL may still report its shutdown
				t.Errorf("without a server: %v, code %q", err, store.ErrorCode(err))
			}
			require.NoError(t, server.Restart())
			storetest.Exec(t, db, "INSERT INTO t VALUES (3)")
			assert.Equal(t, storetest.QueryValue[int](t, db, "SELECT sum(n) FROM t"), 4)
		})
	}
}

// TestPrepareServerTouchesNothing: --print shows a migration without a server.
func TestPrepareServerTouchesNothing(t *testing.T) {
	for _, text := range []string{"postgres://u@127.0.0.1:1/d", "mysql://u@127.0.0.1:1/d", "mariadb://u@127.0.0.1:1/d"} {
		d, err := store.Parse(text)
		require.NoError(t, err)
		db, err := d.Prepare()
		require.NoError(t, err)
		s, err := sqlfence.New(db, d.Kind())
		require.NoError(t, err, text)
		assert.Contains(t, s.Migration(), "lockkeeper_fence", text)
		assert.NoError(t, db.Close())
	}
}
