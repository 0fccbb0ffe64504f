package draft

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// weighKey returns the evidence for a key. Numbers find rows by chance, so most of them have to.
func weighKey(ctx context.Context, f facts, k rowKey, all []rowKey) evidence {
	isSaidOrField := func(c column) bool { return isSaid(c) || isNamed(f, c) && c.from.origin == ofFields }
	e := evidence{
		isSaid:  slices.ContainsFunc(k.columns, isSaid) && lists.Every(k.columns, isSaidOrField),
		isNamed: lists.Every(k.columns, func(c column) bool { return isSaid(c) || isNamed(f, c) }),
	}
	if lists.Every(k.columns, func(c column) bool { return c.from != nil }) {
		e.agreeing = k.found
	}
	if !slices.ContainsFunc(k.columns, column.hasWords) {
		e.byChance = max(0, k.missing-1)
	}
	leftOut := lists.Filter(k.leavesOut(f.parts), func(p *piece) bool { return !p.isNamed && !p.isCalendar() && f.As == Increments })
	switch {
	case len(leftOut) > 0 && !lists.Every(k.columns, func(c column) bool { return c.from != nil && c.from.origin == ofFields }):
		e.doubt = "no column gets the part " + show(leftOut[0].values[0])
	case !e.isSaid:
		e.doubt = doubtKey(ctx, f, k, e.isNamed, all)
	}
	return e
}

// doubtKey says what speaks against a key that the user has not chosen, or returns "". Small ids are in many columns, so
// a key without a name needs to be the only one that may be meant.
func doubtKey(ctx context.Context, f facts, k rowKey, isNamedKey bool, all []rowKey) string {
	first, isOwnID := k.columns[0], k.isOwnID(f.table)
	for _, other := range lists.Filter(all, func(other rowKey) bool { return len(other.leavesOut(f.parts)) <= len(k.leavesOut(f.parts)) }) {
		for _, c := range lists.Filter(other.columns, func(c column) bool { return !slices.Contains(k.columns, c) }) {
			isID := other.isUnchecked || 2*other.found >= max(k.found, 1)
			if !isID && isOwnID && c.typ == first.typ && (ownerOf(c.name) != "" || f.table.isInIndex(c.name)) { // its rows may be yet to come
				isID = k.found <= equalByChance || !first.hasWords() && (!isNamedKey || explainSeveralRows(ctx, f, other) == "")
			}
			if other.found > k.found || isID && (isOwnID || !isNamedKey) {
				return "another key with " + show(c.name) + " may be meant"
			}
		}
	}
	mayBeNew := f.As.takes() || slices.ContainsFunc(f.parts, (*piece).isCalendar)
	switch {
	case !f.table.isUnique(k.columns):
		return "no unique index has just these columns"
	case findKindColumn(f.table, k) != "":
		return "the column " + show(findKindColumn(f.table, k)) + " may say whose id it is"
	case f.As == Queue && f.isSequence() && f.table.isNumbered(first.name):
		return "the database numbers " + show(first.name) + ", and the ids of the entries may find its rows by chance"
	case k.found < k.missing && (isOwnID && first.from.origin < ofValue || len(k.columns) > 1 && !mayBeNew) && !f.table.isEmpty(ctx):
		return "the table lacks most of the rows, so the ids may be those of something else"
	}
	for _, c := range lists.Filter(k.columns, func(c column) bool { return c.hasNumbersOfPart() && !isSaid(c) && !isNamed(f, c) }) {
		if !f.table.hasWord(c.from.hint) || c.from.origin == ofKey && c.from.hint != "" && len(f.table.named(c.from.hint+"_id")) > 0 {
			return "the word " + show(c.from.hint) + " may say that the ids are those of something else"
		}
	}
	for _, c := range lists.Filter(k.columns, func(c column) bool { return c.from != nil && c.from.origin == ofFields && !c.hasWords() }) {
		if !isNamed(f, c) && namesOtherOwner(f.table, c) {
			return "the field " + show(c.from.name) + " may have other ids than " + show(c.name)
		}
	}
	return findOtherOwner(ctx, f, k)
}

// namesOtherOwner reports whether the name of a piece says more than whose ids its column has: parent_id for the id of posts.
func namesOtherOwner(t *table, c column) bool {
	return len(without(stems(c.from.plainName()), slices.Concat(fillers, stems(c.name), []string{cmp.Or(ownerOf(c.name), lastOf(t.words))}))) > 0
}

// findOtherOwner says why the numbers in a part may be the ids of another owner than that of its column, or returns "".
// No rows can refute that, because two tables that count from 1 can have the same ids for a long time.
func findOtherOwner(ctx context.Context, f facts, k rowKey) string {
	tables, _ := f.table.db.listTables(ctx) // without them, only the names count
	for _, c := range lists.Filter(k.columns, func(c column) bool { return c.hasNumbersOfPart() && !isSaid(c) }) {
		if c.from.isNamed && namesOtherOwner(f.table, c) {
			return "you have named the part " + show(c.from.name) + ", and not " + show(c.name)
		}
		for _, name := range lists.Filter(tables, func(name string) bool { return name != f.table.name && lastOf(stems(name)) == ownerOf(c.name) }) {
			parent, _ := f.table.db.readTable(ctx, name)
			if parent == nil {
				continue
			}
			for _, id := range lists.Filter(parent.freeColumns(), func(id tableColumn) bool { return ownerOf(id.Name) != "" && ownerOf(id.Name) != ownerOf(c.name) }) {
				other := lookUpKey(ctx, facts{f.Request, f.reading, parent}, rowKey{columns: []column{c.from.into(id, true)}})
				if other.found > other.missing {
					return fmt.Sprintf("the table %s has most of the ids as its %s too", show(name), show(id.Name))
				}
			}
		}
	}
	return ""
}

// explainSeveralRows says why a key does not identify one row, or returns "".
func explainSeveralRows(ctx context.Context, f facts, k rowKey) string {
	if f.table.isUnique(k.columns) {
		return ""
	}
	names := showAll(lists.Map(k.columns, func(c column) string { return c.name }))
	for _, index := range f.table.indexes {
		if lists.Every(k.columns, func(c column) bool { return slices.Contains(index, c.name) }) {
			return fmt.Sprintf("%s can have several rows, because the unique index has %s", names, showAll(index))
		}
	}
	if kind := findKindColumn(f.table, k); kind != "" {
		return fmt.Sprintf("%s can have a row for each %s", names, show(kind))
	}
	if f.table.hasDuplicates(ctx, f.entries, k.columns) {
		return "several rows have the same " + names
	}
	return ""
}
