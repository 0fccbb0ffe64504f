package dialect_test

import (
	"database/sql"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// PostgreSQL compares a timestamp with a timestamptz in the session's time zone:
// https://www.postgresql.org/docs/current/functions-datetime.html
func TestDeleteMatchesTimestampKeyOutsideUTC(t *testing.T) {
	database := storetest.NewDatabase(t, "PostgreSQL")
	admin := database.Open(t)
	name := storetest.QueryValue[string](t, admin, "SELECT current_database()")
	storetest.Exec(t, admin, "ALTER DATABASE "+name+" SET TimeZone = 'Asia/Tokyo'")

	// The second row is later by Tokyo's offset.
	const midnight, nine = "2026-01-01T00:00:00Z", "2026-01-01T09:00:00Z"
	tests := []struct {
		name    string
		key     []string
		index   string
		deleted string
	}{
		{name: "one key column", key: []string{"at timestamp"}, index: "at", deleted: midnight},
		{name: "two key columns", key: []string{"at timestamp", "k int64"}, index: "at, k", deleted: midnight + " 1"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			a := openApp(t, database)
			a.create("at timestamp, k int",
				"CREATE UNIQUE INDEX ON t ("+tt.index+")", "INSERT INTO t VALUES ('"+midnight+"', 1), ('"+nine+"', 1)")
			a.mapTable(upsert, len(tt.key), tt.key...)

			require.NoError(t, a.transact(func(tx *sql.Tx) error {
				return removeRows(t.Context(), a.db, tx, a.table, a.parse(tt.deleted), appVersion)
			}))

			a.assertRows("at", nine)
		})
	}
}
