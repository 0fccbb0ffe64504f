package draft

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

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

// findKeysByValues returns the unique columns that already contain values of a field whose name matches no column.
// Inserting such a value would violate the index.
func findKeysByValues(ctx context.Context, f facts) (keys []rowKey) {
	unnamed := lists.Filter(f.fields, func(p *piece) bool { return p.isField() && closestTo(p.plainName(), f.table.columns) == nil })
	for _, c := range f.table.freeColumns() {
		for _, p := range unnamed {
			if key := []column{p.intoKey(c)}; f.table.isUnique(key) && key[0].hasTextIDs() && canStoreAsKey(f, p, c) {
				keys = append(keys, rowKey{columns: key})
			}
		}
	}
	keys = lists.Map(lists.Head(keys, maxLookups), func(k rowKey) rowKey { return lookUpKey(ctx, f, k) })
	return lists.Filter(keys, func(k rowKey) bool { return k.found > 0 })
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

// findTypeColumn returns the name of a column such as owner_type for a key that has only owner_id, or "".
func findTypeColumn(t *table, k rowKey) string {
	for _, id := range lists.Filter(k.columns, func(c column) bool { return isReference(c.name) && !t.isOwnID(c.name) }) {
		for _, c := range t.columns {
			if strings.HasSuffix(foldName(c.Name), ownerOf(id.name)+"type") && !hasColumn(k.columns, c.Name) {
				return c.Name
			}
		}
	}
	return ""
}

// addOwnerTypes handles polymorphic associations. For a key on owner_id, it adds one candidate for each value stored in
// owner_type, such as (owner_id, owner_type = "Post").
func addOwnerTypes(ctx context.Context, f facts, keys []rowKey) []rowKey {
	for _, k := range lists.Filter(keys, func(k rowKey) bool { return findTypeColumn(f.table, k) != "" }) {
		kind := column{name: findTypeColumn(f.table, k), typ: value.Type{Kind: value.Text}}
		for _, row := range f.table.listStored(ctx, []column{kind}, maxOffers) {
			kind.constant = value.PlainText(row[0])
			if kind.constant != "" && utf8.ValidString(kind.constant) {
				keys = append(keys, rowKey{columns: append(slices.Clip(k.columns), kind)})
			}
		}
	}
	return keys
}

// lookUpKey counts the rows that a key matches. A date such as 20260102 stays unconverted if the rows store it that
// way.
func lookUpKey(ctx context.Context, f facts, k rowKey) rowKey {
	list, ok := f.table.lookUp(ctx, f.entries, k.columns)
	k.found = len(lists.Filter(list, func(row sampleRow) bool { return row.stored != nil }))
	k.missing = len(list) - k.found
	k.isUnchecked = !ok
	if !f.As.takes() && k.found > equalByChance {
		k.hasSimilarTotals = hasSimilarTotals(ctx, f, k)
	}

	// A column that isn't declared as a date may store either 2026-01-02 or 20260102, so try the second form too.
	compact := slices.IndexFunc(k.columns, func(c column) bool { return c.typ.IsCompact && f.table.declared(c).Type.Kind != value.Date })
	if compact < 0 {
		return k
	}
	verbatim := rowKey{columns: slices.Clone(k.columns)}
	verbatim.columns[compact].typ = value.Type{Kind: value.Text}
	verbatim = lookUpKey(ctx, f, verbatim)
	if verbatim.found > k.found {
		return verbatim
	}
	return k
}

// hasSimilarTotals reports whether the key's rows hold roughly the numbers in Redis, in a similarly named column.
func hasSimilarTotals(ctx context.Context, f facts, k rowKey) bool {
	for _, c := range lists.Filter(f.table.freeColumns(k.columns), isPlainNumber) {
		for _, p := range f.fields {
			if resemblance(f, p, c) > unlike && areMostNear(f.table.compare(ctx, f.entries, k.columns, p.into(c))) {
				return true
			}
		}
	}
	return false
}

// isPlausibleKey reports whether anything besides column types supports a key. Queues don't need a key.
func isPlausibleKey(f facts, k rowKey) bool {
	isUnnamedKeyPart := func(c column) bool { return c.isFromKeyName() && !f.isNamed(c) }
	isID := func(c column) bool {
		return !c.isFromRedis() || f.isNamed(c) || f.table.isInUniqueIndex(c.name) || isReference(c.name) || c.isPeriod()
	}
	isUnique := f.table.isUnique(k.columns)
	switch {
	case f.queuesEvents() && !isUnique:
		return false
	case lists.Every(k.columns, column.isNamedByUser):
		return true
	case len(k.columns) > 1 && k.hasOwnID(f.table): // the ID finds the row alone
		return k.found > 0 && lists.Every(k.columns, func(c column) bool { return f.table.isOwnID(c.name) || f.isNamed(c) })
	case k.found > 0: // numbers match by chance, so those in a composite key must also look like IDs
		return len(k.columns) == 1 || lists.Every(k.columns, func(c column) bool { return isID(c) || !c.typ.Kind.IsNumber() })
	case f.As == Queue: // no row matches, so the entries are probably new rows
		// There are more entries than Redis keys, so a row key made only from the Redis key's name would merge entries.
		entriesShareRow := len(f.entries) > len(f.chosen) && lists.Every(k.columns, isUnnamedKeyPart)
		identifiesEntry := isUnique || f.names.isSet()
		if entriesShareRow || f.table.isAutoIncrement(k.columns[0].name) || !identifiesEntry {
			return false
		}
	}
	// No row supports the key, so its columns must look like IDs. If the lookup failed, a required column also qualifies.
	return lists.Every(k.columns, func(c column) bool { return isID(c) || k.isUnchecked && f.table.declared(c).IsRequired })
}
