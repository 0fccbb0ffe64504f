package draft

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file lists candidate row keys. It pairs each part of a name, such as the 7 in views:7, with each column of a
// compatible type, and then counts the rows that each combination matches.

// listKeys returns every assignment of parts to columns. Fields can complete a unique index.
func listKeys(f facts) (keys []rowKey) {
	// Parts of a value, such as 7|42, are candidates only if the entry has no field or member name to identify it.
	ids := lists.Filter(f.parts, func(p *piece) bool { return p.origin != partOfValue || !f.names.isSet() })
	if f.source == rows.List && f.As == Increments && f.hasOneValue() { // the elements may be the IDs
		ids = append(slices.Clip(ids), f.soleValue())
	}
	var candidates [][]column
	for _, index := range f.table.indexes {
		columns := lists.Filter(f.table.columns, func(c tableColumn) bool { return slices.Contains(index, c.Name) })
		if len(columns) != len(index) {
			continue // the index covers something other than the table's known columns
		}
		for _, assigned := range assignParts(f, ids, columns) {
			candidates = append(candidates, completeIndex(f, assigned, columns))
		}
	}
	candidates = append(candidates, assignParts(f, ids, f.table.columns)...) // a key needs no unique index to be listed

	seen := make(map[string]bool)
	for _, columns := range candidates {
		k := rowKey{columns: columns}
		id := k.fingerprint()
		if len(columns) == 0 || seen[id] {
			continue
		}
		if lists.Every(k.ignoredParts(f.parts), func(p *piece) bool { return canIgnorePart(f, k, p) }) {
			seen[id] = true
			keys = append(keys, k)
		}
	}
	return keys
}

// fingerprint is equal for keys that pair the same columns and pieces, in any order.
func (k rowKey) fingerprint() string {
	pairs := lists.Map(k.columns, func(c column) string { return fmt.Sprintf("%s %p", c.name, c.from) })
	slices.Sort(pairs)
	return fmt.Sprint(pairs)
}

// assignParts returns every assignment of a subset of the parts to distinct columns. For the 7 in cart:7, these could be
// {id: 7}, {user_id: 7} and the empty assignment.
func assignParts(f facts, parts []*piece, columns []tableColumn) [][]column {
	ways := [][]column{nil}
	for _, p := range lists.Head(parts, sample.MaxParts) {
		var longer [][]column
		for _, c := range lists.Filter(columns, func(c tableColumn) bool { return canIdentify(f, p, c) }) {
			for _, way := range lists.Filter(ways, func(way []column) bool { return !hasColumn(way, c.Name) }) {
				longer = append(longer, append(slices.Clip(way), p.intoKey(c)))
			}
		}
		ways = append(lists.Head(longer, maxAssignments), ways...) // the earlier ways remain, and leave p unassigned
	}
	return ways
}

// canIdentify reports whether a column could hold a part's values as IDs.
func canIdentify(f facts, p *piece, c tableColumn) bool {
	// A field with the column's name has priority over the part, unless it just repeats the part's values.
	claimsColumn := func(field *piece) bool {
		hasOtherValues := len(field.values) > 0 && !slices.Contains(p.values, field.values[0])
		return field.isField() && foldName(field.name) == foldName(c.Name) && hasOtherValues
	}
	switch named := f.table.named(p.name); {
	case !canStoreAsKey(f, p, c) || c.IsComputed && !f.table.isInUniqueIndex(c.Name):
		return false
	case p.isNamedByUser && len(named) > 0:
		return slices.Contains(named, c)
	case slices.ContainsFunc(f.fields, claimsColumn), c.Name == f.Column: // the column receives another value
		return false
	case p.allMatch(yearAndMonth) && foldName(c.Name) == "day":
		return false
	case isDay(c) || isTime(c): // created_at and updated_at qualify only as part of a unique index
		return p.isCalendar() && (f.table.isInUniqueIndex(c.Name) || !isRowTimestamp(c))
	case f.table.isInUniqueIndex(c.Name): // any part will do, but a date such as 20260102 isn't a surrogate ID
		return !p.isCalendar() || !f.table.isOwnID(c.Name)
	}
	isAmount := isPlainNumber(c) && (isCountName(c.Name) || slices.Contains(f.namedColumns(), c))
	idKinds := []value.Kind{anyKind, value.Int64, value.Uint64, value.Text, value.UUID}
	return !isAmount && slices.Contains(idKinds, c.Type.Kind)
}

// completeIndex fills the other columns of an index from fields, or with the day of the flush. It returns nil if it can't.
func completeIndex(f facts, key []column, index []tableColumn) []column {
	key = slices.Clone(key)
	for _, c := range index {
		if hasColumn(key, c.Name) {
			continue
		}
		switch field := findKeyField(f, key, c); {
		case field != nil:
			key = append(key, field.intoKey(c))
		case f.As == Increments && isDay(c):
			key = append(key, column{name: c.Name, typ: value.Type{Kind: value.Date}, defaultValue: defaultNow})
		default:
			return nil
		}
	}
	return key
}

// findKeyField returns the unused field whose name is closest to that of a key column, or nil.
func findKeyField(f facts, key []column, c tableColumn) *piece {
	likeness := func(p *piece) []int {
		namesTable := foldName(c.Name) == "id" && ownerOf(p.name) == lastOf(f.table.words) // task_id for tasks.id
		return []int{compareNames(p.plainName(), c.Name), oneIf(namesTable), resemblance(f, p, c)}
	}
	var candidates []*piece
	for _, p := range f.fields {
		hasName := p.isField() || p.name == "position" // the built-in name of a list element's index
		repeatsPart := slices.ContainsFunc(f.parts, func(part *piece) bool { return slices.Equal(part.values, p.values) })
		if !hasName || repeatsPart || usesPiece(key, p) {
			continue
		}
		if isMajority(len(p.values), len(f.entries)) && canStoreAsKey(f, p, c) && slices.Max(likeness(p)) > 0 {
			candidates = append(candidates, p)
		}
	}
	best := lists.Best(candidates, likeness)
	if len(best) == 0 {
		return nil
	}
	return best[len(best)-1] // prefer an element's own field: paths outside its array sort first
}

// canIgnorePart reports whether a key may ignore a part. That is safe for deltas, which add up, for times, where the
// latest wins, and for values that contain their own IDs.
func canIgnorePart(f facts, k rowKey, p *piece) bool {
	switch {
	case slices.ContainsFunc(k.columns, column.isFromClock) && p.allMatch(sample.Digits):
		return false // the part may be the day, in a format that init does not know
	case p.isNamedByUser && len(f.table.named(p.name)) > 0: // the user named the part after a column
		return f.As == Queue && p.origin == partOfKeyName && f.table.isUnique(k.columns)
	case slices.ContainsFunc(k.columns, column.isFromField):
		return true
	case f.As == Increments:
		otherPartsSuffice := f.names.countParts() > 1 && f.table.isUnique(k.columns)
		return p.origin == partOfKeyName || p.isNamedByUser || p.isCalendar() || otherPartsSuffice
	}
	return p.isCalendar() && f.hasOneValue() && f.soleValue().areTimes()
}
