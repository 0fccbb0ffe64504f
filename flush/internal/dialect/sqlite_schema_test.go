package dialect_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// A schemaScanCounter counts the queries that read all of sqlite_schema.
type schemaScanCounter struct {
	*sql.DB
	scans int
}

func (c *schemaScanCounter) QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error) {
	if strings.Contains(text, "sqlite_schema") && !strings.Contains(text, "rowid IN") {
		c.scans++
	}
	return c.DB.QueryContext(ctx, text, args...)
}

func TestSQLiteSchemaIsReadOnceForAllTables(t *testing.T) {
	const tables = 5
	db := openLive(t, storetest.NewDatabase(t, "SQLite"))
	for i := range tables {
		db.exec(fmt.Sprintf("CREATE TABLE t%d (id INTEGER PRIMARY KEY)", i))
	}
	db.exec("CREATE TABLE child (id INTEGER REFERENCES T3 ON DELETE CASCADE)")
	counter := &schemaScanCounter{DB: db.pool}

	var effects []string
	for i := range tables {
		findings, err := db.SideEffects(t.Context(), counter, tableWithID(t, fmt.Sprint("t", i)))
		require.NoError(t, err)
		for _, finding := range findings {
			effects = append(effects, finding.Problem)
		}
	}

	assert.Equal(t, counter.scans, 1)
	require.Len(t, effects, 1)
	assert.Contains(t, effects[0], `table "t3", ON DELETE CASCADE also deletes rows of table "child"`)
}

func TestSQLiteMigrationIsSeenImmediately(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "SQLite"))
	db.exec("CREATE TABLE Posts (id INTEGER PRIMARY KEY)")
	posts := tableWithID(t, "posts")
	require.NoError(t, db.Probe(t.Context(), db.pool, posts))
	require.False(t, db.MayHaveTrigger(t.Context(), db.pool, posts))

	db.exec("CREATE TRIGGER audit AFTER INSERT ON POSTS BEGIN SELECT 1; END")
	require.NoError(t, db.Probe(t.Context(), db.pool, posts))
	assert.True(t, db.MayHaveTrigger(t.Context(), db.pool, posts))

	db.exec("DROP TABLE Posts", "CREATE VIEW Posts AS SELECT 1 AS id")
	assert.ErrorContains(t, db.Probe(t.Context(), db.pool, posts), "is a view")
}

func tableWithID(t *testing.T, name string) *dialect.Table {
	return &dialect.Table{Name: name, Key: []dialect.Column{column(t, "id", "int64")}, PKPrefixWidth: 1}
}
