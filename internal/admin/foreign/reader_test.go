package foreign_test

import (
	"testing"
	"time"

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

type sentinelConn struct{ lockkeeper.Conn }

func (sentinelConn) UsesSentinel() bool { return true }

func TestQueueReadsOwnLockThroughSentinelClient(t *testing.T) {
	conn := redistest.NewConn(redistest.Start(t).Addr())
	defer conn.Close()
	locks, err := lockkeeper.New(sentinelConn{conn}, lockkeeper.Config{TTL: time.Hour, Label: "web-1", UnsafeFailover: true})
	require.NoError(t, err)
	defer func() { assert.NoError(t, locks.Close(t.Context())) }()
	_, err = locks.Mutex("orders").Acquire(t.Context())
	require.NoError(t, err)

	queue, err := foreign.NewReader(locks).Queue(t.Context(), "lockkeeper:orders", 0)

	require.NoError(t, err)
	assert.Equal(t, queue.Holder.Label, "web-1")
}
