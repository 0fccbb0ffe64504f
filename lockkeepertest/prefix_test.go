package lockkeepertest_test

import (
	"cmp"
	"context"
	"database/sql"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestFlushWarnsOfAnotherPrefix(t *testing.T) {
	db, err := sql.Open("sqlite", ":memory:")
	require.NoError(t, err)
	defer db.Close()
	mappings := []flush.Mapping{{
		Keys: "views:{id}", Source: flush.Strings, Table: "articles",
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "views", Type: flush.Int64}},
	}}
	sink, err := flush.NewSQL(db, sqlfence.SQLite, mappings)
	require.NoError(t, err)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, ofLock := range []string{"", "shop:", lockkeeper.NoPrefix} {
		locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{Prefix: ofLock})
		require.NoError(t, err)
		defer locks.Close(t.Context())
		ofGuide := cmp.Or(locks.Prefix(), lockkeeper.NoPrefix)
		for ofFlush, warns := range map[string]bool{ofGuide: false, "": ofLock != "", "other:": true} {
			var log strings.Builder
			engine, err := flush.New(locks.Conn(), sink, flush.Config{Job: "views", Prefix: ofFlush, Mappings: mappings, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			require.NoError(t, err)
			_ = engine.Run(ended, locks)
			if strings.Contains(log.String(), "flush.Config.Prefix") != warns {
				t.Errorf("with %q for the lock and %q for the flush, the log is %q", ofLock, ofFlush, log.String())
			}
		}
	}
}
