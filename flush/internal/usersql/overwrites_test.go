package usersql_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestOverwritesListOnlyStatementsWhoseOrderMatters(t *testing.T) {
	const first = "UPDATE a SET n = :n WHERE id = :id; "
	tests := []struct {
		name, sql string
		want      []int // the number of parameters of each
	}{
		{name: "update", sql: "UPDATE b SET m = m + 1, n = :n WHERE id = :id", want: []int{1}},
		{name: "update of a fixed row", sql: "UPDATE b SET n = :n WHERE id = 1", want: []int{0}},
		{name: "upsert", sql: "INSERT INTO b VALUES (:id, :n) ON CONFLICT (id) DO UPDATE SET n = excluded.n", want: []int{1}},
		{name: "replace", sql: "REPLACE INTO b VALUES (:id, :n)", want: []int{1}},
		{name: "delete and insert", sql: "DELETE FROM b WHERE id = :id; INSERT INTO b VALUES (:id, :n)", want: []int{1}},
		{name: "sum", sql: "UPDATE b SET n = n + :n, at = now() WHERE id = 1"},
		{name: "maximum", sql: "UPDATE b SET n = greatest(n, :n) WHERE id = :id"},
		{name: "counting upsert", sql: "INSERT INTO b VALUES (:id, :n) ON DUPLICATE KEY UPDATE n = n + VALUES(n)"},
		{name: "insert", sql: "INSERT INTO b VALUES (:id, :n)"},
		{name: "delete", sql: "DELETE FROM b WHERE id = :id"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var got []int
			for _, params := range findTableUse(t, first+tt.sql).Overwrites {
				got = append(got, len(params))
			}
			assert.SliceEqual(t, got, tt.want)
		})
	}
}
