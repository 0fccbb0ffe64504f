package draft

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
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

const (
	ownGroup = "lockkeeper" // the consumer group that tracks the worker's position in a stream
	noGroup  = "none"       // the value of --group that takes over no consumer group
)

// writerGroupName matches the names of consumer groups that probably write to a database, such as "db-writer".
var writerGroupName = regexp.MustCompile(`(?i)db|database|sql|flush|writ|persist|stor|sav`)

// listGroups returns the application's consumer groups that a file can name.
func listGroups(keys []sample.Key) (groups []string) {
	for _, k := range keys {
		groups = append(groups, k.Groups...)
	}
	return lists.Filter(lists.Distinct(groups), func(group string) bool { return group != ownGroup && group != "" && utf8.ValidString(group) })
}

// proposeGroup lists the consumer groups that the flush job could take over. Choosing the wrong group loses entries,
// and omitting the right one duplicates rows.
func proposeGroup(ctx context.Context, f facts) (c choice[string]) {
	groups := listGroups(f.chosen)
	if !f.As.takes() || len(groups) == 0 || f.Group == noGroup {
		return c
	}
	c.question = fmt.Sprintf("which consumer group of %s does your old job use to write the rows?", quote(f.chosen[0].Name))
	c.options = []option[string]{{value: noGroup, when: "none of them: write all entries, and keep them until every group has read them"}}
	for _, group := range groups {
		when := quote(group) + " is your old job, which you will stop permanently: take over, skipping the entries that it acknowledged"
		c.options = append(c.options, option[string]{group, evidence{isFromUser: group == f.Group}, when})
	}
	hasRows := f.table != nil && !f.table.isEmpty(ctx)
	isWriter := func(o option[string]) []int { return rank(hasRows && writerGroupName.MatchString(o.value)) }
	c.options = lists.SortByRank(c.options, isWriter)
	// A wrong group is harmful, so the first option is offered for copying only with a clue: either no group has written
	// any rows, or exactly one is named like a writer.
	c.differsInNames = true
	c.options[0].hasClue = !hasRows || leads(c.options[0], c.options, isWriter)
	return c
}

// askForGroup offers a command for each option.
func askForGroup(f facts, group line[string]) *refusal {
	if !group.verdict.isQuestion() {
		return nil
	}
	return refuse("%s", group.question).suggestAnswers(f.Options, group, func(o *Options, name string) { o.Group = name })
}

// keepsKeys reports whether the keys are counters in the cache of a framework, which may fail on a missing key.
func (s selection) keepsKeys(as Meaning) bool {
	return as == Increments && s.source == rows.String && route.IsBehindFramework(s.keys.Pattern)
}
