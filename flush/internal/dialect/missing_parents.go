package dialect

import (
	"context"
	"database/sql"
	"math"
	"slices"
)

// A foreign key violation doesn't say which rows caused it, and bisecting would cost three transactions per row.
// The worker therefore looks up the parent rows, or tries the rows in a transaction that it rolls back.
//
// In this file, a parent is the row that a foreign key references.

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
