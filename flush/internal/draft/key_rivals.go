package draft

import (
	"context"
	"slices"
)

// findRivalColumn returns the name of a column outside the key that the sampled IDs may refer to instead, or "".
// For example, the 7 in cart:7 may be carts.user_id instead of carts.id.
func findRivalColumn(ctx context.Context, f facts, key rowKey, candidates []rowKey) string {
	// If names point to the key, as user:7 does to user_id, a rival must match more rows. The table's own ID doesn't
	// get that advantage.
	isWeak := key.hasOwnID(f.table) || !isNamedKey(f, key)
	ignoredCount := len(key.ignoredParts(f.parts))

	for _, other := range candidates {
		// A candidate that ignores more parts of the Redis name is no rival.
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

// mayHoldSameIDs reports whether the sampled IDs may belong in otherColumn, a column of the candidate other. In the
// examples, key is carts.id and otherColumn is carts.user_id.
func mayHoldSameIDs(ctx context.Context, f facts, key, other rowKey, otherColumn column) bool {
	matchesHalfAsMany := other.found > 0 && 2*other.found >= key.found
	if other.isUnchecked || matchesHalfAsMany {
		return true
	}

	// user_id matches few rows, but the rest may not have been inserted yet. It can still compete with the table's own
	// ID if it holds IDs of the same type.
	if !key.hasOwnID(f.table) {
		return false
	}
	id := key.columns[0]
	holdsIDs := isReference(otherColumn.name) || f.table.isInUniqueIndex(otherColumn.name)
	if !holdsIDs || otherColumn.typ != id.typ {
		return false
	}

	switch {
	case key.found <= equalByChance:
		return true // so few matches on id may be a coincidence
	case id.hasTextIDs():
		return false // this many text IDs rarely match by chance
	case isNamedKey(f, key):
		return identifiesOneRow(ctx, f, other) // cart:7 can mean user 7 only if each user has one cart
	default:
		return true
	}
}
