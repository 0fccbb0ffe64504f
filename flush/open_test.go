package flush_test

import (
	"context"
	"database/sql"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// newViewsJob returns the arguments of Open for a job that adds view counts to article 7, which has 1000.
func newViewsJob(t *testing.T, conn lockkeeper.Conn, lockPrefix string) (*lockkeeper.Client, *sql.DB, flush.Config) {
	t.Helper()
	locks, err := lockkeeper.New(conn, lockkeeper.Config{Prefix: lockPrefix, TTL: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()) })

	db, err := sql.Open("sqlite", "file:"+t.TempDir()+"/views.db?_pragma=synchronous(off)")
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	db.SetMaxOpenConns(1)
	storetest.Exec(t, db, "CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER)")
	storetest.Exec(t, db, "INSERT INTO articles VALUES (7, 1000)")

	return locks, db, flush.Config{Job: "views", Mappings: []flush.Mapping{{
		Keys: "views:{id}", Source: flush.Strings, Take: true,
		Table: "articles", Write: flush.Update,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
	}}}
}

func TestOpenChoosesThePrefix(t *testing.T) {
	for name, test := range map[string]struct{ lockPrefix, jobPrefix, want string }{
		"default":      {want: lockkeeper.DefaultPrefix},
		"custom":       {lockPrefix: "shop:", want: "shop:"},
		"no prefix":    {lockPrefix: lockkeeper.NoPrefix, want: lockkeeper.NoPrefix},
		"existing job": {lockPrefix: "shop:", jobPrefix: lockkeeper.DefaultPrefix, want: lockkeeper.DefaultPrefix},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := lockkeepertest.NewMemory()
			server.Set("views:7", "3", 0)
			locks, db, cfg := newViewsJob(t, server, test.lockPrefix)
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			cfg.Prefix = test.jobPrefix
			cfg.Trace.Wrote = func(s flush.Stats) {
				if s.Taken > 0 {
					stop()
				}
			}

			engine, err := flush.Open(ctx, locks, db, sqlfence.SQLite, cfg)
			require.NoError(t, err)
			require.Equal(t, engine.Run(ctx, locks), context.Canceled)

			assert.Equal(t, storetest.QueryValue[int](t, db, "SELECT views FROM articles"), 1003)
			if want := flush.KeysOf(test.want, cfg.Job).Control; !slices.Contains(server.Keys(), want) {
				t.Errorf("got the Redis keys %q, want %q among them", server.Keys(), want)
			}
		})
	}
}

func TestFailedOpenCreatesNoTables(t *testing.T) {
	locks, db, cfg := newViewsJob(t, lockkeepertest.NewMemory(), "")
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for name, test := range map[string]struct {
		ctx   context.Context
		locks *lockkeeper.Client
		db    *sql.DB
		cfg   flush.Config
		want  string
	}{
		"no lock client":   {ctx: t.Context(), db: db, cfg: cfg, want: "nil lock client"},
		"no database":      {ctx: t.Context(), locks: locks, cfg: cfg, want: "nil"},
		"no mappings":      {ctx: t.Context(), locks: locks, db: db, cfg: flush.Config{Job: "views"}, want: "no mappings"},
		"failed migration": {ctx: canceled, locks: locks, db: db, cfg: cfg, want: "context canceled"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := flush.Open(test.ctx, test.locks, test.db, sqlfence.SQLite, test.cfg)

			assert.ErrorContains(t, err, test.want)
			const countNewTables = "SELECT count(*) FROM sqlite_master WHERE name <> 'articles'"
			assert.Equal(t, storetest.QueryValue[int](t, db, countNewTables), 0)
		})
	}
}
