package dialect_test

import (
	"database/sql"
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestUpdateOfManyIntegerKeysGivesEachRowItsValue(t *testing.T) {
	storetest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		db := openLive(t, database)
		table := counters(t, "t", "id int64")
		table.Columns = append(table.Columns, dialect.Column{Name: "best", Type: value.Type{Kind: value.Int64}, Merge: value.Max})
		insert := "INSERT INTO t (id) VALUES (-1000)"
		var rows [][]any
		for n := range int64(530) {
			id := n*7%530 - 100 + (n%2)<<60 // floats can't tell the large ones apart
			insert += fmt.Sprintf(", (%d)", id)
			rows = append(rows, []any{id, id, -id})
		}
		db.exec("CREATE TABLE t (id BIGINT PRIMARY KEY, total BIGINT DEFAULT 5, best BIGINT)", insert)

		db.requireNoError(db.commit(func(tx *sql.Tx) error {
			_, err := db.Apply(t.Context(), tx, table, dialect.WriteSet{Rows: rows}, 1, dialect.Locking{})
			return err
		}))

		db.assertQuery("SELECT count(*) FROM t WHERE total = id + 5 AND best = -id", "530")
	})
}
