package draft

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A rowKey is one way to identify an entry's row. Without columns, every entry is inserted.
type rowKey struct {
	columns          []column
	found, missing   int  // how many of the sample's values have a row, and how many have none
	hasSimilarTotals bool // in some column, these rows have about the totals that Redis has
	isUnchecked      bool // the rows could not be looked up
	isUnknown        bool // the user has yet to choose the key
}

// appends reports whether every entry is inserted as a new row.
func (k rowKey) appends() bool { return len(k.columns) == 0 && !k.isUnknown }

func (k rowKey) truncatesID() bool { return slices.ContainsFunc(k.columns, column.truncatesID) }

func (k rowKey) quoteNames() string {
	return quoteAll(lists.Map(k.columns, func(c column) string { return c.name }))
}

// hasOwnID reports whether the key has the table's own ID.
func (k rowKey) hasOwnID(t *table) bool {
	return slices.ContainsFunc(k.columns, func(c column) bool { return t.isOwnID(c.name) })
}

// ignoredParts returns the parts of names that the key doesn't use.
func (k rowKey) ignoredParts(parts []*piece) []*piece {
	return lists.Filter(parts, func(p *piece) bool {
		return p.origin != partOfValue && !usesPiece(k.columns, p)
	})
}

// withBlanks replaces the guessed names with FILL_IN. If the key has a constant, as in owner_type = "Post", it
// replaces the constant. Otherwise it replaces the names of the columns.
func (k rowKey) withBlanks() rowKey {
	hasConstant := slices.ContainsFunc(k.columns, column.isConstant)
	columns := slices.Clone(k.columns)
	for i, c := range columns {
		if c.isConstant() {
			columns[i].constant = blank
		} else if !hasConstant && c.isFromRedis() && !c.isNamedByUser() {
			columns[i].name = blank
		}
	}
	return rowKey{columns: columns}
}

// describe shows sample values for the columns, the number of matched rows, and the ignored parts.
func (k rowKey) describe(parts []*piece) string {
	text := strings.Join(lists.Map(k.columns, describeKeyColumn), " and ")
	if k.found > 0 {
		text += fmt.Sprintf(" (%d of %d sampled IDs match a row)", k.found, k.found+k.missing)
	}
	for _, p := range k.ignoredParts(parts) {
		text += "; " + quote(p.values[0]) + " is ignored"
	}
	return text
}

func describeKeyColumn(c column) string {
	switch {
	case c.isConstant():
		return quote(c.name) + " = " + quote(c.constant)
	case !c.isFromRedis():
		return quote(c.name) + " = the UTC date of the flush"
	}
	return quote(c.name) + " = " + quote(c.from.values[0])
}
