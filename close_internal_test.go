package lockkeeper

import (
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// notHurried is the argument of beginClose for a Close whose context is still live.
const notHurried = false

// The client is closed after it has registered a call, but before the call joins the wait queue.
func TestAcquireRacingWithCloseReturnsErrClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, err := New(new(grantingConn), Config{})
		require.NoError(t, err)
		client.beginClose(t.Context(), notHurried)

		for _, mode := range []acquireMode{{until: core.Never}, {waits: true, until: core.Never}} {
			lease, err := obtainExclusive(t.Context(), client.Mutex("orders"), mode)
			assert.Equal(t, err, ErrClosed, mode)
			assert.Equal(t, lease, nil, mode)
		}
		client.tasks.Stop()
	})
}

// Work may check its lease after Close has begun, and before it has canceled that lease.
func TestLeaseErrDuringCloseIsErrClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, err := New(new(grantingConn), Config{})
		require.NoError(t, err)
		defer client.tasks.Stop()
		lease, err := client.Mutex("orders").Try(t.Context())
		require.NoError(t, err)

		client.beginClose(t.Context(), notHurried)

		assert.Equal(t, lease.Err(), ErrClosed)
	})
}
