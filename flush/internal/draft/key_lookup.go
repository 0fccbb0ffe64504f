package draft

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file checks candidate row keys against the table's rows, to find out which are worth offering.
//
// A key column is "named" (facts.isNamed) if a name pairs it with its piece. That name comes either from Redis, as in
// user:* for user_id, or from the user, as in the placeholder {user_id} (column.isNamedByUser).

// lookUpKey returns the key with its counts of found and missing rows.
//
// A column that isn't declared as a date may store a day as either 2026-01-02 or 20260102. If Redis has the
// compact form, lookUpKey tries both, and returns the version of the key that finds more rows.
func lookUpKey(ctx context.Context, f facts, key rowKey) rowKey {
	best := withRowCounts(ctx, f, key)
	for {
		// Each round switches one more of the key's dates to the compact form.
		asText, ok := withNextDateAsText(f.table, key)
		if !ok {
			return best
		}
		key = withRowCounts(ctx, f, asText)
		if key.found > best.found {
			best = key
		}
	}
}

// withRowCounts queries the rows of the sampled entries, and returns the key with the results filled in.
func withRowCounts(ctx context.Context, f facts, key rowKey) rowKey {
	sampled, ok := f.table.lookUp(ctx, f.entries, key.columns)
	found := lists.Filter(sampled, func(row sampleRow) bool { return row.stored != nil })
	key.found = len(found)
	key.missing = len(sampled) - len(found)
	key.isUnchecked = !ok

	// Consumed values are deltas or queue entries, so only copied ones can be totals. A few rows could resemble them
	// by coincidence.
	copiesValues := !f.As.takes()
	const minRows = equalByChance + 1
	hasEnoughRows := key.found >= minRows
	if copiesValues && hasEnoughRows {
		key.hasSimilarTotals = hasSimilarTotals(ctx, f, key)
	}
	return key
}

// hasSimilarTotals reports whether the key's rows hold roughly the numbers in Redis, in a similarly named column.
func hasSimilarTotals(ctx context.Context, f facts, key rowKey) bool {
	numberColumns := lists.Filter(f.table.freeColumns(key.columns), isPlainNumber)
	for _, c := range numberColumns {
		for _, field := range f.fields {
			hasSimilarName := resemblance(f, field, c) > unlike
			if !hasSimilarName {
				continue
			}
			compared := f.table.compare(ctx, f.entries, key.columns, field.into(c))
			if areMostNear(compared) {
				return true
			}
		}
	}
	return false
}

// withNextDateAsText returns a copy of the key that looks up one more date as the text 20260102 instead of converting
// it to 2026-01-02. It skips columns that are declared as dates, and returns false if no date is left.
func withNextDateAsText(t *table, key rowKey) (rowKey, bool) {
	for i, c := range key.columns {
		if c.typ.IsCompact && t.declared(c).Type.Kind != value.Date {
			columns := slices.Clone(key.columns)
			columns[i].typ = value.Type{Kind: value.Text}
			return rowKey{columns: columns}, true
		}
	}
	return rowKey{}, false
}

// isPlausibleKey reports whether names, indexes or matching rows support a key. The key must have been looked up.
func isPlausibleKey(f facts, key rowKey) bool {
	// Queued events can be inserted without a key, so only a unique one is worth offering.
	if f.queuesEvents() && !f.table.isUnique(key.columns) {
		return false
	}
	if lists.Every(key.columns, column.isNamedByUser) {
		return true
	}

	// id alone finds a row, so (id, tenant_id) is plausible only if it matches rows and tenant_id is named.
	if len(key.columns) > 1 && key.hasOwnID(f.table) {
		isOwnIDOrNamed := func(c column) bool { return f.table.isOwnID(c.name) || f.isNamed(c) }
		return key.found > 0 && lists.Every(key.columns, isOwnIDOrNamed)
	}

	if key.found > 0 {
		return isPlausibleWithRows(f, key)
	}
	return isPlausibleWithoutRows(f, key)
}

// isPlausibleWithRows checks a key that matches some rows. Numbers can match by chance, so those in a composite
// key must also look like IDs.
func isPlausibleWithRows(f facts, key rowKey) bool {
	if len(key.columns) == 1 {
		return true
	}
	for _, c := range key.columns {
		if c.typ.Kind.IsNumber() && !looksLikeIDColumn(f, c) {
			return false
		}
	}
	return true
}

// isPlausibleWithoutRows checks a key that matches no row. All of its columns must look like IDs. If the lookup
// failed, a required column also qualifies.
func isPlausibleWithoutRows(f facts, key rowKey) bool {
	// Queue entries that match no row are probably new rows.
	if f.As == Queue && !canIdentifyNewRows(f, key) {
		return false
	}
	for _, c := range key.columns {
		qualifies := looksLikeIDColumn(f, c) || (key.isUnchecked && f.table.declared(c).IsRequired)
		if !qualifies {
			return false
		}
	}
	return true
}

// canIdentifyNewRows reports whether a key can give each entry of a queue its own new row.
func canIdentifyNewRows(f facts, key rowKey) bool {
	// If a Redis key holds several entries, a row key guessed from its name alone would merge them.
	entriesShareRedisKey := len(f.entries) > len(f.redisKeys)
	isGuessedFromRedisKey := func(c column) bool { return c.isFromKeyName() && !f.isNamed(c) }
	if entriesShareRedisKey && lists.Every(key.columns, isGuessedFromRedisKey) {
		return false
	}

	// A new row gets its auto-increment ID from the database, not from Redis. That ID can only be the key's sole
	// column here, because isPlausibleKey handles the composite keys that include it.
	if f.table.isAutoIncrement(key.columns[0].name) {
		return false
	}

	// Without a unique index, the entries need an identity of their own.
	entriesAreFieldsOrMembers := f.hasNamedEntries()
	return f.table.isUnique(key.columns) || entriesAreFieldsOrMembers
}

// looksLikeIDColumn reports whether a name or an index suggests that the column belongs in a key. A constant or
// the day of the flush always does.
func looksLikeIDColumn(f facts, c column) bool {
	if !c.isFromRedis() {
		return true
	}
	return f.isNamed(c) || f.table.isInUniqueIndex(c.name) || isReference(c.name) || c.isPeriod()
}

// findKeysByValues returns the unique columns that already contain values of a field whose name matches no
// column, as when users.email holds the values of a field "to". Inserting such a value would violate the index.
func findKeysByValues(ctx context.Context, f facts) []rowKey {
	var keys []rowKey
	for _, candidate := range lists.Head(listKeysForUnmatchedFields(f), maxLookups) {
		if key := lookUpKey(ctx, f, candidate); key.found > 0 {
			keys = append(keys, key)
		}
	}
	return keys
}

// listKeysForUnmatchedFields pairs each unique column with each text field whose name matches no column.
func listKeysForUnmatchedFields(f facts) []rowKey {
	var unmatched []*piece
	for _, field := range f.fields {
		// f.fields can also contain pieces that have no field name, such as a whole value.
		if field.isField() && len(closestTo(field.plainName(), f.table.columns)) == 0 {
			unmatched = append(unmatched, field)
		}
	}

	var keys []rowKey
	for _, c := range f.table.freeColumns() {
		for _, field := range unmatched {
			id := field.intoKey(c)
			key := rowKey{columns: []column{id}}
			if f.table.isUnique(key.columns) && id.hasTextIDs() && canStoreAsKey(f, field, c) {
				keys = append(keys, key)
			}
		}
	}
	return keys
}
