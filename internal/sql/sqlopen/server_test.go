package sqlopen_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestParseNormalizesServerURLs(t *testing.T) {
	for kind, urls := range map[sqlfence.Dialect]map[string]string{
		sqlfence.Postgres: {
			"postgres://u:secret@host/db":                                  "postgres://u@host:5432/db",
			"postgresql://u@host:6543/db?sslmode=verify-full":              "postgresql://u@host:6543/db",
			"Postgres://u:secret@[::1]:1/db?sslmode=disable&pooler=true":   "postgres://u@[::1]:1/db",
			"postgres://u%40x:sec%2Fret%23%3F@host/a%2Fb%20c?pooler=false": "postgres://u%40x@host:5432/a/b%20c",
			"postgres://u:sec@ret@host/db":                                 "postgres://u@host:5432/db",
		},
		sqlfence.MySQL: {
			"mysql://u:secret@host/db?tls=true": "mysql://u@host:3306/db",
			"mysql://u:secret@host:/db?":        "mysql://u@host:3306/db",
		},
		sqlfence.MariaDB: {"mariadb://u:secret@10.0.0.1:3307/db?tls=skip-verify": "mariadb://u@10.0.0.1:3307/db"},
	} {
		for text, want := range urls {
			t.Run(text, func(t *testing.T) {
				parsed := requireParse(t, text)

				assert.Equal(t, parsed.Kind(), kind)
				assert.Equal(t, parsed.String(), want)
				assert.NotContains(t, fmt.Sprint(parsed, parsed.WithPassword("secret")), "sec", "the password must not leak")
			})
		}
	}
}

func TestParseRejectsInvalidServerURLs(t *testing.T) {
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
		t.Run(text, func(t *testing.T) {
			parsed, err := sqlopen.Parse(text)

			require.ErrorIs(t, err, sqlopen.ErrURL)
			assert.ErrorContains(t, err, want)
			assert.NotContains(t, err.Error(), "sec", "the password must not leak")
			assert.Equal(t, parsed, sqlopen.Database{})
		})
	}
}

func TestEverySessionHasItsSettings(t *testing.T) {
	const poolSize = 4
	const databasePrefix = "t" // the rest of a test database's name varies
	const sqlMode = "NO_AUTO_VALUE_ON_ZERO,STRICT_ALL_TABLES,NO_ZERO_IN_DATE,NO_ZERO_DATE," +
		"ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION"
	mariadb := map[string]string{
		"@@wait_timeout":             "5",
		"@@innodb_lock_wait_timeout": "5",
		"@@time_zone":                "+00:00",
		"@@sql_mode":                 sqlMode,
		"@@tx_isolation":             "READ-COMMITTED",
		"@@idle_transaction_timeout": "5",
		"@@max_statement_time":       "60",
		"@@character_set_client":     "utf8mb4",
		"@@character_set_results":    "utf8mb4",
		"@@collation_connection":     "utf8mb4_bin",
		"database()":                 databasePrefix,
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
		"current_database()":                                     databasePrefix,
	}
	// A server that was built without TCP_USER_TIMEOUT always shows 0, so read the value that the session requested.
	postgres["reset_val FROM pg_settings WHERE name = 'tcp_user_timeout'"] = "10000"

	pooler := map[string]string{
		"current_setting('application_name')": "lockkeeper",
		"current_setting('lock_timeout')":     "0",
		"current_database()":                  databasePrefix,
	}

	for name, settings := range map[string]map[string]string{
		"MariaDB": mariadb, "MySQL": mysql, "PostgreSQL": postgres, "PostgreSQL behind a pooler": pooler,
	} {
		t.Run(name, func(t *testing.T) {
			db := requireOpen(t, storetest.NewDatabase(t, name))
			assert.Equal(t, db.Stats().MaxOpenConnections, poolSize)

			for range poolSize {
				conn, err := db.Conn(t.Context())
				require.NoError(t, err)
				defer func() { _ = conn.Close() }()

				for expression, want := range settings {
					var got string
					err := conn.QueryRowContext(t.Context(), "SELECT "+expression).Scan(&got)
					assert.NoError(t, err, expression)
					if want == databasePrefix {
						assert.True(t, strings.HasPrefix(got, want), "want the test's database", got)
					} else {
						assert.Equal(t, got, want, expression)
					}
				}
			}
		})
	}
}

func TestOpenDetectsDialectRegardlessOfScheme(t *testing.T) {
	storetest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		for _, scheme := range []string{"mysql", "mariadb"} {
			database.URL = editURL(t, database.URL, func(u *url.URL) { u.Scheme = scheme })
			requireOpen(t, database) // checks the kind
		}
	})
}

func TestMySQLVersionAcceptsOnlySupportedServers(t *testing.T) {
	for want, versions := range map[sqlfence.Dialect][]string{
		sqlfence.MariaDB: {"10.11.6-MariaDB-0+deb12u1", "10.6.0-MariaDB", "11.4.2-MariaDB-log"},
		sqlfence.MySQL:   {"8.0.19", "8.0.36-0ubuntu0.22.04.1", "8.4.0", "9.1.0-commercial"},
	} {
		for _, version := range versions {
			kind, supported := sqlopen.MySQLVersion(version)
			assert.True(t, supported, version)
			assert.Equal(t, kind, want, version)
		}
	}

	for _, version := range []string{"10.5.23-MariaDB", "5.5.68-MariaDB", "8.0.18", "5.7.44-log", "", "x.y.z", "8"} {
		_, supported := sqlopen.MySQLVersion(version)
		assert.False(t, supported, version)
	}
}

// editURL returns a URL with some of its parts changed.
func editURL(t *testing.T, text string, change func(u *url.URL)) string {
	t.Helper()
	u, err := url.Parse(text)
	require.NoError(t, err)
	change(u)
	return u.String()
}

func setQuery(query string) func(*url.URL) { return func(u *url.URL) { u.RawQuery = query } }

// Each error explains the cause, names the database, and hides the password.
func TestOpenExplainsServerErrors(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections, and never responds
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	client, err := net.Dial("tcp", listener.Addr().String()) // nothing listens on its port, and no other test can take that
	require.NoError(t, err)
	defer func() { _ = client.Close() }()

	host := func(h string) func(*url.URL) { return func(u *url.URL) { u.Host = h } }
	user := func(name string) func(*url.URL) {
		return func(u *url.URL) { u.User = url.UserPassword(name, "secret") }
	}
	tests := []struct {
		name, want              string
		change                  func(u *url.URL)
		postgresCode, mysqlCode string
	}{
		{name: "connection refused", change: host(client.LocalAddr().String()),
			want: "check that the server is running on this host and port"},
		{name: "unresponsive", change: host(listener.Addr().String()), want: "the connection timed out"},
		{name: "unknown host", change: host("a..b"), want: "can't be resolved"},
		{name: "wrong password", change: user("guarded"),
			want: "authentication failed: check the username", postgresCode: "28P01", mysqlCode: "1045"},
		{name: "unknown user", change: user("nobody"),
			want: "authentication failed: check the username", postgresCode: "28000", mysqlCode: "1045"},
		{name: "unknown database", change: func(u *url.URL) { u.Path = "/nowhere" },
			want: "no such database", postgresCode: "3D000", mysqlCode: "1049"},
	}

	storetest.ForDatabases(t, storetest.Kinds[1:], func(t *testing.T, database storetest.Database) {
		kind := database.Kind.String()
		if kind == "PostgreSQL" {
			storetest.Exec(t, database.Open(t), "DROP ROLE IF EXISTS guarded")
			storetest.Exec(t, database.Open(t), "CREATE ROLE guarded LOGIN PASSWORD 'other'")
		}

		check := func(t *testing.T, text, want, code string) {
			t.Helper()
			timeout := time.Hour
			if strings.HasPrefix(want, "the connection timed out") {
				timeout = 500 * time.Millisecond
			}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()

			err := openError(ctx, text)

			require.ErrorContains(t, err, want)
			assert.ErrorContains(t, err, "database "+requireParse(t, text).String())
			assert.Equal(t, sqlerr.Code(err), code, err)
			assert.NotContains(t, err.Error(), "secret")
			assert.NotContains(t, err.Error(), "lockkeeper:lockkeeper")
			assert.NotErrorIs(t, err, sqlopen.ErrURL)
		}

		for _, tt := range tests {
			t.Run(tt.name, func(t *testing.T) {
				code := tt.postgresCode
				if database.IsMySQL() {
					code = tt.mysqlCode
				}
				check(t, editURL(t, database.URL, tt.change), tt.want, code)
			})
		}

		t.Run("no TLS configured", func(t *testing.T) {
			option := "sslmode=require"
			if database.IsMySQL() {
				option = "tls=true"
			}
			const want = "enable TLS on the server, or disable it in the URL"
			check(t, editURL(t, database.URL, setQuery(option)), want, "")
		})

		if kind == "PostgreSQL" {
			t.Run("read-only", func(t *testing.T) {
				storetest.Exec(t, database.Open(t), "DO $$ BEGIN EXECUTE format("+
					"'ALTER DATABASE %I SET default_transaction_read_only = on', current_database()); END $$")
				for _, option := range []string{"", "sslmode=disable"} {
					check(t, editURL(t, database.URL, setQuery(option)), "the database is read-only: connect to the primary", "")
				}
			})
		}
	})
}

// hasTLS reports whether a MariaDB server accepts TLS.
func hasTLS(t *testing.T, database storetest.Database) bool {
	t.Helper()
	return storetest.QueryValue[string](t, database.Open(t), "SELECT @@have_ssl") == "YES"
}

// https://mariadb.com/docs/server/security/encryption/data-in-transit-encryption/zero-configuration-ssl
func TestAdviceForTemporaryCertificateWorks(t *testing.T) {
	database := storetest.NewDatabase(t, "MariaDB")
	if !hasTLS(t, database) {
		t.Skip("MariaDB generates no certificate before 11.4")
	}
	const advice = "ssl-mode=REQUIRED"

	for _, option := range []string{"tls=true", "ssl-mode=VERIFY_IDENTITY", "ssl-mode=VERIFY_CA"} {
		assertOpenFails(t, editURL(t, database.URL, setQuery(option)), "replace the URL's TLS options with "+advice)
	}

	const transport = "SELECT IF(variable_value = '', 'plain', 'TLS') FROM information_schema.session_status " +
		"WHERE variable_name = 'SSL_CIPHER'"
	assertQuery(t, editURL(t, database.URL, setQuery(advice)), transport, "TLS")
}

func TestTLSOptionsControlEncryption(t *testing.T) {
	const encrypted, plain = "yes", "no" // query results
	const untrusted = "not trusted"      // part of an error
	tests := map[sqltest.Kind]map[string]string{
		sqltest.Postgres: {
			"sslmode=disable": plain, "sslmode=prefer": encrypted, "": encrypted, "sslmode=require": encrypted,
			"sslmode=verify-full": untrusted,
		},
		sqltest.MariaDB: {
			"tls=false": plain, "": encrypted, "tls=preferred": encrypted, "tls=skip-verify": encrypted, "tls=true": untrusted,
		},
	}
	tests[sqltest.MySQL] = tests[sqltest.MariaDB]
	isEncrypted := map[sqltest.Kind]string{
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
			check := func(option, want string) {
				t.Helper()
				text := editURL(t, base, setQuery(option))
				if want == untrusted {
					assertOpenFails(t, text, want)
				} else {
					assertQuery(t, text, isEncrypted[kind], want)
				}
			}

			for option, want := range options {
				check(option, want)
			}

			if kind == sqltest.Postgres { // the CA can come from the environment
				t.Setenv("PGSSLROOTCERT", server.CertFile())
				check("sslmode=verify-full", encrypted)
				return
			}

			require.NoError(t, server.Exec(t.Context(), "", "SET GLOBAL require_secure_transport = 1"))
			check("tls=skip-verify", encrypted)
			check("", encrypted)
			assertOpenFails(t, base+"?ssl-mode=DISABLED", "add ?tls=true")
		})
	}
}

func TestPasswordMayContainSpecialCharacters(t *testing.T) {
	const password = `p@ss/w:o?r#d%20 'ü"`
	quoted := "'" + strings.ReplaceAll(password, "'", "''") + "'"
	user := []string{
		"DROP USER IF EXISTS guarded", "CREATE USER guarded IDENTIFIED BY " + quoted, "GRANT ALL ON *.* TO guarded",
	}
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
			bare := editURL(t, database.URL, func(u *url.URL) { u.User = url.User("guarded") })
			full := editURL(t, database.URL, func(u *url.URL) { u.User = url.UserPassword("guarded", password) })
			withoutPassword := requireParse(t, bare)

			for _, parsed := range []sqlopen.Database{requireParse(t, full), withoutPassword.WithPassword(password)} {
				opened, _, err := parsed.Open(t.Context())
				require.NoError(t, err)
				assert.NoError(t, opened.Close())
			}

			_, _, err := withoutPassword.Open(t.Context())
			assert.Error(t, err, "the server must require the password")
		})
	}
}

func TestOnlySQLiteNeedsGuard(t *testing.T) {
	for text, want := range map[string]bool{"sqlite:x.db": true, "postgres://u@h/d": false, "mysql://u@h/d": false} {
		hasGuard := requireParse(t, text).Guard(nil) != nil
		assert.Equal(t, hasGuard, want, text)
	}
}

func TestPoolSurvivesServerPauseAndCrash(t *testing.T) {
	for _, kind := range []sqltest.Kind{sqltest.Postgres, sqltest.MariaDB, sqltest.MySQL} {
		t.Run(kind.String(), func(t *testing.T) {
			server := sqltest.Start(t, kind)
			db, _, err := requireParse(t, server.NewDatabase(t)).WithLimits(time.Hour, time.Hour).Open(t.Context())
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
			_, err = db.ExecContext(t.Context(), "INSERT INTO t VALUES (2)")
			assert.Error(t, err)
			if code := sqlerr.Code(err); code != "" {
				assert.Equal(t, code, "57P01", "PostgreSQL may still report its shutdown", err)
			}

			require.NoError(t, server.Restart())
			storetest.Exec(t, db, "INSERT INTO t VALUES (3)")
			assert.Equal(t, storetest.QueryValue[int](t, db, "SELECT sum(n) FROM t"), 1+3)
		})
	}
}

// The --print flag must show a migration without a server.
func TestPrepareDoesNotConnect(t *testing.T) {
	for _, text := range []string{"postgres://u@127.0.0.1:1/d", "mysql://u@127.0.0.1:1/d", "mariadb://u@127.0.0.1:1/d"} {
		parsed := requireParse(t, text)
		db, err := parsed.Prepare()
		require.NoError(t, err)

		s, err := sqlfence.New(db, parsed.Kind())
		require.NoError(t, err, text)
		assert.Contains(t, s.Migration(), "lockkeeper_fence", text)
		assert.NoError(t, db.Close())
	}
}
