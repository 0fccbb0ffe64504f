package flush

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// setOpposites links each take mapping that deletes rows with those that insert them, such as unfollows with follows.
func setOpposites(routes route.Routes, mappings []Mapping) {
	consumers := routes.Filter(func(r *route.Route) bool { return r.Take && !r.HasPath })
	for _, deleter := range consumers {
		for _, filter := range deleter.TableUse.Deletes {
			for _, inserter := range consumers {
				if inserter.TableUse.InsertsAny([]dialect.TableName{filter.Table}) {
					linkOpposites(deleter, inserter, filter, mappings[deleter.Rank].columnNames())
				}
			}
		}
	}
}

// linkOpposites identifies a row by the columns that the DELETE compares with a parameter, as far as the inserter has
// values for them. params names the deleter's parameters.
func linkOpposites(deleter, inserter *route.Route, filter *dialect.Filter, params []string) {
	deleted, inserted := make(map[string]int), make(map[string]int) // the cell of each column
	for _, e := range filter.Equalities {
		if len(e.Params) != 1 {
			continue
		}
		column := strings.ToLower(e.Column.Name())
		cell, isListed := inserter.TableUse.InsertedParam(filter.Table, column)
		if !isListed {
			cell = inserter.CellNamed(column)
		}
		if cell < 0 && inserter.IsCustom() {
			cell = inserter.CellNamed(params[e.Params[0]])
		}
		if cell >= 0 {
			deleted[column], inserted[column] = e.Params[0], cell
		}
	}
	if len(deleted) > 0 {
		addOpposite(deleter, inserter, filter.Table, deleted)
		addOpposite(inserter, deleter, filter.Table, inserted)
	}
}

func addOpposite(r, opposite *route.Route, table dialect.TableName, cells map[string]int) {
	key := route.OpposedKey{Name: "delete " + strings.ToLower(table.Name)}
	for _, column := range slices.Sorted(maps.Keys(cells)) {
		key.Name += " " + column
		key.Cells = append(key.Cells, cells[column])
	}
	isSame := func(other route.OpposedKey) bool {
		return other.Name == key.Name && slices.Equal(other.Cells, key.Cells)
	}
	if !slices.ContainsFunc(r.OpposedKeys, isSame) {
		r.OpposedKeys = append(r.OpposedKeys, key)
	}
	r.Opposites = append(r.Opposites, opposite)
}
