package usersql_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func findTableUse(t *testing.T, sql string) usersql.TableUse {
	t.Helper()
	statements, err := usersql.Parse(&usersql.Syntax{}, strings.Split(sql, ";"), []string{"id", "n"})
	require.NoError(t, err)
	return usersql.FindTableUse(statements)
}

func joinNames(tables []usersql.TableName) string {
	var names []string
	for _, table := range tables {
		names = append(names, table.Name)
	}
	return strings.Join(names, " ")
}

func TestFindTableUse(t *testing.T) {
	tests := []struct{ name, sql, inserted, needed, deleted string }{
		{name: "update", sql: "UPDATE ONLY shop.a SET n = 1, m = 2", needed: "a"},
		{name: "SQLite's conflict clause", sql: "UPDATE OR IGNORE a SET n = 1", needed: "a"},
		{name: "delete", sql: `DELETE FROM "A" USING b, c WHERE true`, needed: "A b c", deleted: "A"},
		{name: "join", sql: "INSERT INTO a SELECT x, y FROM b, c JOIN d USING (id) ORDER BY x, y", inserted: "a", needed: "b c d"},
		{name: "subquery", sql: "INSERT INTO a VALUES (:id, (SELECT n FROM b))", inserted: "a", needed: "b"},
		{name: "own insert", sql: "INSERT INTO a VALUES (:id); UPDATE a SET n = 1", inserted: "a"},
		{name: "upsert", sql: "INSERT INTO a VALUES (1) ON CONFLICT (id) DO UPDATE SET b = 1, c = 2", inserted: "a"},
		{name: "MySQL's upsert", sql: "INSERT INTO a SELECT 1 FROM b ON DUPLICATE KEY UPDATE c = 1, d = 2", inserted: "a", needed: "b"},
		{name: "merge that only updates", sql: "MERGE INTO a USING b ON true WHEN MATCHED THEN UPDATE SET n = 1", needed: "a b"},
		{name: "string", sql: "INSERT INTO a VALUES ('copied from b into c')", inserted: "a"},
		{name: "comments", sql: "INSERT INTO a /* from b */ VALUES (1) -- update c", inserted: "a"},
		{name: "FROM in expressions", sql: "SELECT extract(day FROM b), x IS DISTINCT FROM c"},
		{name: "common table expression", sql: "WITH b AS (SELECT 1) INSERT INTO a SELECT * FROM b", inserted: "a"},
		{name: "one named like its table", sql: "WITH b AS (SELECT * FROM b) SELECT * FROM b", needed: "b"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			use := findTableUse(t, tt.sql)

			assert.Equal(t, joinNames(use.Inserted), tt.inserted, "inserted")
			assert.Equal(t, joinNames(use.Needed), tt.needed, "needed")
			assert.Equal(t, joinNames(use.Deleted), tt.deleted, "deleted")
		})
	}
}
