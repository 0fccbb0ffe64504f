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
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	for _, lockPrefix := range []string{"", "shop:", lockkeeper.NoPrefix} {
		locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{Prefix: lockPrefix})
		require.NoError(t, err)
		defer locks.Close(t.Context())

		recommended := cmp.Or(locks.Prefix(), lockkeeper.NoPrefix)
		for flushPrefix, wantWarning := range map[string]bool{recommended: false, "": lockPrefix != "", "other:": true} {
			var log strings.Builder
			logger := slog.New(slog.NewTextHandler(&log, nil))
			cfg := flush.Config{Job: "views", Prefix: flushPrefix, Mappings: mappings, Logger: logger}
			engine, err := flush.New(locks.Conn(), sink, cfg)
			require.NoError(t, err)

			_ = engine.Run(canceled, locks)

			if got := strings.Contains(log.String(), "flush.Config.Prefix"); got != wantWarning {
				t.Errorf("lock prefix %q, flush prefix %q: warned = %t, want %t\n%s", lockPrefix, flushPrefix, got, wantWarning, &log)
			}
		}
	}
}
