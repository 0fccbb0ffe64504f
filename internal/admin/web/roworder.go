package web

import (
	"hash/fnv"
	"slices"
	"strconv"
)

// A job's place in a table can change with its state, which would move buttons under the pointer. So the script lists
// the rows on the screen in each refresh, and the response keeps them in place.

// rowsParameter lists the keys of the rows that the browser shows, separated by dots.
const rowsParameter = "rows"

// maxKeptRows leaves room for the rows that earlier refreshes have appended to a full page.
const maxKeptRows = 2 * jobsPerPage

// Key identifies the row in rowsParameter. It is a hash, because a hundred job names might not fit in a URL.
func (r *row) Key() string {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(r.ID)) // it never fails
	return strconv.FormatUint(hash.Sum64(), 36)
}

// A tableRow is a *jobRow or a *flushRow.
type tableRow interface {
	comparable
	common() *row
}

// keepOrder returns the shown rows that are still among all, in their order. If they are fewer than those of page, it
// inserts that page's other rows, each after its predecessor. Otherwise it appends those that need attention.
func keepOrder[T tableRow](shown []string, all, page []T) []T {
	byKey := make(map[string]T, len(all))
	for _, r := range all {
		byKey[r.common().Key()] = r
	}

	var rows []T
	for _, key := range shown {
		r, exists := byKey[key]
		if exists && len(rows) < maxKeptRows {
			rows = append(rows, r)
			delete(byKey, key)
		}
	}

	next := 0
	for _, r := range page {
		i := slices.Index(rows, r)
		switch {
		case i < 0 && len(rows) < len(page):
			i, rows = next, slices.Insert(rows, next, r)
		case i < 0 && r.common().urgency != healthy:
			rows = append(rows, r)
		}

		next = i + 1
	}

	return rows
}
