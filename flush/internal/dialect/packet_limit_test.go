package dialect_test

import (
	"context"
	"database/sql/driver"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestOnlyLostMySQLConnectionMayBeOversized(t *testing.T) {
	tests := map[string]struct {
		kind sqlfence.Dialect
		err  error
		want bool
	}{
		"closed during a packet":   {kind: sqlfence.MySQL, err: &net.OpError{Err: syscall.EPIPE}, want: true},
		"closed between packets":   {kind: sqlfence.MySQL, err: driver.ErrBadConn, want: true},
		"closed before a response": {kind: sqlfence.MariaDB, err: mysql.ErrInvalidConn, want: true},
		"network timeout":          {kind: sqlfence.MySQL, err: &net.OpError{Err: os.ErrDeadlineExceeded}},
		"slow statement":           {kind: sqlfence.MySQL, err: context.DeadlineExceeded},
		"locked row":               {kind: sqlfence.MySQL, err: dialect.ErrBusy},
		"rejected value":           {kind: sqlfence.MySQL, err: &mysql.MySQLError{Number: 1366, Message: "'invalid connection'"}},
		"PostgreSQL":               {kind: sqlfence.Postgres, err: driver.ErrBadConn},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			db, err := dialect.New(tt.kind)
			require.NoError(t, err)

			assert.Equal(t, db.MayBeOversized(tt.err), tt.want)
		})
	}
}

func TestPacketSizeIsBlamedOnlyIfServerConfirmsIt(t *testing.T) {
	const limit = 16 << 20
	db := openLive(t, storetest.NewDatabase(t, "MariaDB"))

	db.assertRejected(db.CheckPacketSize(t.Context(), db.pool, limit-10), dialect.BadRow, "max_allowed_packet")
	assert.NoError(t, db.CheckPacketSize(t.Context(), db.pool, limit-1<<20), "a row that fits")

	db.requireNoError(db.pool.Close())
	assert.NoError(t, db.CheckPacketSize(t.Context(), db.pool, 2*limit), "during an outage")
}
