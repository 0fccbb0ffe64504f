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
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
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

	names    []string
	outlines map[string]*dialect.Outline
}

// readOutline returns nil if there is no such table.
func (db *Database) readOutline(ctx context.Context, name string) (*dialect.Outline, error) {
	if db == nil {
		return nil, nil
	}
	if outline, isKnown := db.outlines[name]; isKnown {
		return outline, nil
	}
	outline, err := db.Tables.ReadOutline(ctx, db.Pool, name)
	if err != nil {
		return nil, err
	}
	if db.outlines == nil {
		db.outlines = make(map[string]*dialect.Outline)
	}
	db.outlines[name] = outline
	return outline, nil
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

// A comparison is what the table has for the sample.
type comparison struct {
	found, missing int                        // distinct keys of rows
	numbers        map[string]*value.Lowering // by the names of the columns
}

// A sampleRow is what an entry gives some columns.
type sampleRow struct {
	name  string // of the entry, for people
	cells []any

	isShared bool // a later entry has the same key
}

// listRows returns the rows of the entries that have a key, and each key only once.
func (d *draft) listRows(key, others []column) (list []sampleRow) {
	all := lists.Map(d.entries, func(entry) []any { return make([]any, len(key)+len(others)) })
	for i, c := range slices.Concat(key, others) {
		if c.from == nil {
			for n := range all {
				all[n][i] = c.typ.FromClock(time.Now(), nil)
			}
			continue
		}
		for place, n := range c.from.entries {
			all[n][i], _ = convert(c.typ, c.from.values[place]) // a misfit counts as missing
		}
	}
	places := make(map[string]int)
	for n, cells := range all {
		id := fmt.Sprintf("%#v", cells[:len(key)])
		if place, isSeen := places[id]; isSeen {
			list[place].isShared = true
		} else if !slices.ContainsFunc(cells[:len(key)], func(v any) bool { return v == nil }) {
			places[id] = len(list)
			list = append(list, sampleRow{name: d.entries[n].describe(), cells: cells})
		}
	}
	return list
}

// tableOf returns a table that can only be read.
func tableOf(name string, key, others []column) *dialect.Table {
	t := &dialect.Table{Name: name, Parent: len(key), KeepsRows: true, Write: dialect.Update}
	for _, c := range key {
		c.typ.IsCompact = false
		t.Key = append(t.Key, dialect.Column{Name: c.name, Type: c.typ, NotNull: true})
	}
	for _, c := range others {
		t.Columns = append(t.Columns, dialect.Column{Name: c.name, Type: c.typ, AssumesUTC: c.from != nil && c.typ.Unit == value.RFC3339})
	}
	if len(key) == 0 || len(others) == 0 {
		t.Write = dialect.Insert
	}
	return t
}

// compare looks up the rows of the sample by a key.
func (d *draft) compare(ctx context.Context, key ...column) comparison {
	return d.compareWith(ctx, d.TableName, key, nil)
}

// compareWith does that in any table, and compares the numbers among the other columns.
func (d *draft) compareWith(ctx context.Context, table string, key, others []column) (result comparison) {
	numbers := slices.DeleteFunc(slices.Clone(others), func(c column) bool { return c.from == nil || !value.MayBeTotal(c.name, c.typ) })
	list := d.listRows(key, numbers)
	list = list[:min(len(list), maxCompared)]
	if len(key) == 0 || len(list) == 0 || slices.ContainsFunc(key, column.isBlank) {
		return result
	}
	keys := lists.Map(list, func(row sampleRow) []any { return row.cells })
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	stored, err := d.db.Tables.LookUp(ctx, d.db.Pool, tableOf(table, key, numbers), keys, maxCompareBytes)
	if err != nil {
		return result // the trial of the file reports it
	}
	result.numbers = make(map[string]*value.Lowering)
	for _, c := range numbers {
		result.numbers[c.name] = &value.Lowering{Column: c.name}
	}
	for n, row := range stored {
		if row == nil {
			result.missing++
			continue
		}
		result.found++
		for i, c := range numbers {
			result.numbers[c.name].Compare(list[n].name, row[len(key)+i], list[n].cells[len(key)+i])
		}
	}
	return result
}

// countAmbiguous returns how many ids of the sample have several rows.
func (d *draft) countAmbiguous(ctx context.Context, key ...column) int {
	keys := lists.Map(d.listRows(key, nil), func(row sampleRow) []any { return row.cells })
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	n, _ := d.db.Tables.CountAmbiguous(ctx, d.db.Pool, tableOf(d.TableName, key, nil), keys[:min(len(keys), maxCompared)]) // after an error, at least n
	return n
}

// hasMoreRows reports whether the table may have more than n values of a key.
func (d *draft) hasMoreRows(ctx context.Context, key []column, n int) bool {
	ctx, cancel := context.WithTimeout(ctx, maxCompareTime)
	defer cancel()
	stored, err := d.db.Tables.Keys(ctx, d.db.Pool, tableOf(d.TableName, key, nil), nil, n+1)
	return err != nil || len(stored) > n
}

// anyKey returns a column by which rows can be listed.
func (d *draft) anyKey() []column {
	c := tableColumns(d.table.Columns).named(cmp.Or(lastOf(d.table.Primary), d.table.Columns[0].Name))[0]
	return []column{{name: c.Name, typ: cmp.Or(c.Type, value.Type{Kind: value.Text})}}
}

// compareOwners looks up the values for a column such as user_id in the table of the users, if there is one.
func (d *draft) compareOwners(ctx context.Context, c column) (none comparison) {
	owner := ownerOf(c.name)
	if owner == "" || c.from == nil {
		return none
	}
	names, _ := d.db.listTables(ctx) // without them, init asks the user
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return lastOf(stems(name)) != owner || name == d.TableName })
	if len(names) == 0 {
		return none
	}
	name := slices.MinFunc(names, func(a, b string) int { return len(a) - len(b) })
	outline, _ := d.db.readOutline(ctx, name)
	if outline == nil || len(outline.Primary) != 1 {
		return none
	}
	c.name = outline.Primary[0]
	return d.compareWith(ctx, name, []column{c}, nil)
}

// findObstacleToMirror returns why the mapping can't make rows if that would turn it into a mirror, which owns its rows.
func (d *draft) findObstacleToMirror(ctx context.Context) error {
	hasOneRowPerKey := d.names.Pattern == nil && d.path == "" && d.source != rows.List
	switch {
	case d.takes() || d.needsSQL || !hasOneRowPerKey || slices.ContainsFunc(d.key, func(c column) bool { return c.from.origin == ofFields }):
		return nil
	case !d.hasIndex:
		return errors.New("no unique index has the columns of the key (for write: upsert, create a unique index, and run init again)")
	}
	t := tableOf(d.TableName, d.key, nil)
	t.KeepsRows, t.Write = false, ""
	return d.db.Tables.ProbeKeys(ctx, d.db.Pool, t)
}
