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

// lookUp reads the stored rows for the entries. isKnown is false if the query fails; init's dry run of the generated
// file reports the error if it matters. It is also false if the query is skipped, because an earlier one has timed out
// and this row key has no unique index.
func (t *table) lookUp(ctx context.Context, entries []entry, key []column, others ...column) (list []sampleRow, isKnown bool) {
	list = listRows(entries, key, others...)
	if len(key) == 0 || len(list) == 0 {
		return nil, true
	}
	if t.isSlow && !t.isUnique(key) {
		return list, false
	}
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	stored, err := t.db.Tables.LookUp(ctx, t.db.Pool, t.toDialect(key, others), cellsOf(list), maxCompareBytes)
	if err != nil {
		if ctx.Err() != nil {
			t.isSlow = true
		}
		return list, false
	}
	for n := range stored {
		list[n].stored = stored[n]
	}
	return list, true
}

// listRows converts entries into at most maxCompared rows. It skips entries whose row key is incomplete or a duplicate.
func listRows(entries []entry, key []column, others ...column) (list []sampleRow) {
	byColumn := lists.Map(slices.Concat(key, others), func(c column) []any { return c.cellsByEntry(len(entries)) })
	isSeen := make(map[string]bool)
	for n := range entries {
		cells := lists.Map(byColumn, func(byEntry []any) any { return byEntry[n] })
		keyCells := cells[:len(key)]
		id := fmt.Sprintf("%#v", keyCells)
		if !isSeen[id] && !slices.Contains(keyCells, nil) {
			isSeen[id] = true
			list = append(list, sampleRow{name: entries[n].describe(), cells: cells})
		}
	}
	return lists.Head(list, maxCompared)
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
	for i := range cells {
		if c.isConstant() {
			cells[i] = c.constant
		} else {
			cells[i] = c.typ.FromClock(time.Now(), nil)
		}
	}
	return cells
}

func cellsOf(list []sampleRow) [][]any {
	return lists.Map(list, func(row sampleRow) []any { return row.cells })
}

// toDialect converts a candidate row key and some other columns into the dialect.Table that queries need. The result is
// only suitable for reading.
func (t *table) toDialect(key, others []column) *dialect.Table {
	d := &dialect.Table{
		Name:        t.name,
		ParentWidth: len(key), // rows are looked up by all of the key's columns
		KeepsRows:   true,
		Write:       dialect.Update,
	}
	for _, c := range key {
		c.typ.IsCompact = false // the date format 20060102 applies only to Redis
		d.Key = append(d.Key, dialect.Column{Name: c.name, Type: c.typ, NotNull: true})
	}
	for _, c := range others {
		d.Columns = append(d.Columns, dialect.Column{Name: c.name, Type: c.typ, AssumesUTC: c.isFromRedis() && c.typ.Unit == value.RFC3339})
	}
	if len(key) == 0 || len(others) == 0 { // an update needs both a row key and a column to set
		d.Write = dialect.Insert
	}
	return d
}

// compare returns a comparison for each entry that has both a value and a row.
func (t *table) compare(ctx context.Context, entries []entry, key []column, c column) []comparison {
	list, _ := t.lookUp(ctx, entries, key, c)
	position := len(key) // c follows the key columns
	list = lists.Filter(list, func(row sampleRow) bool { return row.stored != nil && row.cells[position] != nil })
	return lists.Map(list, func(row sampleRow) comparison {
		return compareCells(row.name, row.cells[position], row.stored[position])
	})
}

// compareWithAnyRows compares a column's first sampled value with values from arbitrary rows.
func (t *table) compareWithAnyRows(ctx context.Context, c column) []comparison {
	sent, err := convert(c.typ, c.from.values[0])
	if err != nil {
		return nil
	}
	return lists.Map(t.listStored(ctx, []column{c}, maxOffers), func(row []any) comparison { return compareCells("", sent, row[0]) })
}

// listStored returns the key columns of up to limit rows, omitting rows with a NULL in them. It returns none after an error.
func (t *table) listStored(ctx context.Context, key []column, limit int) [][]any {
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	stored, _ := t.db.Tables.Keys(ctx, t.db.Pool, t.toDialect(key, nil), nil, limit)
	return lists.Filter(stored, func(row []any) bool { return !slices.Contains(row, nil) })
}

// hasDuplicates reports whether a key finds several rows for one of the entries, or for one of its first stored values.
func (t *table) hasDuplicates(ctx context.Context, entries []entry, key []column) bool {
	keys := slices.Concat(cellsOf(listRows(entries, key)), t.listStored(ctx, key, maxCompared))
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	reasons, _ := t.db.Tables.FindDuplicateRows(ctx, t.db.Pool, t.toDialect(key, nil), keys) // the dry run reports an error
	return errors.Join(reasons...) != nil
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

// hasMoreRows reports whether the table may have more than n values of a key.
func (t *table) hasMoreRows(ctx context.Context, key []column, n int) bool {
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	stored, err := t.db.Tables.Keys(ctx, t.db.Pool, t.toDialect(key, nil), nil, n+1)
	return err != nil || len(stored) > n
}
