package flush_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestOvertakingIsReported(t *testing.T) {
	const (
		update      = "UPDATE items SET n = n + 1 WHERE id = :id"
		rangeUpdate = "UPDATE items SET n = n + 1 WHERE id <= :id"
		warning     = "--ignore order:changes"
		note        = "unless your application inserts the rows first"
	)
	id := flushtest.Columns("id int64")
	mirror := flush.Mapping{Keys: "item:{id}", Table: "items", Key: id, Columns: flushtest.Columns("n int64")}
	counter := flush.Mapping{
		Keys: "hits:{id}", Source: flush.Strings, Take: true, Table: "items",
		Key: id, Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
	}
	reversed := newItems()
	reversed.After = []string{"changes"}
	sqlCounter := sqlQueue("items", "INSERT INTO items VALUES (:id, 1) ON CONFLICT (id) DO UPDATE SET n = items.n + 1")

	tests := []struct {
		name     string
		inserter flush.Mapping
		sql      string
		after    []string
		noRow    flush.NoRow
		want     []string // the parts of the finding, if there is one
	}{
		{name: "keyed update", inserter: newItems(), sql: update, want: []string{"already in Redis", "set no_row: park", warning}},
		{name: "keyed update that parks", inserter: newItems(), sql: update, noRow: flush.NoRowPark},
		{name: "keyed update of a counter's rows", inserter: counter, sql: update},
		{name: "conditional update", inserter: newItems(), sql: update + " AND n < 5", want: []string{"already in Redis"}},
		{
			name: "update of a range", inserter: newItems(), sql: rangeUpdate,
			want: []string{"that row: set after: [items]", "frequent scans", "expire", warning},
		},
		{
			name: "keyed update that reads the rows", inserter: newItems(),
			sql: "UPDATE totals SET n = (SELECT count(*) FROM items) WHERE id = :id", want: []string{warning},
		},
		{
			name: "delete", inserter: newItems(), sql: "DELETE FROM `items` WHERE id = :id",
			want: []string{"that row: put both kinds of event into one list", warning},
		},
		{name: "after", inserter: newItems(), sql: rangeUpdate, after: []string{"items"}},
		{name: "after another", inserter: newItems(), sql: rangeUpdate, after: []string{"other"}, want: []string{"after: [other, items]"}},
		{name: "reversed order", inserter: reversed, sql: update, want: []string{"remove after from items, and set", warning}},
		{name: "delete, then insert", inserter: reversed, sql: "DELETE FROM items WHERE id = :id"},
		{name: "MySQL comment", inserter: newItems(), sql: "DELETE FROM other WHERE id = :id # not JOIN items"},
		{name: "mirror", inserter: mirror, sql: update, want: []string{note, "set no_row: park"}},
		{name: "counter", inserter: counter, sql: rangeUpdate, want: []string{note}},
		{name: "counter in sql", inserter: sqlCounter, sql: rangeUpdate, want: []string{note}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			mappings := []flush.Mapping{tt.inserter, sqlQueue("changes", tt.sql, tt.after...), sqlQueue("other", "SELECT :id")}
			mappings[1].NoRow = cmp.Or(tt.noRow, flush.NoRowDrop)
			descriptions, err := flush.Describe(mappings)
			require.NoError(t, err)

			got := strings.Join(flush.FindingsOf(mappings, 1), "\n")
			assert.Equal(t, len(descriptions[1].Warnings) > 0, strings.Contains(got, warning), "Describe omits the note")
			assert.Equal(t, got != "", len(tt.want) > 0, got)
			for _, part := range tt.want {
				assert.Contains(t, got, part)
			}
		})
	}
}

func TestOvertakingWithinOneHashIsReported(t *testing.T) {
	mappings := orderedItems()
	for i, name := range []string{"changed:{id}", "new:{id}"} {
		mappings[i].Keys, mappings[i].Source, mappings[i].Each = "events", flush.Hashes, &flush.Each{Name: name}
	}
	mappings[0].After = nil
	mappings[0].SQL = []string{"UPDATE items SET n = 1 WHERE id <= :id"}

	assert.Contains(t, strings.Join(flush.FindingsOf(mappings, 0), "\n"), "give items its own Redis key, and set after")
}

func TestAfterAdvisedForADeleteNamesTheUpdates(t *testing.T) {
	tests := []struct {
		name   string
		adjust func(edits *flush.Mapping)
		want   string
	}{
		{name: "updates would be parked", adjust: func(*flush.Mapping) {}, want: "[items, edits]"},
		{name: "table has a schema", adjust: func(m *flush.Mapping) { m.Table = "shop.items" }, want: "[items, edits]"},
		{name: "updates would be dropped", adjust: func(m *flush.Mapping) { m.NoRow = flush.NoRowDrop }, want: "[items]"},
		{name: "another table", adjust: func(m *flush.Mapping) { m.Table = "users" }, want: "[items]"},
		{name: "cycle", adjust: func(m *flush.Mapping) { m.After = []string{"deletes"} }, want: "[items]"},
		{name: "indirect cycle", adjust: func(m *flush.Mapping) { m.After = []string{"audit"} }, want: "[items]"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			edits := flush.Mapping{
				Name: "edits", Keys: "edit:{id}", Take: true, Table: "items", Write: flush.Update,
				Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("body text"),
			}
			tt.adjust(&edits)
			deletes := sqlQueue("deletes", "DELETE FROM items WHERE id = :id")
			inserts := newItems()
			inserts.Name = "items"
			mappings := []flush.Mapping{deletes, inserts, edits, sqlQueue("audit", "SELECT :id", "deletes")}

			assert.Contains(t, strings.Join(flush.FindingsOf(mappings, 0), "\n"), "set after: "+tt.want)
		})
	}
}

func TestAfterIsAdvisedUnlessTheKeyIsUnique(t *testing.T) {
	t.Parallel()
	for column, wantAdvice := range map[string]bool{"id": false, "owner": true} {
		t.Run(column, func(t *testing.T) {
			changes := sqlQueue("changes", "UPDATE items SET n = 1 WHERE "+column+" = :id")
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), newItems(), changes)
			env.Exec("CREATE TABLE items (id BIGINT PRIMARY KEY, owner BIGINT, n BIGINT)")

			findings, err := env.NewEngine(env.Conn, nil).Diagnose(t.Context())

			require.NoError(t, err)
			advisesAfter := func(f flush.Finding) bool { return f.Code == "order" && strings.Contains(f.Remedy, "set after") }
			assert.Equal(t, slices.ContainsFunc(findings, advisesAfter), wantAdvice, findings)
		})
	}
}
