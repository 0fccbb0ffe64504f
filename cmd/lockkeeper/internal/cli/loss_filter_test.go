package cli

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

func TestLockClientDoesNotRepeatALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		server := lockkeepertest.NewMemory()
		cfg := new(App).LockConfig(server, lockkeeper.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		locks, err := lockkeeper.New(server, cfg)
		if err != nil {
			t.Fatal(err)
		}
		lease, err := locks.Mutex("orders").Try(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		server.Flush()
		<-lease.Done()
		if err := locks.Close(t.Context()); err != nil {
			t.Error(err)
		}
		cfg.Logger.Warn("another warning", "error", errors.ErrUnsupported)
		if got := log.String(); strings.Contains(got, "orders") || !strings.Contains(got, "another warning") {
			t.Errorf("the log is %q", got)
		}
	})
}
