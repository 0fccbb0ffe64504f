package batch

import (
	"cmp"
	"iter"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Row says what to write for one key, or for one of its fields, members, elements or entries.
type Row struct {
	Route *route.Route
	Mark  ledger.Mark // as it was read
	Entry string      // the name among the parked ones of its key; "" if the row stands for the whole key

	Cells    []any   // the row of the table; only the parent key if the row has a Set, or is a delete
	Set      [][]any // the rows that replace all rows of the key; with Route.HasPath those of the item, and Cells is the first
	IsDelete bool    // all rows of the key are deleted

	// WithoutClock has TableRows with value.Absent where the clock alone is no reason for an update. It may be nil.
	WithoutClock [][]any

	Item       *rows.Item // nil if the row comes from a whole key that stays in Redis
	Taken      *Taken     // nil if the value is still in its key
	IsRepeated bool       // the term has written the same item before

	IsOrphan   bool // it is dropped, because it refers to a missing row
	HadOrphans bool // some rows of Set are dropped for that reason

	IfMissing Outcome // what becomes of the row if an update finds none: Waiting, Parked or Dropped
	Result    Outcome // of the last transaction, if the row was for the table; see Outcome
}

// Convert gives a row with empty Cells the values of an item. parent is the parent key of an exact key.
func (r *Row) Convert(it *rows.Item, parent []any) (bad *rows.BadValue) {
	if !r.Route.HasPath {
		return r.Route.Mapper.Row(it, parent, r.Cells)
	}
	r.Set, bad = r.Route.Mapper.Rows(it)
	if len(r.Set) > 0 {
		r.Cells = r.Set[0]
	}
	return bad
}

// IsInSequence reports whether the row comes from a list or a stream, whose entries have an order.
func (r *Row) IsInSequence() bool {
	return r.Item != nil && (r.Item.Kind == rows.List || r.Item.Kind == rows.Stream)
}

// Name returns the name of the row among parked keys.
func (r *Row) Name() string { return ledger.ParkedName(r.Mark.Key, r.Entry) }

// ItemName returns the field, member, position or ID that the row was made of, or "" for an exact key.
func (r *Row) ItemName() string {
	if r.Item == nil || (r.Route != route.Unmapped && r.Route.Mapper.ExactKey) {
		return ""
	}
	return r.Item.Name
}

// Key returns the key of the row in its table, or the parent key of a set or a delete.
func (r *Row) Key() []any { return r.Cells[:min(len(r.Cells), len(r.Route.Table.Key))] }

// TableRows returns the rows that the table gets.
func (r *Row) TableRows() [][]any {
	if r.Set != nil || r.IsDelete {
		return r.Set
	}
	return [][]any{r.Cells}
}

// AppendCompared appends the rows of the table without the values that come from the clock.
func (r *Row) AppendCompared(compared [][]any) [][]any {
	all := r.Set
	if !r.Route.ReplacesSet && r.Set == nil {
		all = [][]any{r.Cells}
	}
	for n, cells := range all {
		if len(r.WithoutClock) == len(all) { // a Term may have edited a set
			cells = slices.Clone(cells)
			for i, v := range r.WithoutClock[n] {
				if _, isAbsent := v.(value.Absent); isAbsent && i < len(cells) {
					cells[i] = v
				}
			}
		}
		compared = append(compared, cells)
	}
	return compared
}

// DescribeKey returns the key of the row for people.
func (r *Row) DescribeKey() string { return r.Route.Mapper.DescribeKey(r.Cells) }

// sortRows sorts the rows of exact keys by their parent keys, so that all transactions take locks in the same order.
// Only entries of a stream have the same one. They keep the order of their stream.
func sortRows(list []Row) {
	slices.SortFunc(list, func(a, b Row) int {
		if order := rows.CompareKeys(a.Cells[:a.Route.Table.Parent], b.Cells); order != 0 || a.Entry == "" {
			return order
		}
		return rows.CompareIDs(a.Entry, b.Entry)
	})
}

// ByRoute yields each run of rows that have the same mapping.
func ByRoute(list []Row) iter.Seq2[*route.Route, []Row] {
	return func(yield func(*route.Route, []Row) bool) {
		for len(list) > 0 {
			r, n := list[0].Route, 1
			for n < len(list) && list[n].Route == r {
				n++
			}
			if !yield(r, list[:n]) {
				return
			}
			list = list[n:]
		}
	}
}

// TakenSources returns where the taken items among rows come from: how the positions move, by slot, and which
// entries are no longer parked.
func TakenSources(list []Row) (moves []dialect.Move, unparked []int64) {
	first, last := make(map[int]*Taken), make(map[int]*Taken)
	for i := range list {
		switch t := list[i].Taken; {
		case t == nil:
		case t.Retry != nil:
			unparked = append(unparked, t.ID)
		default:
			first[t.Slot], last[t.Slot] = cmp.Or(first[t.Slot], t), t
		}
	}
	for slot := range first {
		moves = append(moves, dialect.Move{Slot: slot, From: first[slot].From.String(), To: last[slot].To.String()})
	}
	slices.SortFunc(moves, func(a, b dialect.Move) int { return cmp.Compare(a.Slot, b.Slot) })
	return moves, unparked
}
