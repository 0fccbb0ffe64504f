package dialect_test

import (
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// For every pair of affinities, SQLite must reject each row that the lookup reports as an orphan.
// See https://www.sqlite.org/foreignkeys.html#fk_basics
func TestSQLiteRejectsEveryOrphanOfALookup(t *testing.T) {
	testcost.Bulk(t)
	types := []string{"", "text", "char(32)", "integer", "datetime", "real", "any"}
	for _, childType := range types {
		for _, parentType := range types {
			t.Run(fmt.Sprintf("%q references %q", childType, parentType), func(t *testing.T) {
				db := openLive(t, storetest.NewDatabase(t, "SQLite"))
				db.exec("CREATE TABLE parent (id "+parentType+" UNIQUE)",
					"CREATE TABLE child (ref "+childType+" REFERENCES parent (id))")
				assertOrphansAreRejected(t, db)
			})
		}
	}
}

func assertOrphansAreRejected(t *testing.T, db *liveDB) {
	const uuid = "123e4567-e89b-12d3-a456-426614174000"
	for mappedType, tc := range map[string]struct{ children, parents []any }{
		"int64": {children: []any{int64(7), int64(1<<53 + 1)}, parents: []any{7, "7", "7.0", int64(1 << 53)}},
		"text":  {children: []any{"7", "07", "7.0", "a"}, parents: []any{7, "7", "7.0", "a"}},
		"bytes": {children: []any{[]byte("7")}, parents: []any{7, []byte("7")}},
		"uuid":  {children: []any{uuid}, parents: []any{uuid, "123e4567e89b12d3a456426614174000"}},
		"timestamp": {
			children: []any{time.Date(2027, 1, 1, 10, 0, 0, 0, time.UTC)},
			parents:  []any{"2027-01-01 10:00:00", "2027-01-01T10:00:00.000000Z"},
		},
	} {
		table := &dialect.Table{
			Name: "child", Columns: []dialect.Column{column(t, "ref", mappedType)},
			Write: dialect.Insert, KeepsRows: true, IsTaken: true,
		}
		for _, parent := range tc.parents {
			db.exec("DELETE FROM child", "DELETE FROM parent")
			_, err := db.pool.Exec("INSERT INTO parent VALUES (?)", parent)
			db.requireNoError(err)

			for _, child := range tc.children {
				rows := [][]any{{child}}
				missingIn, _ := db.FindMissingParents(t.Context(), db.pool, table, rows)
				if len(missingIn[0]) == 0 {
					continue
				}
				err := db.commit(func(tx *sql.Tx) error {
					_, err := db.Apply(t.Context(), tx, table, dialect.WriteSet{Rows: rows}, 1, dialect.Locking{})
					return err
				})
				assert.Error(t, err, fmt.Sprintf("%s %v with the parent %#v", mappedType, child, parent))
			}
		}
	}
}
