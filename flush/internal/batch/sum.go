package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// AddsUp reports whether two taken items of a mapping, with the same key and name, may have a sum.
func AddsUp(r *route.Route) bool {
	return r.Take && !r.IsCustom() && !r.HasPath && r.Mapper.Type != rows.List && r.Mapper.Type != rows.Set && r.Mapper.Type != rows.Stream &&
		slices.ContainsFunc(r.Table.Columns, func(c dialect.Column) bool { return c.Merge.Accumulates() })
}

// SumItems returns one item that has the same effect on its row as two taken ones in turn, or false if it finds none.
func SumItems(r *route.Route, older, later *rows.Item) (*rows.Item, bool) {
	m, key := r.Mapper, len(r.Table.Key)
	first, second, got := make([]any, m.Width()), make([]any, m.Width()), make([]any, m.Width())
	if m.Row(older, nil, first) != nil || m.Row(later, nil, second) != nil || !slices.EqualFunc(first[:key], second[:key], value.Equal) {
		return nil, false
	}
	want, err := r.Table.Predict(first, second)
	if err != nil {
		return nil, false
	}
	sum := *later
	sum.Fields = slices.Clone(later.Fields)
	for i := key; i < len(want); i++ {
		switch {
		case IsSameCell(want[i], second[i]):
		case IsSameCell(want[i], first[i]):
			m.CopyText(&sum, older, i)
		default:
			m.SetText(&sum, i, value.Spell(want[i]))
		}
	}
	if m.Row(&sum, nil, got) != nil {
		return nil, false
	}
	for i := range want {
		if m.Column(i).Now == nil && !IsSameCell(want[i], got[i]) {
			return nil, false
		}
	}
	return &sum, true
}

// IsSameCell is value.Equal, also for value.Absent.
func IsSameCell(a, b any) bool {
	return value.Equal(a, b) || (a == value.Absent{} && b == value.Absent{})
}
