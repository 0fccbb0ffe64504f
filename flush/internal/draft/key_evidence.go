package draft

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// This file says what speaks for and against the columns that may find the row of an entry. The danger is that most
// tables count from 1, so the 7 of cart:7 finds a row by id as well as by user_id. The owner of user_id is "user".

// weighKey returns the evidence for a key. Numeric ids can find rows by chance, so most sampled ids have to find one.
func weighKey(ctx context.Context, f facts, k rowKey, all []rowKey) evidence {
	isExplicit := func(c column) bool { return c.isNamedByUser() || (c.getsField() && isNamedInRedis(f, c)) }
	e := evidence{
		isFromUser: slices.ContainsFunc(k.columns, column.isNamedByUser) && lists.Every(k.columns, isExplicit),
		isFromName: lists.Every(k.columns, f.isNamed),
	}
	if lists.Every(k.columns, column.isFromRedis) {
		e.agreeing = k.found
	}
	if !slices.ContainsFunc(k.columns, column.hasWords) {
		e.byChance = max(0, k.missing-1)
	}
	leftOut := lists.Filter(k.ignoredParts(f.parts), func(p *piece) bool { return !p.isNamedByUser && !p.isCalendar() && f.As == Increments })
	switch {
	case len(leftOut) > 0 && !lists.Every(k.columns, column.getsField):
		e.doubt = "no column matches the key segment " + quote(leftOut[0].values[0])
	case !e.isFromUser:
		e.doubt = doubtKey(ctx, f, k, e.isFromName, all)
	}
	return e
}

// findRivalColumn returns a column of another key that may be meant instead of k, or "". A rival finds more rows than k.
// If k has no name in Redis, or is the table's own id, it is enough that the rival may have the same ids.
func findRivalColumn(ctx context.Context, f facts, k rowKey, isNamedKey bool, all []rowKey) string {
	first := k.columns[0]
	isOwnID := k.isOwnID(f.table)
	isWeak := isOwnID || !isNamedKey
	for _, other := range all {
		if len(other.ignoredParts(f.parts)) > len(k.ignoredParts(f.parts)) {
			continue
		}
		for _, c := range lists.Filter(other.columns, func(c column) bool { return !slices.Contains(k.columns, c) }) {
			mayHaveIDs := other.isUnchecked || 2*other.found >= max(k.found, 1)
			isColumnOfIDs := c.typ == first.typ && (isReference(c.name) || f.table.isInIndex(c.name))
			if !mayHaveIDs && isOwnID && isColumnOfIDs { // it finds few rows now, but they may be yet to come
				tooFewMatches := k.found <= equalByChance
				mayHaveIDs = tooFewMatches || (!first.hasWords() && (!isNamedKey || explainSeveralRows(ctx, f, other) == ""))
			}
			if other.found > k.found || (mayHaveIDs && isWeak) {
				return c.name
			}
		}
	}
	return ""
}

// doubtKey says what speaks against a key that the user has not chosen, or returns "".
func doubtKey(ctx context.Context, f facts, k rowKey, isNamedKey bool, all []rowKey) string {
	if rival := findRivalColumn(ctx, f, k, isNamedKey, all); rival != "" {
		return "column " + quote(rival) + " could also match"
	}
	first := k.columns[0]
	isOwnID := k.isOwnID(f.table)
	mayBeNew := f.As.takes() || slices.ContainsFunc(f.parts, (*piece).isCalendar)
	expectsRows := (isOwnID && first.from != nil && first.from.isPartOfName()) || (len(k.columns) > 1 && !mayBeNew)
	switch {
	case !f.table.isUnique(k.columns):
		return "no unique index covers the likeliest columns"
	case findKindColumn(f.table, k) != "":
		return "column " + quote(findKindColumn(f.table, k)) + " may determine what the ID refers to"
	case f.As == Queue && f.isSequence() && f.table.isAutoIncrement(first.name):
		return "column " + quote(first.name) + " is auto-incremented, so the entries' IDs may match rows by coincidence"
	case expectsRows && k.found < k.missing && !f.table.isEmpty(ctx):
		return "most of the IDs have no row, so they may refer to something else"
	}
	for _, c := range k.columns {
		if !c.hasNumbersOfPart() || f.isNamed(c) {
			continue
		}
		word := c.from.wordBefore
		namesOtherColumn := c.from.origin == partOfKeyName && word != "" && len(f.table.named(word+"_id")) > 0
		if namesOtherColumn || !f.table.hasWord(word) {
			return "the word " + quote(word) + " suggests that the IDs may refer to something else"
		}
	}
	for _, c := range lists.Filter(k.columns, column.getsField) {
		if !c.hasWords() && !isNamedInRedis(f, c) && namesOtherOwner(f.table, c) {
			return "field " + quote(c.from.name) + " may not hold the same kind of ID as " + quote(c.name)
		}
	}
	return findOtherOwner(ctx, f, k)
}

// namesOtherOwner reports whether the name of a piece says more than whose ids its column has: parent_id for the id of posts.
func namesOtherOwner(t *table, c column) bool {
	owner := cmp.Or(ownerOf(c.name), lastOf(t.words))
	expected := slices.Concat(fillers, stems(c.name), []string{owner})
	return len(without(stems(c.from.plainName()), expected)) > 0
}

// findOtherOwner says why the numbers in a part may be the ids of another owner than that of its column, or returns "".
// No rows can refute that, because two tables that count from 1 can have the same ids for a long time.
func findOtherOwner(ctx context.Context, f facts, k rowKey) string {
	tables, _ := f.table.db.listTables(ctx) // on error, only the names are checked
	for _, c := range k.columns {
		if !c.hasNumbersOfPart() || c.isNamedByUser() {
			continue
		}
		if c.from.isNamedByUser && namesOtherOwner(f.table, c) {
			return "the placeholder is named " + quote(c.from.name) + ", not " + quote(c.name)
		}
		for _, name := range tables {
			if name == f.table.name || lastOf(stems(name)) != ownerOf(c.name) {
				continue
			}
			if other := findIDsInParent(ctx, f, c, name); other != "" {
				return fmt.Sprintf("most of the IDs also appear in table %s, column %s", quote(name), quote(other))
			}
		}
	}
	return ""
}

// findIDsInParent returns a foreign key column of the parent table that holds most of c's IDs, or "".
func findIDsInParent(ctx context.Context, f facts, c column, parentName string) string {
	parent, _ := f.table.db.readTable(ctx, parentName) // an unreadable table is no evidence
	if parent == nil {
		return ""
	}
	for _, id := range parent.freeColumns() {
		if !isReference(id.Name) || ownerOf(id.Name) == ownerOf(c.name) {
			continue
		}
		other := lookUpKey(ctx, facts{f.Request, f.reading, parent}, rowKey{columns: []column{c.from.intoKey(id)}})
		if other.found > other.missing {
			return id.Name
		}
	}
	return ""
}

// explainSeveralRows says why a key does not identify one row, or returns "".
func explainSeveralRows(ctx context.Context, f facts, k rowKey) string {
	if f.table.isUnique(k.columns) {
		return ""
	}
	names := k.quoteNames()
	for _, index := range f.table.indexes {
		if lists.Every(k.columns, func(c column) bool { return slices.Contains(index, c.name) }) {
			return fmt.Sprintf("%s may match several rows, because the unique index is on %s", names, quoteAll(index))
		}
	}
	if kind := findKindColumn(f.table, k); kind != "" {
		return fmt.Sprintf("%s may match one row per %s", names, quote(kind))
	}
	if f.table.hasDuplicates(ctx, f.entries, k.columns) {
		return "several rows have the same " + names
	}
	return ""
}
