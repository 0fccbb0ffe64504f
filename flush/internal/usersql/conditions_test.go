package usersql_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func joinColumns(filter *usersql.Filter) string {
	if filter == nil {
		return ""
	}
	var columns []string
	for _, e := range filter.Equalities {
		columns = append(columns, e.Column.Name())
	}
	return strings.Join(columns, " ")
}

func TestUpdateHasTheEqualitiesThatEveryRowMeets(t *testing.T) {
	tests := []struct{ name, sql, want string }{
		{name: "plain", sql: "update a set n = :n where id = :id", want: "id"},
		{name: "schema and alias", sql: "UPDATE ONLY s.a AS x SET n = 1 WHERE :id = x.id AND x.k = :n", want: "id k"},
		{name: "further condition", sql: "UPDATE a SET n = :n WHERE n < :n AND id = :id RETURNING n", want: "id"},
		{name: "constant and function", sql: "UPDATE a SET n = 1 WHERE k = 'x' AND id = lower(:id)", want: "k id"},
		{name: "parentheses", sql: "UPDATE a SET n = 1 WHERE (id = :id AND (k = 1)) AND (m = 1 OR m = 2)", want: "id k"},
		{name: "BETWEEN", sql: "UPDATE a SET n = 1 WHERE m BETWEEN 1 AND k = 2 AND id = :id", want: "id"},
		{name: "later statement", sql: "UPDATE a SET n = 1 WHERE id = :id; DELETE FROM b", want: "id"},
		{name: "OR", sql: "UPDATE a SET n = 1 WHERE id = :id AND k = 1 OR k = 2"},
		{name: "negation", sql: "UPDATE a SET n = 1 WHERE NOT id = :id AND k != :n AND m >= :n"},
		{name: "array", sql: "UPDATE a SET n = 1 WHERE id = ANY (:id)"},
		{name: "subquery", sql: "UPDATE a SET n = 1 WHERE id = (SELECT id FROM b WHERE k = 1 AND m = :id)"},
		{name: "no parameter", sql: "UPDATE a SET n = :n WHERE id = 1"},
		{name: "changes its key", sql: "UPDATE a SET k = 1, id = :n WHERE id = :id"},
		{name: "changes its key in a list", sql: "UPDATE a SET (id, k) = (:n, 1) WHERE id = :id"},
		{name: "join", sql: "UPDATE a JOIN b USING (k) SET n = 1 WHERE id = :id"},
		{name: "FROM", sql: "UPDATE a SET n = 1 FROM b WHERE id = :id"},
		{name: "inserts its own row", sql: "UPDATE a SET n = 1 WHERE id = :id; INSERT INTO a VALUES (:id)"},
		{name: "not the first statement", sql: "SELECT 1; UPDATE a SET n = 1 WHERE id = :id"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			assert.Equal(t, joinColumns(findTableUse(t, tt.sql).Update), tt.want)
		})
	}
}
