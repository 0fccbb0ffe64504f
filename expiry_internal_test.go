package lockkeeper

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/clock"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// After a suspension, Extend can run before the watchdog has noticed the expiry.
func TestExtendDoesNotReviveAnUnnoticedExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := &fakeHost{start: time.Now()}
		client, err := newClient(new(grantingConn), Config{}, clock.NewOn(clock.Machine{SinceBoot: host.sinceBoot, WallNanos: host.wall}))
		require.NoError(t, err)
		defer client.Close(context.Background())
		lease, err := client.Mutex("orders", WithTTL(time.Hour), WithExpiry(time.Second)).Try(t.Context())
		require.NoError(t, err)
		synctest.Wait()

		host.suspend(2 * time.Second)

		assert.ErrorIs(t, lease.Extend(t.Context(), time.Minute), ErrLost)
	})
}
