package draft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file queries a table's rows, to compare them with the sample. The results are only evidence, so no method
// returns an error. If an error matters, init's dry run of the generated file reports it.

// The limits of one query that compares sampled entries with stored rows.
const (
	maxCompared     = 200 // rows
	maxCompareBytes = 8 << 20
	maxCompareTime  = 3 * time.Second // a column without an index can be slow
)

// A sampleRow holds an entry's values for some columns, and the stored ones.
type sampleRow struct {
	name   string // identifies the entry in messages
	cells  []any  // the values from Redis: the key columns first, then the others
	stored []any  // the row's values in the same order, or nil if there is no row
}

// lookUp converts the entries into rows, and reads the stored values of each. It reports false if the stored values
// are unknown, because the query failed or would be too slow.
func (t *table) lookUp(ctx context.Context, entries []entry, key []column, others ...column) ([]sampleRow, bool) {
	sampled := listRows(entries, key, others...)
	if len(key) == 0 || len(sampled) == 0 {
		return nil, true
	}
	// Once a query has timed out, run only those that can use a unique index.
	if t.isSlow && !t.isUnique(key) {
		return sampled, false
	}

	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	stored, err := t.db.Tables.LookUp(ctx, t.db.Pool, t.toDialect(key, others), cellsOf(sampled), maxCompareBytes)
	if err != nil {
		if ctx.Err() != nil {
			t.isSlow = true
		}
		return sampled, false
	}

	for i := range stored {
		sampled[i].stored = stored[i]
	}
	return sampled, true
}

// listRows converts entries into at most maxCompared rows. It skips entries whose row key is incomplete or a
// duplicate.
func listRows(entries []entry, key []column, others ...column) []sampleRow {
	var sampled []sampleRow
	seenKeys := make(map[string]bool)
	for _, row := range convertEntries(entries, slices.Concat(key, others)) {
		keyCells := row.cells[:len(key)]
		keyText := fmt.Sprintf("%#v", keyCells)
		if seenKeys[keyText] || slices.Contains(keyCells, nil) {
			continue
		}
		seenKeys[keyText] = true
		sampled = append(sampled, row)
	}
	return lists.Head(sampled, maxCompared)
}

// convertEntries returns a row for each entry, with the values that it would write to the columns.
func convertEntries(entries []entry, columns []column) []sampleRow {
	sampled := make([]sampleRow, len(entries))
	for i, e := range entries {
		sampled[i] = sampleRow{name: e.describe(), cells: make([]any, len(columns))}
	}
	for columnIndex, c := range columns {
		for entryIndex, cell := range c.cellsByEntry(len(entries)) {
			sampled[entryIndex].cells[columnIndex] = cell
		}
	}
	return sampled
}

// cellsByEntry returns the value that each entry would write to the column, or nil where an entry has none.
func (c column) cellsByEntry(entryCount int) []any {
	cells := make([]any, entryCount)
	if c.isFromRedis() {
		for i, entryIndex := range c.from.entries {
			cells[entryIndex], _ = convert(c.typ, c.from.values[i]) // an invalid value counts as missing
		}
		return cells
	}

	// Any other column gets a constant or the current time.
	for i := range cells {
		if c.isConstant() {
			cells[i] = c.constant
		} else {
			cells[i] = c.typ.FromClock(time.Now(), nil)
		}
	}
	return cells
}

func cellsOf(sampled []sampleRow) [][]any {
	return lists.Map(sampled, func(row sampleRow) []any { return row.cells })
}

// toDialect converts a candidate row key and some other columns into the dialect.Table that queries need. The
// result is only suitable for reading.
func (t *table) toDialect(key, others []column) *dialect.Table {
	converted := &dialect.Table{
		Name:          t.name,
		PKPrefixWidth: len(key), // rows are looked up by all of the key's columns
		KeepsRows:     true,     // with Insert, this allows a table without a key
		Write:         dialect.Update,
	}
	// An update needs both a row key and a column to set.
	if len(key) == 0 || len(others) == 0 {
		converted.Write = dialect.Insert
	}

	for _, c := range key {
		// The compact date format, 20060102, applies only to Redis.
		c.typ.IsCompact = false
		converted.Key = append(converted.Key, dialect.Column{Name: c.name, Type: c.typ, NotNull: true})
	}
	for _, c := range others {
		converted.Columns = append(converted.Columns, dialect.Column{
			Name:       c.name,
			Type:       c.typ,
			AssumesUTC: c.isFromRedis() && c.typ.Unit == value.RFC3339,
		})
	}
	return converted
}

// compare returns a comparison for each entry that has both a value and a row.
func (t *table) compare(ctx context.Context, entries []entry, key []column, c column) []comparison {
	sampled, _ := t.lookUp(ctx, entries, key, c)

	// In each row, the cell of c follows those of the key.
	cellIndex := len(key)
	inBoth := lists.Filter(sampled, func(row sampleRow) bool {
		return row.stored != nil && row.cells[cellIndex] != nil
	})
	return lists.Map(inBoth, func(row sampleRow) comparison {
		return compareCells(row.name, row.cells[cellIndex], row.stored[cellIndex])
	})
}

// compareWithAnyRows compares a column's first sampled value with values from arbitrary rows.
func (t *table) compareWithAnyRows(ctx context.Context, c column) []comparison {
	sent, err := convert(c.typ, c.from.values[0])
	if err != nil {
		return nil
	}
	const maxValues = maxOffers
	stored := t.listStored(ctx, []column{c}, maxValues)
	return lists.Map(stored, func(row []any) comparison { return compareCells("", sent, row[0]) })
}

// listStored returns up to limit distinct combinations of the columns' stored values, omitting those with a NULL. It
// returns none after an error. Tables.Keys does the reading, but the columns needn't be a real key of the table.
func (t *table) listStored(ctx context.Context, columns []column, limit int) [][]any {
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	stored, _ := t.db.Tables.Keys(ctx, t.db.Pool, t.toDialect(columns, nil), nil, limit)
	return lists.Filter(stored, func(row []any) bool { return !slices.Contains(row, nil) })
}

// hasDuplicates reports whether some value of a key matches several rows. It tries the values in the sample, and
// the first ones in the table.
func (t *table) hasDuplicates(ctx context.Context, entries []entry, key []column) bool {
	sampledValues := cellsOf(listRows(entries, key))
	storedValues := t.listStored(ctx, key, maxCompared)
	values := slices.Concat(sampledValues, storedValues)

	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	// The first result has an error for each value that matches several rows.
	duplicates, _ := t.db.Tables.FindDuplicateRows(ctx, t.db.Pool, t.toDialect(key, nil), values)
	return errors.Join(duplicates...) != nil
}

// isEmpty reports whether the table is known to have no rows. It tries to read one value from a primary key column, or
// from the first column if there is no primary key.
func (t *table) isEmpty(ctx context.Context) bool {
	c := t.columns[0]
	if len(t.primary) > 0 {
		c = t.named(lastOf(t.primary))[0]
	}
	probe := column{name: c.Name, typ: cmp.Or(c.Type, value.Type{Kind: value.Text})}
	return !t.hasMoreRows(ctx, []column{probe}, 0)
}

// hasMoreRows reports whether the table may have more than n distinct values of a key. After an error, it assumes so.
func (t *table) hasMoreRows(ctx context.Context, key []column, n int) bool {
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	stored, err := t.db.Tables.Keys(ctx, t.db.Pool, t.toDialect(key, nil), nil, n+1)
	return err != nil || len(stored) > n
}
