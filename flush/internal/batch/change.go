package batch

import (
	"iter"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A Change is the change to write for one Redis key, or for one of its fields, members, elements or stream entries.
type Change struct {
	Route *route.Route
	Mark  ledger.Mark // the dirty mark of the Redis key, as the batch read it
	Entry string      // the name under which the item would be parked; "" for a whole Redis key

	// Cells holds the column values. For a delete or with Route.ReplacesSet, it holds only the primary key or its prefix.
	Cells []any
	// Set holds the table rows that replace all rows of the Redis key. With Route.HasPath, it holds the rows of one
	// item, and Cells is the first of them.
	Set      [][]any
	IsDelete bool // delete the table rows that match Cells

	// WithoutClock is a copy of the table rows in which value.Absent replaces the current time. It keeps a column such
	// as updated_at from making an unchanged row look changed. It is nil if no column needs that.
	WithoutClock [][]any

	Item       *rows.Item // nil if the row comes from a whole key that stays in Redis
	Taken      *Taken     // nil unless the entry was consumed
	IsRepeated bool       // the same item was already written in this epoch

	LacksParent     bool // the row is dropped because its parent row is missing
	SomeLackParents bool // some rows of Set were dropped for that reason

	IfMissing   Outcome // the outcome if an update finds no row: Waiting, Parked or Dropped
	TableResult Outcome // the result of the last write to the table; Row.Outcome also covers rows that weren't sent
}

// IsConsumed reports whether a take mapping has consumed the row's entry. Otherwise, the value is still in its Redis key.
func (c *Change) IsConsumed() bool { return c.Taken != nil }

// hasSet reports whether the table rows are in Set, which may be empty, rather than in Cells.
func (c *Change) hasSet() bool { return c.Set != nil }

// Convert fills in the row's values from an item. parent holds the primary key values that were already parsed from
// the Redis key's name (Key.Parent), and may be nil.
func (c *Change) Convert(it *rows.Item, parent []any) (bad *rows.BadValue) {
	if !c.Route.HasPath { // with a path, an item yields a row for each element of a JSON array or object
		return c.Route.Mapper.Row(it, parent, c.Cells)
	}
	c.Set, bad = c.Route.Mapper.Rows(it)
	if len(c.Set) > 0 {
		c.Cells = c.Set[0]
	}
	return bad
}

// IsInSequence reports whether the row comes from a list or a stream, whose entries have an order.
func (c *Change) IsInSequence() bool {
	return c.Item != nil && (c.Item.Kind == rows.List || c.Item.Kind == rows.Stream)
}

// ParkedName returns the name under which the row would be parked.
func (c *Change) ParkedName() string { return ledger.ParkedName(c.Mark.Key, c.Entry) }

// ItemName returns the field, member, index or stream ID that the row was built from. It returns "" if the row has no
// item, or if its mapping identifies rows by the Redis key's name (Mapper.ExactKey).
func (c *Change) ItemName() string {
	if c.Item == nil {
		return ""
	}
	// A consumed entry that matches no current mapping has the route Unmapped, which has no Mapper.
	if c.Route != route.Unmapped && c.Route.Mapper.ExactKey {
		return ""
	}
	return c.Item.Name
}

// PrimaryKey returns the row's primary key, or the primary key prefix of a set or a delete.
func (c *Change) PrimaryKey() []any { return c.Cells[:min(len(c.Cells), len(c.Route.Table.Key))] }

// TableRows returns the rows to write to the table.
func (c *Change) TableRows() [][]any {
	if c.hasSet() || c.IsDelete {
		return c.Set // nil for a delete, which writes no rows
	}
	return [][]any{c.Cells}
}

// DescribeKey formats the row's primary key for a message.
func (c *Change) DescribeKey() string { return c.Route.Mapper.DescribeKey(c.Cells) }

// ByRoute yields each run of consecutive rows that share a mapping.
func ByRoute(changes []Change) iter.Seq2[*route.Route, []Change] {
	return func(yield func(*route.Route, []Change) bool) {
		for len(changes) > 0 {
			r := changes[0].Route
			n := 1
			for n < len(changes) && changes[n].Route == r {
				n++
			}
			if !yield(r, changes[:n]) {
				return
			}
			changes = changes[n:]
		}
	}
}
