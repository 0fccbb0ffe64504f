package sqlopen_test

import (
	"io"
	"net"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// An account's own limit causes ER_USER_LIMIT_REACHED (1226), and the max_user_connections variable causes
// ER_TOO_MANY_USER_CONNECTIONS (1203).
func TestPerUserConnectionLimitCountsAsOutage(t *testing.T) {
	assert.True(t, sqlopen.IsDown(&mysql.MySQLError{Number: 1203}), "max_user_connections must count as an outage")

	storetest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		admin := database.Open(t)
		storetest.Exec(t, admin, "DROP USER IF EXISTS limited")
		storetest.Exec(t, admin, "CREATE USER limited IDENTIFIED BY 'p' WITH MAX_USER_CONNECTIONS 1")
		storetest.Exec(t, admin, "GRANT SELECT ON *.* TO limited")
		limited := editURL(t, database.URL, func(u *url.URL) {
			u.Scheme = database.Kind.String() // Prepare doesn't detect the server's kind
			u.User = url.UserPassword("limited", "p")
		})
		pool, err := requireParse(t, limited).WithLimits(time.Hour, time.Hour).Prepare()
		require.NoError(t, err)
		defer pool.Close()
		require.NoError(t, pool.PingContext(t.Context()))

		err = openError(t.Context(), limited)

		assert.Equal(t, sqlerr.Code(err), "1226")
		assert.True(t, sqlopen.IsDown(err), "must count as an outage", err)
		assert.ErrorContains(t, err, "the user has reached a resource limit")
	})
}

// The server then offers only the SASL mechanism OAUTHBEARER: https://www.postgresql.org/docs/18/sasl-authentication.html
func TestErrorNamesOAuth(t *testing.T) {
	storetest.NewPostgresWith(t, "OAuth", 18)
	server := sqltest.Start(t, sqltest.Postgres, sqltest.Args("-c", "oauth_validator_libraries=unused"))
	database := storetest.Database{Kind: sqlfence.Postgres, URL: server.NewDatabase(t)}
	rules := storetest.QueryValue[string](t, database.Open(t), "SHOW hba_file")
	others, err := os.ReadFile(rules)
	require.NoError(t, err)
	const rule = `host all sso 127.0.0.1/32 oauth issuer="https://issuer.invalid" scope="db"` + "\n"
	require.NoError(t, os.WriteFile(rules, append([]byte(rule), others...), 0o600))
	server.Quit()
	require.NoError(t, server.Restart())

	err = openError(t.Context(), editURL(t, database.URL, func(u *url.URL) { u.User = url.User("sso") }))

	assert.ErrorContains(t, err, "the server requires OAuth")
	assert.False(t, sqlopen.IsDown(err), "must not count as an outage")
}

// Unless the URL requires TLS, pgx tries with and without it, and reports both attempts:
// https://www.postgresql.org/docs/18/libpq-ssl.html#LIBPQ-SSL-SSLMODE-STATEMENTS
func TestDeclinedTLSIsReportedOnlyIfRequired(t *testing.T) {
	address := sqltest.Shared(t, sqltest.Postgres).Addr()
	for name, tt := range map[string]struct {
		query   string
		wantTLS bool
	}{
		"default": {},
		"allow":   {query: "?sslmode=allow"},
		"require": {query: "?sslmode=require", wantTLS: true},
	} {
		t.Run(name, func(t *testing.T) {
			target := "postgres://unknown_user:wrong@" + address + "/db" + tt.query
			pool, err := requireParse(t, target).Prepare()
			require.NoError(t, err)
			defer pool.Close()

			for step, err := range map[string]error{"open": openError(t.Context(), target), "reconnect": pool.PingContext(t.Context())} {
				require.Error(t, err, step)
				assert.Equal(t, strings.Contains(err.Error(), "refused TLS"), tt.wantTLS, step, err)
				assert.Equal(t, strings.Contains(err.Error(), "SQLSTATE 28"), !tt.wantTLS, step, err)
			}
		})
	}
}

func TestPostgresURLWithMySQLPortBlamesThePort(t *testing.T) {
	// pgx reads the length of MySQL's greeting as a message type, so its error depends on the server's version string.
	for name, address := range map[string]string{
		"MariaDB":                    sqltest.Shared(t, sqltest.MariaDB).Addr(),
		"length is no message type":  serveGreeting(t, 'J'),
		"length resembles CopyData":  serveGreeting(t, 'd'),
		"length seems to accept TLS": serveGreeting(t, 'S'),
	} {
		for _, mode := range []string{"disable", "allow", "prefer", "require"} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				err := openError(t.Context(), "postgres://u@"+address+"/db?sslmode="+mode)

				require.ErrorContains(t, err, "check that the host and port belong to a PostgreSQL server")
				assert.NotContains(t, err.Error(), "%!")
				if mode != "require" {
					assert.NotContains(t, err.Error(), "enable TLS")
				}
			})
		}
	}
}

// serveGreeting returns the address of a server that sends each client a MySQL greeting of the given length.
func serveGreeting(t *testing.T, length byte) string {
	t.Helper()
	const headerSize, protocolVersion = 4, 10
	greeting := make([]byte, headerSize+int(length))
	greeting[0] = length
	greeting[headerSize] = protocolVersion
	copy(greeting[headerSize+1:], "8.0.36")

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var server sync.WaitGroup
	server.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}

			server.Go(func() {
				defer conn.Close()
				_, _ = conn.Write(greeting)
				_ = conn.(*net.TCPConn).CloseWrite()
				_, _ = io.Copy(io.Discard, conn) // closing with unread data would reset the connection
			})
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		server.Wait()
	})
	return listener.Addr().String()
}
