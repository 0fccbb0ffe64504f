package draft

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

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
