package draft

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file proposes three settings: "write" (whether to insert rows), "missing" (whether to delete rows) and
// "changed" (where to find dirty keys). An empty choice leaves its setting out of the file.
//
// The proposals rely on two inputs:
//
//   - f.As is the --as flag. With "increments" or "queue", the mapping consumes its entries (f.As.takes).
//   - key.found and key.missing count the sampled IDs that have a row in the table, and those that have none.

// The values of the setting write.
const (
	upsert = "upsert"
	update = "update"
	insert = "insert"
)

// proposeWrite decides whether to insert missing rows. The application may have deleted them, so inserting is
// enabled only if the table is empty, the row key includes a date, or there is nothing to update.
func proposeWrite(ctx context.Context, f facts, key rowKey, columns []column) choice[string] {
	// Without key columns, there is no row to look up, and every entry is appended to the table.
	if key.appends() && f.As.takes() {
		return only(insert, evidence{isFromUser: true}, "inserts one row per entry")
	}
	if f.table == nil { // the table doesn't exist yet
		return choice[string]{}
	}

	unmapped := f.table.freeColumns(key.columns, columns)
	inserting := offerUpsert(ctx, f, key)
	updating := offerUpdate(f, key, unmapped)
	question := "should missing rows be inserted (" + describeMissingRows(key) + ")?"

	if len(columns) == 0 {
		// If only an ID is mapped and the table has more columns, the user may yet pick one for the entry's value.
		valueAwaitsColumn := len(key.columns) == 1 && len(unmapped) > 0
		if valueAwaitsColumn {
			return choice[string]{}
		}
		// Only the row key is mapped, so there is nothing to update.
		inserting.isOnlyAnswer = true
		return choice[string]{options: []option[string]{inserting}, question: question}
	}

	// A mirror needs a unique index on exactly its key columns. Without one, offer only to update.
	if key.found > 0 && upsertsAsMirror(f, key) && !f.table.hasExactIndex(key.columns) {
		question += " To insert them, add a unique index on " + key.quoteNames() + " if its values must be unique anyway, " +
			"and run init again. The build can block writes, so use CONCURRENTLY on PostgreSQL."
		return choice[string]{options: []option[string]{updating}, question: question}
	}

	// A copied collection, such as cart:{user_id}, usually gains elements, even if all the sampled ones have rows.
	copiesCollections := f.As == Copy && f.hasRowPerElement() && !f.keys.IsFixed()
	if copiesCollections && len(key.columns) > 1 && !key.hasOwnID(f.table) {
		updating.doubt = "new entries would be parked without inserts"
		return either(inserting, updating, question)
	}

	// Offer both options, the likelier one first.
	const minFoundPerMissing = equalByChance
	fewMissing := key.found >= minFoundPerMissing*key.missing
	if fewMissing || applicationInsertsRows(f, key, unmapped) {
		return either(updating, inserting, question)
	}
	return either(inserting, updating, question)
}

// offerUpsert returns the option that inserts missing rows.
func offerUpsert(ctx context.Context, f facts, key rowKey) option[string] {
	o := option[string]{value: upsert, when: "inserts missing rows, even deleted ones; " + describeMissingRows(key)}
	// A name such as views:{day}:{url} is evidence for inserting, because each new day needs new rows.
	o.isFromName = !key.hasOwnID(f.table) && slices.ContainsFunc(key.columns, column.advancesWithTime)
	// An empty table has no rows to update, so a user who chooses it is asking for inserts.
	o.isFromUser = key.found == 0 && f.table.isEmpty(ctx)
	return o
}

// advancesWithTime reports whether a key column holds a date or time.
func (c column) advancesWithTime() bool {
	if !c.isFromRedis() {
		return c.isFromClock()
	}
	return c.from.isCalendar() || c.typ.Kind == value.Date || c.typ.Kind == value.Timestamp
}

func describeMissingRows(key rowKey) string {
	if key.missing == 0 {
		return "every sampled ID has a row"
	}
	return fmt.Sprintf("%d of %d sampled IDs have no row", key.missing, key.found+key.missing)
}

// offerUpdate returns the option that never inserts a row.
func offerUpdate(f facts, key rowKey, unmapped []tableColumn) option[string] {
	o := option[string]{value: update, when: "only updates existing rows; values without a row are parked"}

	// The rows are evidence for updating if at least half of the sampled IDs have one. resolve tests
	// agreeing > byChance, so subtracting 1 lets a tie pass, such as 5 found and 5 missing.
	o.agreeing = key.found
	o.byChance = max(0, key.missing-1)

	if key.missing > 0 && !key.hasOwnID(f.table) && canSupplyWholeRow(f, unmapped) {
		o.doubt = "your old job may insert them"
	}
	return o
}

// canSupplyWholeRow reports whether the data in Redis is enough for a new row. It is if the unmapped columns are
// only times, numbers or, with take, the table's own ID.
func canSupplyWholeRow(f facts, unmapped []tableColumn) bool {
	return lists.Every(unmapped, func(c tableColumn) bool {
		isNewID := f.As.takes() && f.table.isOwnID(c.Name)
		return isTime(c) || isPlainNumber(c) || isNewID
	})
}

// applicationInsertsRows guesses whether the application inserts the rows itself.
func applicationInsertsRows(f facts, key rowKey, unmapped []tableColumn) bool {
	isWholeRow := canSupplyWholeRow(f, unmapped)

	// An application that knows a row's own ID has probably inserted the row, unless it queues whole new rows.
	if key.hasOwnID(f.table) {
		queuesNewRows := f.As == Queue && key.found == 0 && isWholeRow
		return !queuesNewRows
	}

	// Existing rows with columns that Redis can't supply must have come from elsewhere.
	return key.found > 0 && !isWholeRow
}

// proposeDeletes decides whether to delete a row when its field, member or element is removed from Redis. That is
// enabled only for a copy where Redis clearly holds all the data.
func proposeDeletes(ctx context.Context, f facts, key rowKey, columns []column, write string) choice[string] {
	copiesElements := f.hasRowPerElement() && f.As == Copy
	sharesRows := f.isOneOfSeveralMappings // the sample was split into several mappings, one per column
	if !copiesElements || sharesRows {
		return choice[string]{}
	}
	onlyUpdatesByID := len(key.columns) == 1 && write != upsert
	if onlyUpdatesByID {
		return choice[string]{}
	}

	keeping := option[string]{value: "keep", when: "rows are kept when entries are removed from Redis"}
	// Deleting requires upsert, and a key column for every placeholder in the patterns.
	canDelete := write == upsert && len(key.ignoredParts(f.parts)) == 0
	if !canDelete {
		// listNotes warns the user that removed entries keep their rows.
		return only(keeping.value, evidence{isOnlyAnswer: true}, keeping.when)
	}
	if f.expires() {
		// Without evidence, the line is printed as a comment.
		return only("delete", evidence{},
			"the Redis keys have a TTL, so this would delete all of a key's rows when it expires")
	}

	deleting := offerDelete(ctx, f, key, columns)
	return either(keeping, deleting, "should a row be deleted when its entry is removed from Redis?")
}

// offerDelete returns the option that deletes rows. It has a doubt if the table holds more than Redis does.
func offerDelete(ctx context.Context, f facts, key rowKey, columns []column) option[string] {
	o := option[string]{
		value:    "delete",
		evidence: evidence{isFromUser: true}, // --as copy asks for rows that follow Redis
		when:     "Redis holds every entry: a row is DELETED when its entry is removed or expires",
	}

	var onlyInSQL []string
	for _, c := range f.table.freeColumns(key.columns, columns) {
		if isRowTimestamp(c) { // such as created_at
			continue
		}
		onlyInSQL = append(onlyInSQL, c.Name)
	}

	if len(onlyInSQL) > 0 {
		o.doubt = "that would lose " + quoteAll(onlyInSQL) + ", which Redis doesn't store"
	} else if f.table.hasMoreRows(ctx, key.columns, key.found) {
		o.doubt = "some rows have no entry in the sample"
	}
	return o
}

// proposeChangedSet looks for a set in which the application records changed IDs, such as dirty_users. It never
// enables one without asking, because the worker would remove IDs from it.
func proposeChangedSet(f facts, sets []sample.Key) choice[string] {
	hasOnePlaceholder := len(f.keys.Parts) == 1
	hasRowPerFieldOrMember := f.names.isSet()
	if f.As.takes() || !hasOnePlaceholder || hasRowPerFieldOrMember {
		return choice[string]{}
	}

	expectedWords := append(f.keyWords(), "dirty")
	var options []option[string]
	for _, set := range sets {
		if mayListSampledKeys(f, set) && hasAny(expectedWords, stems(set.Name)) {
			options = append(options, option[string]{
				value: scalar(set.Name),
				when:  "only your old job reads this set: just the IDs in it are flushed, then REMOVED from it",
			})
		}
	}
	if len(options) == 0 {
		return choice[string]{}
	}

	return choice[string]{
		options: options,
		question: "does the application track changed IDs in a set? " +
			"If not, replace this setting with follow: true.",
	}
}

// mayListSampledKeys reports whether a set's members may refer to the mapping's Redis keys, either by name (user:7)
// or by ID (7).
func mayListSampledKeys(f facts, set sample.Key) bool {
	for _, redisKey := range f.redisKeys {
		// The pattern has one placeholder, so parts[0] is the ID. set.Pairs contains the sampled members.
		parts, _ := f.keys.Match(redisKey.Name)
		if slices.Contains(set.Pairs, redisKey.Name) || slices.Contains(set.Pairs, parts[0]) {
			return true
		}
	}
	// A sample that reached its size limit may have missed the Redis keys that the set lists.
	return len(f.redisKeys) == sample.MaxKeys
}
