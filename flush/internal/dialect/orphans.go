package dialect

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A database does not say which rows of a transaction refer to missing ones. To find many of them by halving would take two
// transactions for each, so the worker looks their parents up.

// A foreignKey says how the parents of a table's rows are looked up.
type foreignKey struct {
	parent *Table // has the referred columns as its key; nil if they can't be looked up
	places []int  // of their values in a row of the table
}

// FindOrphans returns for each of rows the name of a table that lacks its parent, or "". isComplete is false if the
// database may miss a parent that FindOrphans can't look up.
func (db *DB) FindOrphans(ctx context.Context, q Queryer, t *Table, rows [][]any) (lacking []string, isComplete bool) {
	lacking = make([]string, len(rows))
	keys, err := db.foreignKeysOf(ctx, q, t)
	isComplete = err == nil && len(keys) > 0 // a view has none of its own
	for _, key := range keys {
		isComplete = key.parent != nil && db.lookUpParents(ctx, q, key, rows, lacking) && isComplete
	}
	return lacking, isComplete
}

// lookUpParents fills in lacking for one foreign key, and reports whether it could. A key with NULL needs no parent.
func (db *DB) lookUpParents(ctx context.Context, q Queryer, key foreignKey, rows [][]any, lacking []string) bool {
	p, err := db.currentPlan(ctx, q, key.parent)
	if err != nil || len(p.found) == 0 || p.hasTrait(rowPolicy) { // a policy hides rows that a foreign key finds
		return false
	}
	var wanted [][]any
	rowsOf := make(map[string][]int)
	for i, row := range rows {
		values := lists.Map(key.places, func(place int) any { return row[place] })
		if slices.ContainsFunc(values, func(v any) bool { return v == nil || isAbsent(v) }) {
			continue
		}
		id := p.encodeKey(values)
		if rowsOf[id] == nil {
			wanted = append(wanted, values)
		}
		rowsOf[id] = append(rowsOf[id], i)
	}
	for len(wanted) > 0 { // a lookup may find a row for only one of the keys that its column takes as equal
		stored, err := db.LookUp(ctx, q, key.parent, wanted, math.MaxInt)
		if err != nil {
			return false
		}
		found, _, missing := splitByStored(wanted, stored)
		wanted = missing
		if len(found) == 0 {
			break
		}
	}
	for _, values := range wanted {
		for _, i := range rowsOf[p.encodeKey(values)] {
			lacking[i] = key.parent.Name
		}
	}
	return true
}

// foreignKeysOf asks the database once for each plan of a table.
func (db *DB) foreignKeysOf(ctx context.Context, q Queryer, t *Table) ([]foreignKey, error) {
	p, err := db.currentPlan(ctx, q, t)
	if err != nil {
		return nil, err
	}
	if known := p.foreignKeys.Load(); known != nil {
		return *known, nil
	}
	references, err := p.readReferences(ctx, q)
	if err != nil {
		return nil, err
	}
	keys := lists.Map(references, p.foreignKeyOf)
	p.foreignKeys.Store(&keys)
	return keys, nil
}

// foreignKeyOf leaves a key to the database if one of its columns is not mapped, or if it refers to its own table: then an
// earlier row of the same transaction may be the parent.
func (p *plan) foreignKeyOf(ref reference) foreignKey {
	name, places := strings.TrimPrefix(ref.schema+"."+ref.parent, "."), p.placesOf(ref)
	if slices.Contains(places, -1) || strings.EqualFold(ref.parent, p.table.Name[strings.Index(p.table.Name, ".")+1:]) {
		return foreignKey{}
	}
	parent := &Table{Name: name, Parent: len(places), Write: Update, KeepsRows: true}
	for i, place := range places {
		own := p.columns[place]
		parent.Key = append(parent.Key, Column{Name: ref.parentColumns[i], Type: own.Type, NotNull: true, StoredIn: own.StoredIn})
	}
	return foreignKey{parent, places}
}

// placesOf returns where a row has each column of a foreign key, or -1.
func (p *plan) placesOf(ref reference) []int {
	return lists.Map(ref.columns, func(name string) int {
		return slices.IndexFunc(p.columns, func(c Column) bool { return p.server.isSameColumn(c.Name, name) })
	})
}
