package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A database does not say which rows of a transaction refer to missing ones. To find many of them by halving would take three
// transactions for each. So the worker looks their parents up, or tries the rows in a transaction that it rolls back.

// A foreignKey says how the parents of a table's rows are looked up.
type foreignKey struct {
	name   string
	parent *Table // has the referred columns as its key; nil if they can't be looked up
	places []int  // of their values in a row of the table; -1 for a column that is not mapped
}

// isMapped reports whether entries choose the parent. Otherwise a missing one is a fault of the table, and drops no entry.
func (k foreignKey) isMapped() bool { return !slices.Contains(k.places, -1) }

// SomeTable stands for the table of a parent that only the database's refusal has shown to be missing.
const SomeTable = "?"

// FindOrphans returns for each of rows the name of a table that lacks its parent, or "". It only reads. isComplete is false
// if the database may miss a parent that FindOrphans can't look up.
func (db *DB) FindOrphans(ctx context.Context, pool *sql.DB, t *Table, rows [][]any) (lacking []string, isComplete bool) {
	lacking = make([]string, len(rows))
	keys, err := db.foreignKeysOf(ctx, pool, t)
	isComplete = err == nil
	for _, key := range keys {
		if key.isMapped() {
			isComplete = key.parent != nil && db.lookUpParents(ctx, pool, key, rows, lacking) && isComplete
		}
	}
	return lacking, isComplete
}

// HasWriteTrigger reports whether the table is known to have a trigger for inserts or updates.
func (db *DB) HasWriteTrigger(ctx context.Context, q Queryer, t *Table) bool {
	p, err := db.currentPlan(ctx, q, t)
	if err != nil {
		return false
	}
	// PostgreSQL implements foreign keys as triggers.
	return slices.ContainsFunc(p.traits[writeCode], func(source string) bool { return !strings.HasPrefix(source, "RI_FKey_") })
}

// ExcuseStoredRows clears lacking for the rows that the table has. Their change is refused, which is no late event.
func (db *DB) ExcuseStoredRows(ctx context.Context, q Queryer, t *Table, rows [][]any, lacking []string) {
	var orphans [][]any
	var indexes []int
	for i := 0; i < len(rows) && len(t.Key) > 0; i++ {
		if lacking[i] != "" {
			orphans, indexes = append(orphans, rows[i]), append(indexes, i)
		}
	}
	if len(orphans) == 0 {
		return
	}
	stored, err := db.LookUp(ctx, q, t, orphans, math.MaxInt)
	hasRow := make(map[string]bool) // a lookup may find a row for only one of two equal keys
	for n := 0; n < len(orphans) && err == nil; n++ {
		if stored[n] != nil {
			hasRow[fmt.Sprintf("%#v", orphans[n][:len(t.Key)])] = true
		}
	}
	for n, i := range indexes {
		if err != nil || hasRow[fmt.Sprintf("%#v", orphans[n][:len(t.Key)])] {
			lacking[i] = ""
		}
	}
}

// BlamesEntry reports whether a refusal comes from a foreign key whose columns are all mapped, and not from another one or
// from a trigger.
func (db *DB) BlamesEntry(ctx context.Context, q Queryer, t *Table, refusal error) bool {
	keys, _ := db.foreignKeysOf(ctx, q, t) // without them, no entry is blamed
	return db.namesMappedKey(keys, refusal)
}

func (db *DB) namesMappedKey(keys []foreignKey, refusal error) bool {
	if db.server.facts().namesNoConstraint {
		return len(keys) > 0 && !slices.ContainsFunc(keys, func(k foreignKey) bool { return !k.isMapped() })
	}
	return slices.ContainsFunc(keys, func(k foreignKey) bool { return k.isMapped() && hasMark(refusal, k.name) })
}

// ParentOf returns the values that a row has for some columns of a parent table, or nil if no foreign key refers to just these.
func (db *DB) ParentOf(ctx context.Context, q Queryer, t *Table, row []any, parent string, columns []Column) []any {
	keys, _ := db.foreignKeysOf(ctx, q, t) // without them, no parent is known
	for _, key := range keys {
		if key.parent == nil || key.parent.Name != parent || len(key.places) != len(columns) {
			continue
		}
		var values []any
		for _, wanted := range columns {
			i := slices.IndexFunc(key.parent.Key, func(c Column) bool {
				return db.server.isSameColumn(c.Name, wanted.Name) && c.Type.Kind == wanted.Type.Kind
			})
			if i >= 0 && row[key.places[i]] != nil && !isAbsent(row[key.places[i]]) {
				values = append(values, row[key.places[i]])
			}
		}
		if len(values) == len(columns) {
			return values
		}
	}
	return nil
}

// ListWriters names the open transactions of others that have written to a table. It returns none if a foreign key waits for
// them anyway, or if the database does not tell.
func (db *DB) ListWriters(ctx context.Context, q Queryer, table string) []string {
	text := db.server.facts().writersQuery
	if text == "" || table == SomeTable {
		return nil
	}
	writers, _ := queryColumn[string](ctx, q, text, newTableInfo(db.server, &Table{Name: table}).name)
	return writers
}

// lookUpParents fills in lacking for one foreign key, and reports whether it could. A key with NULL needs no parent.
func (db *DB) lookUpParents(ctx context.Context, pool *sql.DB, key foreignKey, rows [][]any, lacking []string) bool {
	p, err := db.currentPlan(ctx, pool, key.parent)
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
	missing, err := db.findMissing(ctx, pool, key.parent, wanted)
	if err == nil && len(missing) > 0 && db.server.facts().readsUncommitted {
		missing, err = db.withoutUncommitted(ctx, pool, key.parent, missing)
	}
	if err != nil {
		return false
	}
	for _, values := range missing {
		for _, i := range rowsOf[p.encodeKey(values)] {
			lacking[i] = key.parent.Name
		}
	}
	return true
}

// findMissing returns those of some keys that have no row.
func (db *DB) findMissing(ctx context.Context, q Queryer, t *Table, keys [][]any) ([][]any, error) {
	for len(keys) > 0 { // a lookup may find a row for only one of the keys that its column takes as equal
		stored, err := db.LookUp(ctx, q, t, keys, math.MaxInt)
		if err != nil {
			return nil, err
		}
		found, _, missing := splitByStored(keys, stored)
		keys = missing
		if len(found) == 0 {
			break
		}
	}
	return keys, nil
}

// withoutUncommitted leaves out the keys of rows that an open transaction has inserted. A foreign key would wait for these.
func (db *DB) withoutUncommitted(ctx context.Context, pool *sql.DB, t *Table, keys [][]any) ([][]any, error) {
	tx, err := pool.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadUncommitted})
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback() }() // it has only read
	return db.findMissing(ctx, tx, t, keys)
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

// foreignKeyOf allows no lookup of a key if one of its columns is not mapped, or if it refers to its own table: then an
// earlier row of the same transaction may be the parent.
func (p *plan) foreignKeyOf(ref reference) foreignKey {
	name, places := strings.TrimPrefix(ref.schema+"."+ref.parent, "."), p.placesOf(ref)
	if slices.Contains(places, -1) || p.table.HasName(name) {
		return foreignKey{name: ref.name, places: places}
	}
	parent := &Table{Name: name, Parent: len(places), Write: Update, KeepsRows: true}
	for i, place := range places {
		own := p.columns[place]
		parent.Key = append(parent.Key, Column{Name: ref.parentColumns[i], Type: own.Type, NotNull: true, StoredIn: own.StoredIn})
	}
	return foreignKey{ref.name, parent, places}
}

// placesOf returns where a row has each column of a foreign key, or -1.
func (p *plan) placesOf(ref reference) []int {
	return lists.Map(ref.columns, func(name string) int {
		return slices.IndexFunc(p.columns, func(c Column) bool { return p.server.isSameColumn(c.Name, name) })
	})
}
