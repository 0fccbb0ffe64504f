package draft

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file lists candidate row keys. It pairs each part of a name, such as the 7 in views:7, with each column
// that could hold it. key_lookup.go then counts the rows that each candidate matches.
//
// The parameter f has what init knows about the sample, the table and the command line. f.As is the --as flag, which
// says what the Redis data means, and f.Column is the --column flag, which names the column for the value.

// listKeys returns the distinct candidate keys, starting with those that fill a unique index.
func listKeys(f facts) []rowKey {
	ids := listPossibleIDs(f)
	forIndexes := assignToIndexes(f, ids)
	forAnyColumns := assignParts(f, ids, f.table.columns)

	var keys []rowKey
	seen := make(map[string]bool)
	for _, columns := range slices.Concat(forIndexes, forAnyColumns) {
		key := rowKey{columns: columns}
		fingerprint := key.fingerprint()
		if len(columns) == 0 || seen[fingerprint] || ignoresNeededPart(f, key) {
			continue
		}
		seen[fingerprint] = true
		keys = append(keys, key)
	}
	return keys
}

// listPossibleIDs returns the pieces, other than fields, that may identify an entry's row.
func listPossibleIDs(f facts) []*piece {
	var ids []*piece
	for _, part := range f.parts {
		// The parts of a value such as 7|42 are used only if the entry has no field or member name to identify it.
		if part.origin == partOfValue && f.hasNamedEntries() {
			continue
		}
		ids = append(ids, part)
	}

	// In a list of increments, each element may itself be an ID, as with RPUSH viewed 7.
	if f.source == rows.List && f.As == Increments && f.hasOneValue() {
		ids = append(ids, f.soleValue())
	}
	return ids
}

// An assignment is the columns of a candidate key, each paired with its source. It may be incomplete.
type assignment = []column

// assignToIndexes returns the ways to fill all columns of a unique index.
func assignToIndexes(f facts, ids []*piece) []assignment {
	var assignments []assignment
	for _, index := range f.table.indexes {
		columns, ok := columnsOfIndex(f.table, index)
		if !ok {
			continue
		}
		for _, partial := range assignParts(f, ids, columns) {
			if complete, ok := completeIndex(f, partial, columns); ok {
				assignments = append(assignments, complete)
			}
		}
	}
	return assignments
}

// columnsOfIndex returns an index's columns in table order. ok is false if the index covers something other
// than the table's known columns.
func columnsOfIndex(t *table, index []string) (columns []tableColumn, ok bool) {
	for _, c := range t.columns {
		if slices.Contains(index, c.Name) {
			columns = append(columns, c)
		}
	}
	return columns, len(columns) == len(index)
}

// assignParts returns every assignment of a subset of the parts to distinct columns. For the 7 in cart:7, these
// could be {id: 7}, {user_id: 7} and the empty assignment.
func assignParts(f facts, parts []*piece, columns []tableColumn) []assignment {
	var empty assignment
	assignments := []assignment{empty}
	for _, part := range lists.Head(parts, sample.MaxParts) {
		extended := extendAssignments(f, assignments, part, columns)
		// The earlier assignments remain too, and leave this part unassigned.
		assignments = append(extended, assignments...)
	}
	return assignments
}

// extendAssignments returns the ways to add one more part to the assignments, up to maxAssignments.
func extendAssignments(f facts, assignments []assignment, part *piece, columns []tableColumn) []assignment {
	var extended []assignment
	for _, c := range columns {
		if !canIdentify(f, part, c) {
			continue
		}
		for _, assigned := range assignments {
			if !hasColumn(assigned, c.Name) {
				withPart := append(slices.Clip(assigned), part.intoKey(c))
				extended = append(extended, withPart)
			}
		}
	}
	return lists.Head(extended, maxAssignments)
}

// canIdentify reports whether a column could hold a part's values as IDs.
func canIdentify(f facts, part *piece, c tableColumn) bool {
	if !canStoreAsKey(f, part, c) {
		return false
	}
	if c.IsComputed && !f.table.isInUniqueIndex(c.Name) {
		return false
	}

	// If the user named the part after a column, as in cart:{user_id}, no other column qualifies.
	if named := f.table.named(part.name); part.isNamedByUser && len(named) > 0 {
		return slices.Contains(named, c)
	}
	return !receivesOtherValue(f, part, c) && isMeantForPart(f, part, c)
}

// receivesOtherValue reports whether c is already taken, because --column names it or a field has its name. A field
// that just repeats the part, such as id = 7 in post:7, doesn't count.
func receivesOtherValue(f facts, part *piece, c tableColumn) bool {
	if c.Name == f.Column {
		return true
	}
	for _, field := range f.fields {
		hasColumnName := field.isField() && foldName(field.name) == foldName(c.Name)
		differsFromPart := len(field.values) > 0 && !slices.Contains(part.values, field.values[0])
		if hasColumnName && differsFromPart {
			return true
		}
	}
	return false
}

// isMeantForPart reports whether a column's name, type and indexes fit what the part holds: dates or IDs.
func isMeantForPart(f facts, part *piece, c tableColumn) bool {
	// A month such as 2026-01 doesn't identify a day.
	if part.allMatch(yearAndMonth) && foldName(c.Name) == "day" {
		return false
	}
	isIndexed := f.table.isInUniqueIndex(c.Name)

	// A date or time column needs dates. created_at and updated_at qualify only as part of a unique index.
	if isDay(c) || isTime(c) {
		return part.isCalendar() && (isIndexed || !isRowTimestamp(c))
	}

	// A unique index accepts any part, except that a date such as 20260102 isn't the table's own ID.
	if isIndexed {
		usesDateAsOwnID := part.isCalendar() && f.table.isOwnID(c.Name)
		return !usesDateAsOwnID
	}

	// Any other column needs a type that is used for IDs, and must not hold an amount such as view_count.
	idKinds := []value.Kind{anyKind, value.Int64, value.Uint64, value.Text, value.UUID}
	isAmount := isPlainNumber(c) && (isCountName(c.Name) || isNamedForValue(f, c))
	return slices.Contains(idKinds, c.Type.Kind) && !isAmount
}

// isNamedForValue reports whether the patterns name c as the column for the value, as post:{id}:score does for score.
func isNamedForValue(f facts, c tableColumn) bool { return slices.Contains(f.namedColumns(), c) }

// completeIndex fills the unassigned columns of an index from fields, or with the day of the flush. It returns
// false if a column is left without a source.
func completeIndex(f facts, partial assignment, index []tableColumn) (assignment, bool) {
	assigned := slices.Clone(partial)
	for _, c := range index {
		if hasColumn(assigned, c.Name) {
			continue
		}
		if field, ok := findKeyField(f, assigned, c); ok {
			assigned = append(assigned, field.intoKey(c))
			continue
		}

		// Deltas without a date, such as views:7 for the index (post_id, day), count toward the day of their flush.
		isDailyCounter := f.As == Increments && isDay(c)
		if !isDailyCounter {
			return nil, false
		}
		dayOfFlush := column{name: c.Name, typ: value.Type{Kind: value.Date}, defaultValue: defaultNow}
		assigned = append(assigned, dayOfFlush)
	}
	return assigned, true
}

// findKeyField returns the unassigned field whose name is closest to that of a key column.
func findKeyField(f facts, assigned assignment, c tableColumn) (*piece, bool) {
	var candidates []*piece
	for _, field := range f.fields {
		if usesPiece(assigned, field) || !mayBeKeyField(f, field) || !canStoreAsKey(f, field, c) {
			continue
		}
		hasRelatedName := slices.Max(rankKeyField(f, field, c)) > 0
		if hasRelatedName {
			candidates = append(candidates, field)
		}
	}
	if len(candidates) == 0 {
		return nil, false
	}

	// In {"id":1,"items":[{"id":2}]}, with one row per item, both id fields may tie. The outer one sorts first, so
	// take the last to get the item's own.
	best := lists.Best(candidates, func(field *piece) []int { return rankKeyField(f, field, c) })
	return best[len(best)-1], true
}

// mayBeKeyField reports whether a piece has a name, is present in most entries, and doesn't just repeat a part.
func mayBeKeyField(f facts, field *piece) bool {
	// The index of a list element isn't a field, but has the built-in name "position".
	if !field.isField() && field.name != "position" {
		return false
	}
	for _, part := range f.parts {
		if slices.Equal(part.values, field.values) {
			return false
		}
	}
	return isMajority(len(field.values), len(f.entries))
}

// rankKeyField returns scores for how well a field's name fits a key column, with the most important score first. They
// are all zero if the names are unrelated.
func rankKeyField(f facts, field *piece, c tableColumn) []int {
	// The field task_id fits the column tasks.id.
	namesTable := foldName(c.Name) == "id" && ownerOf(field.name) == lastOf(f.table.words)
	return []int{
		compareNames(field.plainName(), c.Name),
		oneIf(namesTable),
		resemblance(f, field, c),
	}
}

// fingerprint is equal for keys that pair the same columns and pieces, in any order.
func (k rowKey) fingerprint() string {
	pairs := lists.Map(k.columns, func(c column) string { return fmt.Sprintf("%s %p", c.name, c.from) })
	slices.Sort(pairs)
	return fmt.Sprint(pairs)
}

func ignoresNeededPart(f facts, key rowKey) bool {
	for _, part := range key.ignoredParts(f.parts) {
		if !canIgnorePart(f, key, part) {
			return true
		}
	}
	return false
}

// canIgnorePart reports whether a key may leave out a part. Entries that differ only in that part then write
// to the same row.
func canIgnorePart(f facts, key rowKey, part *piece) bool {
	// The key uses the day of the flush, but the digits may be the real day in a format that init doesn't know.
	if slices.ContainsFunc(key.columns, column.isFromClock) && part.allMatch(sample.Digits) {
		return false
	}
	isInRedisKey := part.origin == partOfKeyName
	isUnique := f.table.isUnique(key.columns)

	// The user wants {user_id} to fill the column user_id. Only a queue such as orders:{user_id} can leave it out of
	// the row key, if that key is unique without it.
	if part.isNamedByUser && len(f.table.named(part.name)) > 0 {
		return f.As == Queue && isInRedisKey && isUnique
	}

	// An entry that carries its own ID in a field doesn't need the part.
	if slices.ContainsFunc(key.columns, column.isFromField) {
		return true
	}

	// Deltas can share a row, because they add up. For example, views:7:2026-01-02 and views:7:2026-01-03 can both be
	// added to row 7.
	if f.As == Increments {
		hasCompoundNames := f.names.countParts() > 1 // hash fields or members have names such as 7:42
		otherPartsSuffice := hasCompoundNames && isUnique
		return isInRedisKey || part.isNamedByUser || part.isCalendar() || otherPartsSuffice
	}

	// If the value is a time, as in last_seen:2026-01-02:7, different days can share a row, because the latest wins.
	return part.isCalendar() && f.hasOneValue() && f.soleValue().areTimes()
}
