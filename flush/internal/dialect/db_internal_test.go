package dialect

import (
	"context"
	"database/sql"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// An observedPool calls beforeQuery before each query.
type observedPool struct {
	*sql.DB
	beforeQuery func()
}

func (p observedPool) QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error) {
	p.beforeQuery()
	return p.DB.QueryContext(ctx, text, args...)
}

// A worker's writes use the cached plan while Losses runs in another goroutine.
func TestLossesCachesOnlyACompletePlan(t *testing.T) {
	t.Parallel()
	pool := storetest.NewDatabase(t, "SQLite").Open(t)
	storetest.Exec(t, pool, "CREATE TABLE t (id TEXT PRIMARY KEY, v TEXT)")
	db, err := New(sqlfence.SQLite)
	require.NoError(t, err)
	text := value.Type{Kind: value.Text}
	key := []Column{{Name: "id", Type: text}}
	mirror := &Table{Name: "t", PKPrefixWidth: 1, Key: key, Columns: []Column{{Name: "v", Type: text}}}
	observed := observedPool{pool, func() {
		assert.False(t, db.plans[mirror].exists(), "the plan was cached while the catalog was still being read")
	}}

	_, err = db.Losses(t.Context(), observed, mirror)
	require.NoError(t, err)
}
