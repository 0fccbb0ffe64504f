package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestMissingFieldMustNotClearAColumn(t *testing.T) {
	t.Parallel()
	stats := func() flush.Mapping {
		return flush.Mapping{
			Name: "stats", Keys: "stats:{id}", Take: true, NoRow: flush.NoRowDrop,
			Values: flushtest.Columns("id int64", "v int64", "n int64"),
			SQL:    []string{"UPDATE post SET views = coalesce(:v, views), likes = likes + :n WHERE id = :id"},
		}
	}
	const likes = `:n can be NULL and clear the column "likes"`

	checkRequiredCases(t, stats, []string{"default: 0", "coalesce", "required: true"}, []requiredCase{
		{name: "sum", want: likes},
		{name: "text", edit: func(m *flush.Mapping) { m.Values[2].Type = flush.Text }, want: likes},
		{name: "default", edit: func(m *flush.Mapping) { m.Values[2].Default = new("0") }},
		{name: "required", edit: func(m *flush.Mapping) { m.Values[2].Required = true }},
		{name: "one field read twice", edit: func(m *flush.Mapping) { m.Values[1].Field = "n" }},
		{name: "one field and the clock", edit: func(m *flush.Mapping) {
			m.Values[1] = flush.Column{Name: "v", Type: flush.Timestamp, Default: new(flush.Now)}
		}},
	})
}
