package draft

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// The limits of one comparison.
const (
	maxCompared     = 200
	maxCompareBytes = 8 << 20
	maxCompareTime  = 3 * time.Second // a column without an index can be slow
)

// A Database is the one that the rows are in. A nil one has no tables. Only one goroutine may use it.
type Database struct {
	Tables *dialect.DB
	Pool   *sql.DB

	names  []string
	tables map[string]*table
}

// readTable returns nil if there is no such table.
func (db *Database) readTable(ctx context.Context, name string) (*table, error) {
	if db == nil || name == "" {
		return nil, nil
	}
	if t, isKnown := db.tables[name]; isKnown {
		return t, nil
	}
	outline, err := db.Tables.ReadOutline(ctx, db.Pool, name)
	if outline == nil {
		return nil, err
	}
	t := &table{db: db, name: name, words: stems(name[strings.Index(name, ".")+1:]), primary: outline.Primary}
	t.columns = lists.Filter(outline.Columns, func(c tableColumn) bool { return c.Name != dialect.VersionColumn })
	t.indexes = lists.Filter(slices.Concat([][]string{outline.Primary}, outline.Unique), func(index []string) bool { return len(index) > 0 })
	if db.tables == nil {
		db.tables = make(map[string]*table)
	}
	db.tables[name] = t
	return t, nil
}

// listTables returns the names of the application's tables.
func (db *Database) listTables(ctx context.Context) ([]string, error) {
	switch {
	case db == nil:
		return nil, nil
	case db.names != nil:
		return db.names, nil
	}
	names, err := db.Tables.ListTables(ctx, db.Pool)
	db.names = slices.DeleteFunc(names, func(name string) bool {
		return strings.HasPrefix(name, "lockkeeper_") || strings.Contains(name, ".") || dialect.CheckTableName(name) != nil
	})
	return db.names, err
}

// A tableColumn is a column of an existing table.
type tableColumn = dialect.OutlineColumn

// anyKind is the kind of a table column that accepts any type.
const anyKind value.Kind = 0

func columnNames(columns []tableColumn) []string {
	return lists.Map(columns, func(c tableColumn) string { return c.Name })
}

// A table is one that exists.
type table struct {
	db      *Database
	name    string
	words   []string      // the stems in its name, without the schema
	columns []tableColumn // without the one that the worker keeps for itself
	primary []string
	indexes [][]string // the unique ones, with the primary key
	isSlow  bool       // a search without an index has run out of time
}

// named returns the column with this name, or else those that have it in another spelling.
func (t *table) named(name string) []tableColumn {
	if exact := lists.Filter(t.columns, func(c tableColumn) bool { return c.Name == name }); len(exact) > 0 {
		return exact
	}
	folded := foldName(name)
	return lists.Filter(t.columns, func(c tableColumn) bool { return folded != "" && foldName(c.Name) == folded })
}

// declared returns what the table says of a column that it has.
func (t *table) declared(c column) tableColumn { return t.named(c.name)[0] }

// getsArray reports whether a column of PostgreSQL's arrays gets JSON, which only a statement can convert.
func (t *table) getsArray(c column) bool {
	return c.typ.Kind == value.JSON && strings.HasSuffix(t.declared(c).Declared, "[]")
}

// freeColumns returns those that a mapping can write, and that are not taken.
func (t *table) freeColumns(taken ...[]column) []tableColumn {
	all := slices.Concat(taken...)
	return lists.Filter(t.columns, func(c tableColumn) bool {
		return !c.IsComputed && dialect.CheckName("column", c.Name) == nil && !hasColumn(all, c.Name) && !t.isAutoIncrement(c.Name)
	})
}

// isOwnID reports whether a column is the primary key, and has neither a name of its own nor the id of another table.
func (t *table) isOwnID(name string) bool {
	if !slices.Equal(t.primary, []string{name}) {
		return false
	}
	if isReference(name) {
		return ownerOf(name) == lastOf(t.words)
	}
	return foldName(name) == "id" || foldName(name) == "uuid" || t.named(name)[0].Type.Kind.IsNumber()
}

// isAutoIncrement reports whether a column is the table's own id, and the database counts it up for each new row.
func (t *table) isAutoIncrement(name string) bool {
	c := t.named(name)[0]
	return t.isOwnID(name) && c.Type.Kind.IsNumber() && !c.IsRequired
}

// hasWord reports whether a word is "", in the name of the table, or the name of a column.
func (t *table) hasWord(word string) bool {
	return word == "" || slices.Contains(t.words, singular(word)) || closestTo(word, t.columns) != nil
}

func (t *table) isInIndex(name string) bool {
	return slices.ContainsFunc(t.indexes, func(index []string) bool { return slices.Contains(index, name) })
}

// isUnique reports whether a key has all columns of a unique index.
func (t *table) isUnique(key []column) bool {
	return slices.ContainsFunc(t.indexes, func(index []string) bool {
		return lists.Every(index, func(name string) bool { return hasColumn(key, name) })
	})
}

// describe returns the table for the dialect, which can only read it.
func (t *table) describe(key, others []column) *dialect.Table {
	d := &dialect.Table{Name: t.name, Parent: len(key), KeepsRows: true, Write: dialect.Update}
	for _, c := range key {
		c.typ.IsCompact = false
		d.Key = append(d.Key, dialect.Column{Name: c.name, Type: c.typ, NotNull: true})
	}
	for _, c := range others {
		d.Columns = append(d.Columns, dialect.Column{Name: c.name, Type: c.typ, AssumesUTC: c.from != nil && c.typ.Unit == value.RFC3339})
	}
	if len(key) == 0 || len(others) == 0 {
		d.Write = dialect.Insert
	}
	return d
}

// A sampleRow is what an entry gives some columns, and what the table has in them.
type sampleRow struct {
	name          string // of the entry, for people
	cells, stored []any  // stored is nil if there is no row
}

// listRows returns the rows of the first entries that have a key, and each key only once.
func listRows(entries []entry, key []column, others ...column) (list []sampleRow) {
	all := lists.Map(entries, func(entry) []any { return make([]any, len(key)+len(others)) })
	for i, c := range slices.Concat(key, others) {
		if c.from == nil {
			for n := range all {
				all[n][i] = c.constant
				if c.constant == "" {
					all[n][i] = c.typ.FromClock(time.Now(), nil)
				}
			}
			continue
		}
		for place, n := range c.from.entries {
			all[n][i], _ = convert(c.typ, c.from.values[place]) // a misfit counts as missing
		}
	}
	isSeen := make(map[string]bool)
	for n, cells := range all {
		keyCells := cells[:len(key)]
		id := fmt.Sprintf("%#v", keyCells)
		if !isSeen[id] && !slices.Contains(keyCells, nil) {
			isSeen[id] = true
			list = append(list, sampleRow{name: entries[n].describe(), cells: cells})
		}
	}
	return lists.Head(list, maxCompared)
}

func cellsOf(list []sampleRow) [][]any {
	return lists.Map(list, func(row sampleRow) []any { return row.cells })
}

// lookUp returns the rows of the entries with what the table has for them. isKnown is false after an error, which the
// trial of the file reports if it matters.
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
	stored, err := t.db.Tables.LookUp(ctx, t.db.Pool, t.describe(key, others), cellsOf(list), maxCompareBytes)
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

// listStored returns the first values of a key that the table has, or none after an error.
func (t *table) listStored(ctx context.Context, key []column, most int) [][]any {
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	stored, _ := t.db.Tables.Keys(ctx, t.db.Pool, t.describe(key, nil), nil, most)
	return lists.Filter(stored, func(row []any) bool { return !slices.Contains(row, nil) })
}

// hasDuplicates reports whether a key finds several rows for one of the entries, or for one of its first stored values.
func (t *table) hasDuplicates(ctx context.Context, entries []entry, key []column) bool {
	keys := slices.Concat(cellsOf(listRows(entries, key)), t.listStored(ctx, key, maxCompared))
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	reasons, _ := t.db.Tables.FindAmbiguous(ctx, t.db.Pool, t.describe(key, nil), keys) // the trial of the file reports an error
	return errors.Join(reasons...) != nil
}

// compare returns a comparison for each entry that has both a value and a row.
func (t *table) compare(ctx context.Context, entries []entry, key []column, c column) []comparison {
	list, _ := t.lookUp(ctx, entries, key, c)
	list = lists.Filter(list, func(row sampleRow) bool { return row.stored != nil && row.cells[len(key)] != nil })
	return lists.Map(list, func(row sampleRow) comparison {
		return compareCells(row.name, row.cells[len(key)], row.stored[len(key)])
	})
}

// compareWithAnyRows compares the first value that a column gets with some values that it has, in whichever rows.
func (t *table) compareWithAnyRows(ctx context.Context, c column) []comparison {
	sent, err := convert(c.typ, c.from.values[0])
	if err != nil {
		return nil
	}
	return lists.Map(t.listStored(ctx, []column{c}, maxOffers), func(row []any) comparison { return compareCells("", sent, row[0]) })
}

// hasMoreRows reports whether the table may have more than n values of a key.
func (t *table) hasMoreRows(ctx context.Context, key []column, n int) bool {
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	stored, err := t.db.Tables.Keys(ctx, t.db.Pool, t.describe(key, nil), nil, n+1)
	return err != nil || len(stored) > n
}

func (t *table) isEmpty(ctx context.Context) bool {
	c := t.named(cmp.Or(lastOf(t.primary), t.columns[0].Name))[0]
	return !t.hasMoreRows(ctx, []column{{name: c.Name, typ: cmp.Or(c.Type, value.Type{Kind: value.Text})}}, 0)
}

// hasExactIndex reports whether a unique index consists of exactly the key's columns.
func (t *table) hasExactIndex(key []column) bool {
	return slices.ContainsFunc(t.indexes, func(index []string) bool {
		return len(index) == len(key) && lists.Every(index, func(name string) bool { return hasColumn(key, name) })
	})
}
