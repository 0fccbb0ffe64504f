package batch

import (
	"slices"
)

// MissingParents says which rows of a change have a foreign key that refers to a missing row, their parent.
//
// It has one element for each of Change.TableRows: the name of the table that lacks the parent, or noMissingParent. For
// example, {"", "users"} means that only the second row's parent is missing, from the table users.
type MissingParents []string

const noMissingParent = ""

// FirstTable returns the first table that lacks a parent row, or false if no parent is missing.
func (m MissingParents) FirstTable() (table string, found bool) {
	for _, table := range m {
		if table != noMissingParent {
			return table, true
		}
	}
	return "", false
}

func (m MissingParents) affectsAllRows() bool { return !slices.Contains(m, noMissingParent) }

func (m MissingParents) affectsRow(i int) bool { return i < len(m) && m[i] != noMissingParent }

// DropMissingParents drops the table rows whose parent rows are missing.
func (c *Change) DropMissingParents(missing MissingParents) {
	// A change that replaces all rows of its Redis key is written even if it ends up empty, because that write also
	// deletes the rows of removed elements.
	writesEmptySet := c.Route.ReplacesSet
	if missing.affectsAllRows() && !writesEmptySet {
		c.LacksParent = true
		return
	}

	c.Set = rowsWithParents(c.Set, missing)
	c.WithoutClock = rowsWithParents(c.WithoutClock, missing)
	c.SomeLackParents = true
}

func rowsWithParents(all [][]any, missing MissingParents) [][]any {
	// The result must not be nil, because a change with a nil Set writes its Cells instead.
	kept := [][]any{}
	for i, cells := range all {
		if !missing.affectsRow(i) {
			kept = append(kept, cells)
		}
	}
	return kept
}
