package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// MissingParents says which rows of a change have a foreign key that refers to a missing row, their parent.
//
// It has one element for each of Change.TableRows: the tables in which that row lacks a parent. For example,
// {nil, {"posts", "users"}} means that the first row has its parents, and the second lacks both its post and its user.
// The table is dialect.UnknownTable if the only evidence is a rejected write.
type MissingParents [][]string

// Tables returns the distinct tables that lack a parent row, sorted by name.
func (m MissingParents) Tables() []string {
	return lists.Distinct(slices.Concat(m...))
}

// AffectsRow reports whether row i lacks a parent.
func (m MissingParents) AffectsRow(i int) bool { return i < len(m) && len(m[i]) > 0 }

// AffectsAnyRow reports whether a parent is missing.
func (m MissingParents) AffectsAnyRow() bool {
	return slices.ContainsFunc(m, func(tables []string) bool { return len(tables) > 0 })
}

func (m MissingParents) affectsAllRows() bool {
	return !slices.ContainsFunc(m, func(tables []string) bool { return len(tables) == 0 })
}

// KeepRowsWithParents limits the drop of a change to the table rows whose parent rows are missing. If that leaves
// something to write, the change is undecided again.
func (c *Change) KeepRowsWithParents(missing MissingParents) {
	// A change that replaces all rows of its Redis key is written even if it ends up empty, because that write also
	// deletes the rows of removed elements.
	writesEmptySet := c.Route.ReplacesSet
	if missing.affectsAllRows() && !writesEmptySet {
		return
	}

	c.Set = missing.RowsWithParents(c.Set)
	c.WithoutClock = missing.RowsWithParents(c.WithoutClock)
	c.SomeLackParents = true
	c.fate = Fate{}
}

// RowsWithParents returns the table rows that aren't known to lack a parent.
func (m MissingParents) RowsWithParents(all [][]any) [][]any {
	// The result must not be nil, because a change with a nil Set writes its Cells instead.
	kept := [][]any{}
	for i, cells := range all {
		if !m.AffectsRow(i) {
			kept = append(kept, cells)
		}
	}
	return kept
}
