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

// This file proposes the settings for consuming entries: take, oldest, keep_keys and group.

// proposeTake asks before consuming values that the application may still need, or whose column is commented out.
// Neither answer is harmless, so these questions have no option to copy.
func proposeTake(ctx context.Context, f facts, key rowKey, columns []line[column]) choice[string] {
	if !f.As.takes() {
		return choice[string]{}
	}
	if sign := explainLikelyReaders(ctx, f, key, assumedColumns(columns)); sign != "" {
		return choice[string]{question: "does the application read these entries back? It may, because " + sign +
			". If it does, use --as copy. If it never does, set take: true, which REMOVES entries from Redis as they are flushed."}
	}
	for _, l := range columns {
		p := l.options[0].value.from // the piece that the most likely option reads, if any
		isCommentedOut := l.verdict == suggested
		if !isCommentedOut || p == nil {
			continue
		}
		if f.discards(p) && !usesPiece(assumedColumns(columns), p) {
			return choice[string]{question: "is it safe to discard unmapped data (" + p.describe() + ")? Map the columns that you need, then set take: true."}
		}
	}
	return only("true", evidence{isFromUser: true}, "removes flushed values from Redis")
}

// explainLikelyReaders says why the entries of a queue look like something that the application reads back, or returns "".
func explainLikelyReaders(ctx context.Context, f facts, key rowKey, columns []column) string {
	// A named record is a whole string or hash, or a JSON object in a hash field.
	areNamedRecords := !f.isSequence() && !f.hasMembers() && (!f.names.isSet() || f.isJSON)
	switch {
	case f.As != Queue || f.source == rows.Stream:
		return ""
	case areNamedRecords:
		return "each entry can be read and updated by name"
	case f.expires():
		return "the Redis keys have a TTL, like a cache"
	}
	texts := lists.Filter(columns, func(c column) bool { return c.isFromRedis() && !c.from.isPartOfName() && c.typ.Kind == value.Text })
	if f.table == nil || len(texts) == 0 {
		return ""
	}
	ids := lists.Filter(columns, func(c column) bool { return c.isFromRedis() && c.typ.Kind.IsNumber() && isReference(c.name) })
	// Look for rows that equal the entries, by treating their IDs and strings as one row key.
	same := lookUpKey(ctx, f, rowKey{columns: slices.Concat(key.columns, ids, texts)})
	mostRowsExist := same.found > 1 && same.found > same.missing
	// Duplicates are looked up only once, so a few matches could otherwise speak for a long queue.
	coversMostEntries := isMajority(same.found, min(len(f.entries), maxCompared))
	if mostRowsExist && coversMostEntries {
		return "most entries are already in the table"
	}
	return ""
}

// proposeOldest infers a list's direction from the times in its entries. If that fails, it asks the user, but only if
// the order matters because later entries overwrite earlier ones.
func proposeOldest(f facts, key rowKey, columns []column) (c choice[string]) {
	if f.source != rows.List || !f.As.takes() {
		return c
	}
	const clearMajority = 4 // one direction must be over this many times as common, so that unordered times don't count
	rising, falling := countTimeSteps(f)
	c.options = []option[string]{
		{"left", evidence{agreeing: rising, byChance: clearMajority * falling}, "for RPUSH; with LPUSH, use oldest: right"},
		{"right", evidence{agreeing: falling, byChance: clearMajority * rising}, "for LPUSH"},
	}
	overwrites := func(c column) bool { return c.isFromRedis() && (c.merge == "" || c.merge == mergeReplace) }
	if len(key.columns) > 0 && slices.ContainsFunc(columns, overwrites) {
		c.question = "does the application use RPUSH or LPUSH? The last entry written to a row wins."
	}
	return c
}

// countTimeSteps counts how often a time increases or decreases from one element of a list to the next.
func countTimeSteps(f facts) (rising, falling int) {
	for _, p := range slices.Concat(f.fields, f.parts) {
		if p.origin == partOfKeyName || !p.areTimes() {
			continue
		}
		for i := 1; i < len(p.values); i++ {
			// p.entries[i] is the index of the entry that p.values[i] came from.
			inSameList := f.entries[p.entries[i]].key == f.entries[p.entries[i-1]].key
			if inSameList {
				order := text.CompareNatural(p.values[i-1], p.values[i])
				rising += oneIf(order < 0)
				falling += oneIf(order > 0)
			}
		}
	}
	return rising, falling
}

func proposeKeepKeys(f facts) choice[string] {
	if !f.keepsKeys(f.As) {
		return choice[string]{}
	}
	return only("true", evidence{isFromName: true}, "resets counters to 0 instead of deleting them, since the framework may need the key")
}

// keepsKeys reports whether the keys are counters in the cache of a framework, which may fail on a missing key.
func (s selection) keepsKeys(as Meaning) bool {
	return as == Increments && s.source == rows.String && route.IsBehindFramework(s.keys.Pattern)
}
