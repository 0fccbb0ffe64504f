package draft

import (
	"context"
	"slices"
)

// findRivalColumn returns the name of a column outside the key that the sampled IDs may refer to instead, or "".
// For example, the 7 in cart:7 may be carts.user_id instead of carts.id.
//
// Another candidate is a rival if it matches more rows. A weak key also has a rival in any candidate that may
// hold the same IDs. A key is weak if it has the table's own ID, or if the names don't point to it.
func findRivalColumn(ctx context.Context, f facts, key rowKey, candidates []rowKey) string {
	isWeak := key.hasOwnID(f.table) || !isNamedKey(f, key)
	ignoredCount := len(key.ignoredParts(f.parts))

	for _, other := range candidates {
		// A candidate that explains less of the name in Redis is no rival.
		if len(other.ignoredParts(f.parts)) > ignoredCount {
			continue
		}
		for _, c := range other.columns {
			if slices.Contains(key.columns, c) {
				continue
			}
			mayHoldIDs := mayHoldSameIDs(ctx, f, key, other, c)
			if other.found > key.found || (isWeak && mayHoldIDs) {
				return c.name
			}
		}
	}
	return ""
}

// mayHoldSameIDs reports whether the sampled IDs may belong in a column of the other key instead of in key.
func mayHoldSameIDs(ctx context.Context, f facts, key, other rowKey, otherColumn column) bool {
	matchesHalfAsMany := other.found > 0 && 2*other.found >= key.found
	if other.isUnchecked || matchesHalfAsMany {
		return true
	}

	// The other key matches few rows now, but more may be inserted. That only counts against the table's own
	// ID, and only if the other column holds IDs of the same type.
	if !key.hasOwnID(f.table) {
		return false
	}
	id := key.columns[0]
	holdsIDs := isReference(otherColumn.name) || f.table.isInUniqueIndex(otherColumn.name)
	if !holdsIDs || otherColumn.typ != id.typ {
		return false
	}

	// A few matching rows may be a coincidence. More than a few rarely are if the IDs are text.
	if key.found <= equalByChance {
		return true
	}
	if id.hasTextIDs() {
		return false
	}

	// If the names point to the key, the other key competes only if it also identifies one row.
	return !isNamedKey(f, key) || identifiesOneRow(ctx, f, other)
}
