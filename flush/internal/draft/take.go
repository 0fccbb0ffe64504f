package draft

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// This file proposes the settings for consuming entries: take, oldest and keep_keys. An empty choice leaves its
// setting out of the file.
//
// f.As is the --as flag, with which the user says what the Redis data means, such as a queue or increments.

// proposeTake proposes take: true if --as calls for consuming entries. That removes data from Redis, so it asks first
// if the application may still read the data, or if some of it wouldn't be saved. These questions list no options,
// because users tend to copy the first one and neither answer is harmless.
func proposeTake(ctx context.Context, f facts, key rowKey, columns []line[column]) choice[string] {
	if !f.As.takes() {
		return choice[string]{}
	}

	if sign, ok := findSignOfReaders(ctx, f, key, assumedColumns(columns)); ok {
		question := "does the application read these entries back? It may, because " + sign + ". " +
			"If it does, use --as copy. " +
			"If it never does, set take: true, which REMOVES entries from Redis as they are flushed."
		return choice[string]{question: question}
	}
	if discarded, ok := findDiscardedPiece(f, columns); ok {
		question := "is it safe to discard unmapped data (" + discarded.describe() + ")? " +
			"Map the columns that you need, then set take: true."
		return choice[string]{question: question}
	}
	return only("true", evidence{isFromUser: true}, "removes flushed values from Redis")
}

// findSignOfReaders looks for a sign that what the user called a queue is data that the application reads back.
func findSignOfReaders(ctx context.Context, f facts, key rowKey, columns []column) (sign string, ok bool) {
	if f.As != Queue || f.source == rows.Stream {
		return "", false
	}

	switch {
	case f.hasNamedRecords():
		return "each entry can be read and updated by name", true
	case f.expires():
		return "the Redis keys have a TTL, like a cache", true
	case f.table != nil && areMostEntriesStored(ctx, f, key, columns):
		return "most entries are already in the table", true
	}
	return "", false
}

// hasNamedRecords reports whether each entry is a whole string, a whole hash, or a JSON object in a hash field.
func (f facts) hasNamedRecords() bool {
	if f.isSequence() || f.hasMembers() {
		return false
	}
	isWholeRedisKey := !f.hasNamedEntries() // otherwise, each hash field is an entry
	return isWholeRedisKey || f.isJSON
}

// areMostEntriesStored reports whether most entries have a row with the same IDs and strings. Numeric IDs match by
// chance, so it requires at least one string.
func areMostEntriesStored(ctx context.Context, f facts, key rowKey, columns []column) bool {
	var ids, texts []column
	for _, c := range lists.Filter(columns, column.isFromRedis) {
		switch {
		case c.typ.Kind.IsNumber() && isReference(c.name):
			ids = append(ids, c)
		case c.typ.Kind == value.Text && !c.from.isPartOfName():
			texts = append(texts, c)
		}
	}
	if len(texts) == 0 {
		return false
	}

	// Treating all these columns as one row key finds the rows that equal an entry.
	equalRows := lookUpKey(ctx, f, rowKey{columns: slices.Concat(key.columns, ids, texts)})
	mostRowsExist := equalRows.found > 1 && equalRows.found > equalRows.missing

	// Those counts are of distinct entries. 100 entries that repeat 3 stored values give 3 found and 0 missing,
	// which shouldn't pass.
	entryCount := min(len(f.entries), maxCompared)
	return mostRowsExist && isMajority(equalRows.found, entryCount)
}

// findDiscardedPiece returns a piece that take would remove unsaved, because its column is commented out.
func findDiscardedPiece(f facts, columns []line[column]) (*piece, bool) {
	mapped := assumedColumns(columns) // those whose lines are enabled or await an answer
	for _, l := range columns {
		likeliest := l.options[0].value
		isCommentedOut := l.verdict == suggested
		if !isCommentedOut || !likeliest.isFromRedis() {
			continue
		}
		if f.discards(likeliest.from) && !usesPiece(mapped, likeliest.from) {
			return likeliest.from, true
		}
	}
	return nil, false
}

// proposeOldest infers which end of a list is the oldest from the times in its entries. If that fails, it asks the
// user, but only if the order matters because later entries overwrite earlier ones.
func proposeOldest(f facts, key rowKey, columns []column) choice[string] {
	if f.source != rows.List || !f.As.takes() {
		return choice[string]{}
	}

	// If the times rise from left to right, the left end is the oldest. Unordered times both rise and fall, so a
	// direction wins only by a clear majority: 9 steps against 2 are enough, but 8 against 2 aren't.
	const clearMajority = 4
	rising, falling := countTimeSteps(f)
	left := option[string]{
		value:    "left",
		evidence: evidence{agreeing: rising, byChance: clearMajority * falling},
		when:     "for RPUSH; with LPUSH, use oldest: right",
	}
	right := option[string]{
		value:    "right",
		evidence: evidence{agreeing: falling, byChance: clearMajority * rising},
		when:     "for LPUSH",
	}

	oldest := choice[string]{options: []option[string]{left, right}}
	orderMatters := len(key.columns) > 0 && slices.ContainsFunc(columns, column.keepsLastEntry)
	if orderMatters {
		oldest.question = "does the application use RPUSH or LPUSH? The last entry written to a row wins."
	}
	return oldest
}

// keepsLastEntry reports whether each entry replaces the column's value, which is the default without a merge rule.
func (c column) keepsLastEntry() bool {
	return c.isFromRedis() && (c.merge == "" || c.merge == mergeReplace)
}

// countTimeSteps counts how often a time increases or decreases from one element of a list to the next.
func countTimeSteps(f facts) (rising, falling int) {
	for _, p := range slices.Concat(f.fields, f.parts) {
		if p.origin == partOfKeyName || !p.areTimes() {
			continue
		}

		for i := 1; i < len(p.values); i++ {
			// The values of all sampled lists follow each other, so skip the step from one list to the next.
			previousEntry := f.entries[p.entries[i-1]]
			currentEntry := f.entries[p.entries[i]]
			if previousEntry.key != currentEntry.key {
				continue
			}

			order := text.CompareNatural(p.values[i-1], p.values[i])
			if order < 0 {
				rising++
			} else if order > 0 {
				falling++
			}
		}
	}
	return rising, falling
}

func proposeKeepKeys(f facts) choice[string] {
	if !f.keepsKeys(f.As) {
		return choice[string]{}
	}
	return only("true", evidence{isFromName: true},
		"resets counters to 0 instead of deleting them, since the framework may need the key")
}

// keepsKeys reports whether the keys are counters in the cache of a framework, which may fail on a missing key.
func (s selection) keepsKeys(as Meaning) bool {
	return as == Increments && s.source == rows.String && route.HasFrameworkPrefix(s.keys.Pattern)
}
