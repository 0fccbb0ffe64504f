package sqlopen_test

import (
	"encoding/binary"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A pooler rejects even the user's own session settings: PgBouncer with 08P01, and Amazon RDS Proxy
// with 0A000 (https://github.com/mithrandyr/SimplySql/issues/66).
func TestRejectedSettingsErrorSuggestsAlterRole(t *testing.T) {
	for pooler, code := range map[string]string{"PgBouncer": "08P01", "RDS Proxy": "0A000"} {
		t.Run(pooler, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			var wg sync.WaitGroup
			wg.Go(func() {
				for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
					_, _ = conn.Read(make([]byte, 4096)) // the startup message
					fields := "SFATAL\x00C" + code + "\x00Munsupported startup parameter: options\x00\x00"
					header := binary.BigEndian.AppendUint32([]byte{'E'}, uint32(4+len(fields)))
					_, _ = conn.Write(append(header, fields...))
					_ = conn.Close()
				}
			})

			_, _, err = sqlopen.Open(t.Context(), "postgres://u@"+listener.Addr().String()+"/d?sslmode=disable")
			_ = listener.Close()
			wg.Wait()

			require.ErrorContains(t, err, "behind a pooler, set it with ALTER ROLE")
			assert.Equal(t, sqlerr.Code(err), code)
			assert.False(t, sqlopen.IsDown(err), "must not count as an outage", err)
		})
	}
}

func TestPoolerOutageCountsAsDown(t *testing.T) {
	testcost.Long(t, "PgBouncer")
	server := sqltest.Start(t, sqltest.Postgres)
	direct := server.NewDatabase(t)
	assertDown := func(url, reason string) {
		t.Helper()
		err := openError(t.Context(), url)
		assert.True(t, sqlopen.IsDown(err), "must count as an outage", err)
		assert.ErrorContains(t, err, reason)
	}

	full := sqltest.StartPooler(t, server, "max_client_conn = 0")
	assertDown(strings.Replace(direct, server.Addr(), full, 1), "no free connection")

	pooled := strings.Replace(direct, server.Addr(), sqltest.StartPooler(t, server, "query_wait_timeout = 1"), 1)
	server.Kill()
	assertDown(pooled, "can't get a connection to the database")
}
