package draft

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

// The values of the setting write.
const (
	upsert = "upsert"
	update = "update"
	insert = "insert"
)

// proposeWrite decides whether to insert missing rows. The application may have deleted them, so inserting is enabled
// only if the table is empty, each row is a combination such as a day and a URL, or there is nothing to update.
func proposeWrite(ctx context.Context, f facts, key rowKey, columns []column) choice[string] {
	switch {
	case key.appends() && f.As.takes():
		return only(insert, evidence{isFromUser: true}, "inserts one row per entry")
	case f.table == nil:
		return choice[string]{} // an empty choice omits the setting
	}
	isOwnID := key.hasOwnID(f.table)
	free := f.table.freeColumns(key.columns, columns)
	isCombination := len(key.columns) > 1 || slices.ContainsFunc(key.columns, func(c column) bool { return !c.isFromRedis() || c.from.isCalendar() })
	// Redis can supply a whole row if the unmapped columns are only times, numbers or, with take, the table's own ID.
	isWholeRow := lists.Every(free, func(c tableColumn) bool {
		return isTime(c) || isPlainNumber(c) || f.table.isOwnID(c.Name) && f.As.takes()
	})
	counts := fmt.Sprintf("%d of %d sampled IDs have no row", key.missing, key.found+key.missing)
	if key.missing == 0 {
		counts = "every sampled ID has a row"
	}
	inserting := option[string]{upsert, evidence{isFromName: !isOwnID && isCombination}, "inserts missing rows; " + counts}
	// Rows are evidence if agreeing > byChance, which here means that at least half of the sampled IDs have a row.
	keeping := option[string]{update, evidence{agreeing: key.found, byChance: max(0, key.missing-1)}, "only updates existing rows; values without a row are parked"}
	if !isOwnID && isWholeRow && key.missing > 0 {
		keeping.doubt = "your old job may insert them"
	}
	inserting.isFromUser = key.found == 0 && f.table.isEmpty(ctx) // the user chose a table with no rows to update
	queuesNewRows := f.As == Queue && key.found == 0 && isWholeRow
	// The application probably inserts the rows itself if it assigns their IDs, or fills columns that Redis can't supply.
	applicationInserts := (isOwnID && !queuesNewRows) || (!isWholeRow && key.found > 0)
	// Missing rows count as rare once there are equalByChance existing rows for each of them.
	manyMissing := key.found < equalByChance*key.missing
	c := either(keeping, inserting, "should missing rows be inserted ("+counts+")?").reversedIf(manyMissing && !applicationInserts)
	switch {
	case len(columns) == 0 && len(key.columns) == 1 && len(free) > 0: // the value has no column yet
		return choice[string]{}
	case len(columns) == 0:
		inserting.isOnlyAnswer = true // there is nothing to update
		c.options = []option[string]{inserting}
	case key.found > 0 && upsertsAsMirror(f, key) && !f.table.hasExactIndex(key.columns):
		// With upsert, the Redis keys would own their rows, which requires a unique index on exactly the key columns.
		c.options = []option[string]{keeping}
		c.question += " To insert them, add a unique index on " + key.quoteNames() + " and run init again."
	}
	return c
}

// proposeDeletes proposes deleting the rows of removed entries, for a copy where Redis clearly holds all the data.
func proposeDeletes(ctx context.Context, f facts, key rowKey, columns []column, write string) choice[string] {
	canDelete := write == upsert
	if !f.hasRowPerElement() || f.As != Copy || f.isOneOfSeveral {
		return choice[string]{}
	}
	if len(key.columns) == 1 && !canDelete {
		return choice[string]{}
	}
	keeping := option[string]{value: "keep", when: "rows are kept when entries are removed from Redis"}
	deleting := option[string]{"delete", evidence{isFromUser: true}, "Redis holds every entry: a row is DELETED when its entry is removed or expires"}
	others := lists.Filter(f.table.freeColumns(key.columns, columns), func(c tableColumn) bool { return !isRowTimestamp(c) })
	switch {
	case !canDelete || len(key.ignoredParts(f.parts)) > 0:
		return only(keeping.value, evidence{isOnlyAnswer: true}, keeping.when) // listNotes adds a warning
	case f.expires():
		return only("delete", evidence{}, "the Redis keys have a TTL, so this would delete all of a key's rows when it expires")
	case len(others) > 0:
		deleting.doubt = "that would lose " + quoteAll(columnNames(others)) + ", which Redis doesn't store"
	case f.table.hasMoreRows(ctx, key.columns, key.found):
		deleting.doubt = "some rows have no entry in the sample"
	}
	return either(keeping, deleting, "should a row be deleted when its entry is removed from Redis?")
}

// proposeChangedSet asks about the application's own dirty set, because the worker would remove IDs from it.
func proposeChangedSet(f facts, sets []sample.Key) (c choice[string]) {
	if f.As.takes() || len(f.keys.Parts) != 1 || f.names.isSet() {
		return c
	}
	for _, set := range sets {
		isMember := func(k sample.Key) bool {
			parts, _ := f.keys.Match(k.Name)
			// set.Pairs contains the members, which may be whole Redis key names (user:7) or just IDs (7).
			return slices.Contains(set.Pairs, k.Name) || slices.Contains(set.Pairs, parts[0])
		}
		// A full sample may have missed the Redis keys that the set lists.
		mayListKeys := slices.ContainsFunc(f.chosen, isMember) || len(f.chosen) == sample.MaxKeys
		if mayListKeys && hasAny(append(f.keyWords(), "dirty"), stems(set.Name)) {
			c.options = append(c.options, option[string]{value: scalar(set.Name), when: "only your old job reads this set: just the IDs in it are flushed, then REMOVED from it"})
			c.question = "does the application track changed IDs in a set? If not, replace this setting with follow: true."
		}
	}
	return c
}
