package dialect_test

import (
	"database/sql"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// MariaDB checks the defaults of omitted columns against sql_mode, in validate_default_values_of_unset_fields.
func TestZeroDateIsAllowedOnlyAsADefault(t *testing.T) {
	t.Parallel()
	const valid, zero = "2026-01-02", "0000-00-00"
	tests := []struct {
		name, column, sql, day string // column is for a generated INSERT
		isRejected             bool
	}{
		{name: "unmapped default", column: "day", day: valid},
		{name: "zero value beside the default", column: "day", day: zero, isRejected: true},
		{name: "invalid value beside the default", column: "day", day: "2026-02-30", isRejected: true},
		{name: "zero value for the default's column", column: "seen", day: zero, isRejected: true},
		{name: "column list", sql: "INSERT INTO t (day) VALUES (:day)", day: valid},
		{name: "SET", sql: "INSERT t SET day = :day", day: valid},
		{name: "SELECT", sql: "REPLACE INTO t (day) (SELECT :day)", day: valid},
		{name: "upsert", sql: "INSERT INTO t (day) VALUES (:day) ON DUPLICATE KEY UPDATE seen = NOW()", day: valid},
		{name: "listed column", sql: "INSERT INTO t (`SEEN`) VALUES (:day)", day: zero, isRejected: true},
		{name: "no column list", sql: "INSERT INTO t VALUES (NULL, :day)", day: zero, isRejected: true},
		{name: "subquery without a column list", sql: "INSERT INTO t (SELECT NULL, :day)", day: zero, isRejected: true},
	}
	database := storetest.NewDatabase(t, "MariaDB")
	pool := database.Open(t)
	storetest.Exec(t, pool, "SET STATEMENT sql_mode = '' FOR CREATE TABLE t (day date, seen datetime NOT NULL DEFAULT '0000-00-00 00:00:00')")
	db, err := dialect.New(database.Kind)
	require.NoError(t, err)

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			storetest.Exec(t, pool, "DELETE FROM t")
			text := value.Type{Kind: value.Text}
			rows := [][]any{{tt.day}}

			err := db.InTransaction(t.Context(), pool, func(tx *sql.Tx) error {
				if tt.sql == "" {
					table := &dialect.Table{Name: "t", Write: dialect.Insert, KeepsRows: true, Columns: []dialect.Column{{Name: tt.column, Type: text}}}
					_, err := db.Apply(t.Context(), tx, table, dialect.WriteSet{Rows: rows}, 1, dialect.Locking{})
					return err
				}
				statements, err := db.ParseStatements([]string{tt.sql}, []dialect.Column{{Name: "day", Type: text}})
				require.NoError(t, err)
				return statements.Run(t.Context(), tx, rows, dialect.Locking{})
			})

			if tt.isRejected {
				require.Error(t, err)
				assert.Equal(t, db.Classify(err, sqlerr.Code), dialect.BadRow, err)
				return
			}
			require.NoError(t, err)
			assert.Equal(t, storetest.QueryValue[int](t, pool, "SELECT count(*) FROM t WHERE day = '2026-01-02' AND year(seen) = 0"), 1)
		})
	}
}
