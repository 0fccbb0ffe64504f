package dialect

import (
	"context"
	"database/sql"
	"math"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A foreign key violation doesn't say which rows caused it, and bisecting would cost three transactions per row.
// The worker therefore looks up the parent rows, or tries the rows in a transaction that it rolls back.
//
// In this file, a parent is the row that a foreign key references.

// A foreignKey says how the parents of a table's rows are looked up.
type foreignKey struct {
	name          string
	parent        *Table // keyed by the referenced columns; nil if they can't be looked up
	columnIndexes []int  // the index of each referencing column in a row, or notMapped
}

// notMapped is the index of a column that the mapping doesn't write. It equals what slices.IndexFunc returns when it
// finds nothing.
const notMapped = -1

// valuesAt returns the values at the given indexes of a row.
func valuesAt(row []any, columnIndexes []int) []any {
	return lists.Map(columnIndexes, func(i int) any { return row[i] })
}

// isMapped reports whether the mapping writes every column of the foreign key. Otherwise, the Redis entry doesn't
// determine the parent, so a missing parent is a problem with the table and no reason to drop the entry.
func (k foreignKey) isMapped() bool { return !slices.Contains(k.columnIndexes, notMapped) }

// canLookUp reports whether the parent rows can be found by reading their table.
func (k foreignKey) canLookUp() bool { return k.parent != nil }

// UnknownTable replaces the parent table's name when a missing parent is known only from a foreign key violation.
const UnknownTable = "?"

// FindMissingParents returns, for each row, the table in which its parent row is missing, or "". It only reads.
// complete is false if some foreign key couldn't be checked.
func (db *DB) FindMissingParents(ctx context.Context, pool *sql.DB, t *Table, rows [][]any) (missingIn []string, complete bool) {
	missingIn = make([]string, len(rows))
	keys, err := db.foreignKeysOf(ctx, pool, t)
	if err != nil {
		return missingIn, false
	}
	complete = true
	for _, key := range keys {
		if !key.isMapped() {
			continue
		}
		if checked := db.markMissingParents(ctx, pool, key, rows, missingIn); !checked {
			complete = false
		}
	}
	return missingIn, complete
}

// HasWriteTrigger reports whether the table is known to have a trigger for inserts or updates.
func (db *DB) HasWriteTrigger(ctx context.Context, q Queryer, t *Table) bool {
	p, err := db.currentPlan(ctx, q, t)
	if err != nil {
		return false
	}
	// PostgreSQL enforces foreign keys with built-in triggers, whose functions are named RI_FKey_*. Those don't count.
	return slices.ContainsFunc(p.traits[writeTrigger], func(source string) bool { return !strings.HasPrefix(source, "RI_FKey_") })
}

// ExcludeStoredRows clears missingIn for rows that already exist, because a rejected update is not a late event for
// a deleted parent. If the lookup fails, it clears all of them.
func (db *DB) ExcludeStoredRows(ctx context.Context, q Queryer, t *Table, rows [][]any, missingIn []string) {
	if len(t.Key) == 0 {
		return
	}
	var candidates [][]any
	var indexes []int
	for i := range rows {
		if missingIn[i] != "" {
			candidates = append(candidates, rows[i])
			indexes = append(indexes, i)
		}
	}
	if len(candidates) == 0 {
		return
	}
	stored, err := db.LookUp(ctx, q, t, candidates, math.MaxInt)
	if err != nil {
		clear(missingIn[:len(rows)])
		return
	}
	// If two rows have the same key, the lookup may match only one of them, so the result is applied by key.
	exists := make(map[string]bool)
	for _, row := range splitByStored(candidates, stored).existing {
		exists[mapKey(row[:len(t.Key)])] = true
	}
	for _, i := range indexes {
		if exists[mapKey(rows[i][:len(t.Key)])] {
			missingIn[i] = ""
		}
	}
}

// ViolatesMappedForeignKey reports whether an error comes from a foreign key whose columns are all mapped, rather than from
// another foreign key or a trigger.
func (db *DB) ViolatesMappedForeignKey(ctx context.Context, q Queryer, t *Table, rejection error) bool {
	keys, _ := db.foreignKeysOf(ctx, q, t) // without them, no entry is blamed
	return db.namesMappedKey(keys, rejection)
}

// namesMappedKey reports whether a violation concerns a foreign key whose columns are all mapped. If the database's
// errors don't name the constraint, that is only certain when every foreign key is mapped.
func (db *DB) namesMappedKey(keys []foreignKey, rejection error) bool {
	if db.server.facts().namesNoConstraint {
		hasUnmapped := slices.ContainsFunc(keys, func(k foreignKey) bool { return !k.isMapped() })
		return len(keys) > 0 && !hasUnmapped
	}
	return slices.ContainsFunc(keys, func(k foreignKey) bool { return k.isMapped() && errorContains(rejection, k.name) })
}

// ParentOf returns a row's values for the given columns of a parent table, or nil if no foreign key references
// exactly those columns.
func (db *DB) ParentOf(ctx context.Context, q Queryer, t *Table, row []any, parent string, columns []Column) []any {
	keys, _ := db.foreignKeysOf(ctx, q, t) // without them, no parent is known
	for _, key := range keys {
		if !key.canLookUp() || key.parent.Name != parent || len(key.columnIndexes) != len(columns) {
			continue
		}
		var values []any
		for _, wanted := range columns {
			i := slices.IndexFunc(key.parent.Key, func(c Column) bool {
				return db.server.isSameColumn(c.Name, wanted.Name) && c.Type.Kind == wanted.Type.Kind
			})
			if i >= 0 && hasValue(row[key.columnIndexes[i]]) {
				values = append(values, row[key.columnIndexes[i]])
			}
		}
		if len(values) == len(columns) {
			return values
		}
	}
	return nil
}

// ListWriters identifies other open transactions that have written to a table. It returns nil if foreign key
// checks wait for those anyway, or if the database can't list them.
func (db *DB) ListWriters(ctx context.Context, q Queryer, table string) []string {
	text := db.server.facts().writersQuery
	if text == "" || table == UnknownTable {
		return nil
	}
	writers, _ := queryColumn[string](ctx, q, text, newTableInfo(db.server, &Table{Name: table}).quotedName)
	return writers
}

// markMissingParents fills in missingIn for one foreign key, and reports whether it could check it. A key that contains
// NULL needs no parent.
func (db *DB) markMissingParents(ctx context.Context, pool *sql.DB, key foreignKey, rows [][]any, missingIn []string) bool {
	if !key.canLookUp() {
		return false
	}
	p, err := db.currentPlan(ctx, pool, key.parent)
	if err != nil {
		return false
	}
	// Row-level security may hide a parent from the lookup even though it satisfies the foreign key.
	if !p.exists() || p.hasTrait(rowPolicy) {
		return false
	}
	wanted, rowsOf := groupByParent(p, key, rows)
	missing, err := db.findMissing(ctx, pool, key.parent, wanted)
	if err != nil {
		return false
	}
	if len(missing) > 0 && db.server.facts().readsUncommitted {
		missing, err = db.withoutUncommitted(ctx, pool, key.parent, missing)
		if err != nil {
			return false
		}
	}
	for _, values := range missing {
		for _, i := range rowsOf[p.encodeKey(values)] {
			missingIn[i] = key.parent.Name
		}
	}
	return true
}

// groupByParent returns the distinct parent keys that rows reference, and the indexes of the rows for each encoded
// key. p is the plan of the parent table.
func groupByParent(p *plan, key foreignKey, rows [][]any) (wanted [][]any, rowsOf map[string][]int) {
	rowsOf = make(map[string][]int)
	for i, row := range rows {
		values := valuesAt(row, key.columnIndexes)
		if slices.ContainsFunc(values, func(v any) bool { return !hasValue(v) }) {
			continue
		}
		id := p.encodeKey(values)
		if rowsOf[id] == nil {
			wanted = append(wanted, values)
		}
		rowsOf[id] = append(rowsOf[id], i)
	}
	return wanted, rowsOf
}

// findMissing returns the keys that have no row.
func (db *DB) findMissing(ctx context.Context, q Queryer, t *Table, keys [][]any) ([][]any, error) {
	// If the column treats Ann and ann as equal, a lookup may report their row for only one of them. The remaining
	// keys are therefore looked up again until none is found.
	for len(keys) > 0 {
		stored, err := db.LookUp(ctx, q, t, keys, math.MaxInt)
		if err != nil {
			return nil, err
		}
		split := splitByStored(keys, stored)
		keys = split.missing
		if len(split.existing) == 0 {
			break
		}
	}
	return keys, nil
}

// withoutUncommitted omits the keys of rows that an open transaction has inserted. These parents don't count as
// missing, because a foreign key check would wait for that transaction.
func (db *DB) withoutUncommitted(ctx context.Context, pool *sql.DB, t *Table, keys [][]any) ([][]any, error) {
	tx, err := pool.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadUncommitted})
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback() }() // it has only read
	return db.findMissing(ctx, tx, t, keys)
}

// foreignKeysOf returns the table's foreign keys, and caches them in its plan.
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

// foreignKeyOf describes how to look up a reference. No lookup is possible if a column isn't mapped, or if the
// table references itself, since the parent may then be an earlier row of the same transaction.
func (p *plan) foreignKeyOf(ref reference) foreignKey {
	name := strings.TrimPrefix(ref.schema+"."+ref.parent, ".")
	columnIndexes := p.columnIndexesOf(ref)
	if slices.Contains(columnIndexes, notMapped) || p.table.HasName(name) {
		return foreignKey{name: ref.name, columnIndexes: columnIndexes}
	}
	// The parent table is never written. It is described as a Table only so that LookUp can read it.
	parent := &Table{Name: name, ParentWidth: len(columnIndexes), Write: Update, KeepsRows: true}
	for i, index := range columnIndexes {
		referencing := p.columns[index]
		parent.Key = append(parent.Key, Column{Name: ref.parentColumns[i], Type: referencing.Type, NotNull: true, StoredIn: referencing.StoredIn})
	}
	return foreignKey{name: ref.name, parent: parent, columnIndexes: columnIndexes}
}

// columnIndexesOf returns the index of each column of a foreign key in a row, or notMapped.
func (p *plan) columnIndexesOf(ref reference) []int {
	return lists.Map(ref.columns, func(name string) int {
		return slices.IndexFunc(p.columns, func(c Column) bool { return p.server.isSameColumn(c.Name, name) })
	})
}
