package foreign_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/foreign"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestQueueReturnsUnavailableDuringOutage(t *testing.T) {
	conn := redistest.NewConn(redistest.StartKilled(t).Addr())
	defer conn.Close()
	locks, err := lockkeeper.New(conn, lockkeeper.Config{})
	require.NoError(t, err)
	defer func() { _ = locks.Close(t.Context()) }() // it holds no lock

	_, err = foreign.NewReader(locks).Queue(t.Context(), "orders", 0)

	assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
}
