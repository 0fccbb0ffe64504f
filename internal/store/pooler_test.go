package store_test

import (
	"encoding/binary"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// TestRefusedSettings: a pooler refuses even the user's own settings of a session, PgBouncer with 08P01 and Amazon's RDS Proxy
// with 0A000 (https://github.com/mithrandyr/SimplySql/issues/66).
func TestRefusedSettings(t *testing.T) {
	for _, code := range []string{"08P01", "0A000"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		var wg sync.WaitGroup
		wg.Go(func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				_, _ = conn.Read(make([]byte, 4096)) // the request to start a session
				fields := "SFATAL\x00C" + code + "\x00Munsupported startup parameter: options\x00\x00"
				_, _ = conn.Write(append(binary.BigEndian.AppendUint32([]byte{'E'}, uint32(4+len(fields))), fields...))
				_ = conn.Close()
			}
		})
		_, _, err = store.Open(t.Context(), "postgres://u@"+l.Addr().String()+"/d?sslmode=disable")
		if err == nil || !strings.Contains(err.Error(), "behind a pooler, set it with ALTER ROLE") || store.ErrorCode(err) != code || store.IsDown(err) {
			t.Errorf("%s: %v", code, err)
		}
		_ = l.Close()
		wg.Wait()
	}
}

func TestPoolerOutageCountsAsDown(t *testing.T) {
	testcost.Long(t, "PgBouncer")
	server := sqltest.Start(t, sqltest.Postgres)
	direct := server.NewDatabase(t)
	wantDown := func(url, reason string) {
		t.Helper()
		if _, _, err := store.Open(t.Context(), url); !store.IsDown(err) || !strings.Contains(err.Error(), reason) {
			t.Errorf("got %v, want an outage with %q", err, reason)
		}
	}
	full := sqltest.StartPooler(t, server, "max_client_conn = 0")
	wantDown(strings.Replace(direct, server.Addr(), full, 1), "no free connection")

	pooled := strings.Replace(direct, server.Addr(), sqltest.StartPooler(t, server, "query_wait_timeout = 1"), 1)
	server.Kill()
	wantDown(pooled, "can't get a connection to the database")
}
