package sink_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The table of an application may ignore case, and have no index for the key.
func TestRemovedEntryInTableThatIgnoresCase(t *testing.T) {
	t.Parallel()
	m := flushtest.Carts()
	m.Create = false
	m.Key = flushtest.Columns("owner text", "sku text")
	flushtest.ForDatabases(t, []string{"SQLite", "MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		text := "varchar(20) COLLATE utf8mb4_general_ci"
		if env.Database.Kind == sqlfence.SQLite {
			text = "text COLLATE NOCASE"
		}
		env.Exec(fmt.Sprintf("CREATE TABLE cart (owner %s, sku %[1]s, n bigint, PRIMARY KEY (owner, sku))", text),
			"INSERT INTO cart VALUES ('ann', 'HAT', 1), ('ann', 'gone', 1), ('ANN', 'of another key', 1)")
		env.Do("HSET", "cart:ann", "hat", 2)

		env.PassUntilIdle(env.NewSession())
		env.AssertRows(flushtest.SelectCarts, "ann HAT 2;ANN of another key 1")
	}, m)
}

// Rows are read in pages of 5,000. The first page ends with a valid local time, and then with one that DST skips.
func TestPagesOfRowsWithLocalTimes(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "slots", Source: flush.Sets, Missing: flush.Delete, Table: "slot",
		Key: []flush.Column{{Name: "wall", Field: "member", Type: flush.Timestamp, StoredIn: "America/New_York"}},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		typ := "datetime"
		if env.Database.Kind == sqlfence.Postgres {
			typ = "timestamp"
		}
		env.Exec("CREATE TABLE slot (wall " + typ + " PRIMARY KEY)")
		var values []string
		for i := range 4999 {
			values = append(values, time.Unix(int64(i), 0).UTC().Format("('2006-01-02 15:04:05')"))
		}
		env.Exec("INSERT INTO slot VALUES "+strings.Join(values, ", "),
			"INSERT INTO slot VALUES ('2026-03-08 03:10:00'), ('2026-03-08 03:20:00')")

		assert.Equal(t, env.FirstPlan().Delete, 5001)

		env.Exec("INSERT INTO slot VALUES ('2026-03-08 02:30:00')")
		assert.Equal(t, env.FirstPlan().Delete, 5001, "with a time that DST skips")
	}, m)
}
