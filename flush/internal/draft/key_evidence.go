package draft

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// This file weighs the evidence for and against a row key. Most tables count from 1, so the 7 in cart:7 matches both id
// and user_id. An ID's "owner" is the entity that it refers to: "user" for user_id.

// weighKey returns the evidence for a key. Numeric IDs can match by chance, so at least half of them must have a row.
func weighKey(ctx context.Context, f facts, k rowKey, all []rowKey) evidence {
	isExplicit := func(c column) bool { return c.isNamedByUser() || (c.isFromField() && isNamedInRedis(f, c)) }
	e := evidence{
		isFromUser: slices.ContainsFunc(k.columns, column.isNamedByUser) && lists.Every(k.columns, isExplicit),
		isFromName: lists.Every(k.columns, f.isNamed),
	}
	if lists.Every(k.columns, column.isFromRedis) {
		e.agreeing = k.found
	}
	if !slices.ContainsFunc(k.columns, column.hasTextIDs) {
		e.byChance = max(0, k.missing-1) // rows are evidence if agreeing > byChance, so this requires found >= missing
	}
	// Ignoring a part adds the deltas of all its values to one row. That is expected for a date, or for a part that the
	// user named.
	leftOut := lists.Filter(k.ignoredParts(f.parts), func(p *piece) bool { return !p.isNamedByUser && !p.isCalendar() && f.As == Increments })
	switch {
	case len(leftOut) > 0 && !lists.Every(k.columns, column.isFromField):
		e.doubt = "no column matches the key segment " + quote(leftOut[0].values[0])
	case !e.isFromUser:
		e.doubt = doubtKey(ctx, f, k, e.isFromName, all)
	}
	return e
}

// doubtKey returns an objection to a key that the user didn't choose, or "".
func doubtKey(ctx context.Context, f facts, k rowKey, isNamedKey bool, all []rowKey) string {
	if rival := findRivalColumn(ctx, f, k, isNamedKey, all); rival != "" {
		return "column " + quote(rival) + " could also match"
	}
	first := k.columns[0]
	// Missing rows count against a key only where the rows should exist already: for the table's own ID in a name, as in
	// post:7, and for a composite key unless consumed entries or new dates explain them.
	mayBeNew := f.As.takes() || slices.ContainsFunc(f.parts, (*piece).isCalendar)
	expectsRows := (k.hasOwnID(f.table) && first.isFromPartOfName()) || (len(k.columns) > 1 && !mayBeNew)
	switch {
	case !f.table.isUnique(k.columns):
		return "no unique index covers the likeliest columns"
	case findTypeColumn(f.table, k) != "":
		return "column " + quote(findTypeColumn(f.table, k)) + " may determine what the ID refers to"
	case f.queuesEvents() && f.table.isAutoIncrement(first.name):
		return "column " + quote(first.name) + " is auto-incremented, so the entries' IDs may match rows by coincidence"
	case expectsRows && k.found < k.missing && !f.table.isEmpty(ctx):
		return "most of the IDs have no row, so they may refer to something else"
	}
	if doubt := doubtKeyNames(f, k); doubt != "" {
		return doubt
	}
	return explainOtherOwner(ctx, f, k)
}

// doubtKeyNames objects to a numeric ID whose name in Redis suggests another entity than its column, or returns "".
func doubtKeyNames(f facts, k rowKey) string {
	for _, c := range k.columns {
		if !c.isNumericPart() || f.isNamed(c) {
			continue
		}
		word := c.from.wordBefore
		// For user:7, the table may have a separate user_id column, or may not mention users at all.
		namesOtherColumn := c.from.origin == partOfKeyName && word != "" && len(f.table.named(word+"_id")) > 0
		if namesOtherColumn || !f.table.hasWord(word) {
			return "the word " + quote(word) + " suggests that the IDs may refer to something else"
		}
	}
	for _, c := range lists.Filter(k.columns, column.isFromField) {
		if !c.hasTextIDs() && !isNamedInRedis(f, c) && namesOtherOwner(f.table, c) {
			return "field " + quote(c.from.name) + " may not hold the same kind of ID as " + quote(c.name)
		}
	}
	return ""
}

// namesOtherOwner reports whether a piece's name has words that its column doesn't explain, as with parent_id for
// posts.id.
func namesOtherOwner(t *table, c column) bool {
	owner := cmp.Or(ownerOf(c.name), lastOf(t.words))
	expected := slices.Concat(fillers, stems(c.name), []string{owner})
	return len(without(stems(c.from.plainName()), expected)) > 0
}

// explainOtherOwner explains why a numeric part may refer to a different entity than its column does, or returns "".
// Matching rows can't rule that out, because two tables that count from 1 share many IDs.
func explainOtherOwner(ctx context.Context, f facts, k rowKey) string {
	tables, _ := f.table.db.listTables(ctx) // on error, only the names are checked
	for _, c := range k.columns {
		if !c.isNumericPart() || c.isNamedByUser() {
			continue
		}
		if c.from.isNamedByUser && namesOtherOwner(f.table, c) {
			return "the placeholder is named " + quote(c.from.name) + ", not " + quote(c.name)
		}
		for _, name := range tables {
			// Find the parent table by the column's name: carts for cart_id.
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

// findIDsInParent returns a foreign key column of the parent table that holds most of c's IDs, or "". If the IDs meant
// for cart_id also appear in carts.user_id, they may be user IDs.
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
