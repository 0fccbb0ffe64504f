package draft

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// findRivalColumn returns a column of a competing key, or "". A key competes if it matches more rows than k. If k isn't
// named in Redis, or is the table's own ID, any key that may hold the same IDs competes.
func findRivalColumn(ctx context.Context, f facts, k rowKey, isNamedKey bool, all []rowKey) string {
	isWeak := k.hasOwnID(f.table) || !isNamedKey
	for _, other := range all {
		if len(other.ignoredParts(f.parts)) > len(k.ignoredParts(f.parts)) {
			continue // a key that explains less of the name is no rival
		}
		for _, c := range lists.Filter(other.columns, func(c column) bool { return !slices.Contains(k.columns, c) }) {
			mayHaveIDs := mayHoldSameIDs(ctx, f, k, isNamedKey, other, c)
			if other.found > k.found || (mayHaveIDs && isWeak) {
				return c.name
			}
		}
	}
	return ""
}

// mayHoldSameIDs reports whether the sampled IDs may belong in column c of another key instead of in k.
func mayHoldSameIDs(ctx context.Context, f facts, k rowKey, isNamedKey bool, other rowKey, c column) bool {
	matchesHalfAsMany := 2*other.found >= max(k.found, 1)
	if other.isUnchecked || matchesHalfAsMany {
		return true
	}
	// The other key matches few rows now, but more may be inserted. That only counts against the table's own ID.
	first := k.columns[0]
	isColumnOfIDs := c.typ == first.typ && (isReference(c.name) || f.table.isInUniqueIndex(c.name))
	switch {
	case !k.hasOwnID(f.table) || !isColumnOfIDs:
		return false
	case k.found <= equalByChance:
		return true // k matches so few rows that they may be a coincidence
	case first.hasTextIDs():
		return false // text IDs rarely match by chance
	}
	// If a name in Redis supports k, the other key competes only if it also identifies one row.
	return !isNamedKey || explainAmbiguity(ctx, f, other) == ""
}
