package cli

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

func TestLockClientDoesNotRepeatALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		server := lockkeepertest.NewMemory()
		cfg := new(App).LockConfig(server, lockkeeper.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		locks, err := lockkeeper.New(server, cfg)
		require.NoError(t, err)
		lease, err := locks.Mutex("orders").Try(t.Context())
		require.NoError(t, err)

		server.Flush()
		<-lease.Done()
		assert.NoError(t, locks.Close(t.Context()))
		cfg.Logger.Warn("another warning", "error", errors.ErrUnsupported)

		got := log.String()
		assert.NotContains(t, got, "orders")
		assert.Contains(t, got, "another warning")
	})
}
