package batch

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Target keeps the entries of one mapping in order. This file names the rows for which the order also holds between
// mappings, or between just some entries of a list.

// FoldCell is FoldKey for a cell of any type.
func FoldCell(cell any) string { return FoldKey(value.PlainText(cell)) }

// UpdatedRow names the row of a change that has a RowKey.
func (c *Change) UpdatedRow() string {
	var name strings.Builder
	name.WriteString("update " + c.RowKey.Name)
	for _, part := range c.RowKey.Parts {
		name.WriteString("\x00" + FoldCell(c.Cells[part.Param]))
	}
	return name.String()
}

// OpposedRows names the rows that an entry inserts and another mapping deletes, or the reverse.
func (c *Change) OpposedRows() (names []string) {
	for _, key := range c.Route.OpposedKeys {
		var name strings.Builder
		name.WriteString(key.Name)
		for _, cell := range key.Cells {
			name.WriteString("\x00" + FoldCell(c.Cells[cell]))
		}
		if !slices.Contains(names, name.String()) {
			names = append(names, name.String())
		}
	}
	return names
}

// SharedRows names the rows whose consumed entries keep their order, whichever mapping they belong to.
func (c *Change) SharedRows() (names []string) {
	if !c.IsConsumed() {
		return nil
	}
	names = c.OpposedRows()
	if c.RowKey != nil {
		names = append(names, c.UpdatedRow())
	}
	if c.WaitsWithList() {
		names = append(names, c.Target())
	}
	return names
}

// WaitsWithList reports whether a change that waits for a shared row also delays the rest of its list or stream. That
// is the case if it has several statements, because the others may touch any row. For example, a guest's message must
// not replace a newer one as the latest of its room, only because it has waited for a row in users.
func (c *Change) WaitsWithList() bool {
	return len(c.Route.SQL) > 1 && (c.RowKey != nil || len(c.Route.Opposites) > 0)
}

// SplitAtReordering splits changes into parts that can each be written mapping by mapping. Otherwise, the entries A1, B2
// and A3 for one shared row would be written as A1, A3, B2.
func SplitAtReordering(changes []Change) (parts [][]Change) {
	if !isInterleaved(changes) {
		return [][]Change{changes}
	}

	start := 0
	var routes route.Routes            // in the order in which the current part writes them
	lastWriter := make(map[string]int) // an index in routes for each shared row
	for i := range changes {
		change := &changes[i]
		if !change.IsForTable() {
			continue
		}
		if !slices.Contains(routes, change.Route) {
			routes = append(routes, change.Route)
		}
		turn := slices.Index(routes, change.Route)
		names := change.SharedRows()
		if slices.ContainsFunc(names, func(name string) bool { return lastWriter[name] > turn }) {
			parts = append(parts, changes[start:i])
			start, routes, turn = i, route.Routes{change.Route}, 0
			clear(lastWriter)
		}
		for _, name := range names {
			lastWriter[name] = turn
		}
	}
	return append(parts, changes[start:])
}

// isInterleaved reports whether a mapping has changes before and after those of another.
func isInterleaved(changes []Change) bool {
	var seen route.Routes
	for r := range ByRoute(changes) {
		if slices.Contains(seen, r) {
			return true
		}
		seen = append(seen, r)
	}
	return false
}
