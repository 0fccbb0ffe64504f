package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

type tableColumn = dialect.OutlineColumn

// A table describes the target of a mapping.
type table struct {
	name    string
	isNew   bool          // the file creates it, so it has no columns yet
	columns []tableColumn // those that a mapping can use
	primary []string      // the columns of the primary key
	indexes [][]string    // the columns of each unique index, beginning with the primary key

	isVersioned bool // it has dialect.VersionColumn, so it was made for a flush job

	isSampled bool     // Database.sampleRows has set the fields below
	hasRows   bool     // it isn't known to be empty
	idForms   []string // the forms of its first text IDs, such as BR-* for BR-101
}

func newTable(name string, outline *dialect.Outline) *table {
	t := &table{name: name, primary: outline.Primary}
	for _, c := range outline.Columns {
		t.isVersioned = t.isVersioned || c.Name == dialect.VersionColumn
		isPrimary := slices.Contains(t.primary, c.Name)
		if c.Name == dialect.VersionColumn || dialect.CheckName("column", c.Name) != nil || (c.IsComputed && !isPrimary) {
			continue
		}
		// SQLite allows NULL in a primary key, but generates a value only for a single integer column.
		isGenerated := t.isPrimaryKey(c) && c.Type.Kind == value.Int64
		if isPrimary && !isGenerated && !c.HasDefault {
			c.IsRequired = true
		}
		t.columns = append(t.columns, c)
	}

	isUsable := func(index []string) bool { return len(index) > 0 && len(t.columnsOf(index)) == len(index) }
	t.indexes = lists.Filter(slices.Concat([][]string{outline.Primary}, outline.Unique), isUsable)
	return t
}

// words returns the stems of the table's name, without its schema.
func (t *table) words() []string { return stems(t.name[strings.Index(t.name, ".")+1:]) }

// named returns the column with exactly this name, or else the only one that differs just in case and separators. It
// returns nil if there is none.
func (t *table) named(name string) *tableColumn {
	matches := t.columnsOf([]string{name})
	if folded := foldName(name); len(matches) == 0 && folded != "" {
		matches = lists.Filter(t.columns, func(c tableColumn) bool { return foldName(c.Name) == folded })
	}
	if len(matches) != 1 {
		return nil
	}
	return &matches[0]
}

func (t *table) columnsOf(names []string) []tableColumn {
	return lists.Filter(t.columns, func(c tableColumn) bool { return slices.Contains(names, c.Name) })
}

// isPrimaryKey reports whether the column is the whole primary key.
func (t *table) isPrimaryKey(c tableColumn) bool { return slices.Equal(t.primary, []string{c.Name}) }

// isUnique reports whether the column has a unique index of its own.
func (t *table) isUnique(c tableColumn) bool {
	return slices.ContainsFunc(t.indexes, func(index []string) bool { return slices.Equal(index, []string{c.Name}) })
}

// isIndexed reports whether the column belongs to any unique index.
func (t *table) isIndexed(c tableColumn) bool {
	return slices.ContainsFunc(t.indexes, func(index []string) bool { return slices.Contains(index, c.Name) })
}

func columnNames(columns []tableColumn) []string {
	return lists.Map(columns, func(c tableColumn) string { return c.Name })
}
