package draft

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// This file collects the evidence for and against a row key. Most tables count from 1, so the 7 in cart:7
// matches rows by both id and user_id. Most of the objections are therefore about the ID's owner: is 7 a cart
// or a user?
//
// Each candidate key has already been looked up in the table: key.found counts the sampled IDs that have a row,
// and key.missing those that have none. For a column c, c.from is the piece of the entry that fills it.

// collectKeyEvidence returns the evidence for and against one of the candidate keys.
func collectKeyEvidence(ctx context.Context, f facts, key rowKey, candidates []rowKey) evidence {
	support := evidence{
		isFromUser: isChosenByUser(f, key),
		isFromName: isNamedKey(f, key),
	}

	// Matching rows count only if Redis supplies the whole key, and no column gets a value such as today's date.
	if lists.Every(key.columns, column.isFromRedis) {
		support.agreeing = key.found
	}

	// Numeric IDs can match by chance, so at least half of them must have a row. If 5 have none, up to 4 matches
	// prove nothing.
	if !slices.ContainsFunc(key.columns, column.hasTextIDs) {
		support.byChance = max(0, key.missing-1)
	}

	if part, ok := findUnexplainedPart(f, key); ok {
		support.doubt = "no column matches the key segment " + quote(part.values[0])
	} else if !support.isFromUser {
		support.doubt = doubtKey(ctx, f, key, candidates)
	}
	return support
}

// isChosenByUser reports whether the user named placeholders after the key's columns, as in cart:{user_id}.
// Any remaining column must be filled from a field with a matching name.
func isChosenByUser(f facts, key rowKey) bool {
	for _, c := range key.columns {
		hasMatchingField := c.isFromField() && isNamedInRedis(f, c)
		if !c.isNamedByUser() && !hasMatchingField {
			return false
		}
	}
	return slices.ContainsFunc(key.columns, column.isNamedByUser)
}

// isNamedKey reports whether the user or a name in Redis points to each of the key's columns.
func isNamedKey(f facts, key rowKey) bool { return lists.Every(key.columns, f.isNamed) }

// findUnexplainedPart returns a part whose omission from the key would add different counters to one row, such as
// the device in views:7:mobile and views:7:web. Omitting a date, or a part that the user named, is expected.
func findUnexplainedPart(f facts, key rowKey) (*piece, bool) {
	if f.As != Increments || lists.Every(key.columns, column.isFromField) {
		return nil, false
	}
	for _, part := range key.ignoredParts(f.parts) {
		if !part.isNamedByUser && !part.isCalendar() {
			return part, true
		}
	}
	return nil, false
}

// doubtKey returns the first objection to a key that the user didn't choose, or "" if there is none.
func doubtKey(ctx context.Context, f facts, key rowKey, candidates []rowKey) string {
	// Check whether the IDs may refer to a column of another candidate, such as carts.user_id instead of carts.id.
	if rival := findRivalColumn(ctx, f, key, candidates); rival != "" {
		return "column " + quote(rival) + " could also match"
	}

	// Check the table's definition and its rows.
	if !f.table.isUnique(key.columns) {
		return "no unique index covers the likeliest columns"
	}
	if typeColumn := findTypeColumn(f.table, key); typeColumn != "" {
		// For example, owner_type says whether the owner_id 7 is a post or a comment.
		return "column " + quote(typeColumn) + " may determine what the ID refers to"
	}
	first := key.columns[0].name
	if f.queuesEvents() && f.table.isAutoIncrement(first) {
		return "column " + quote(first) + " is auto-incremented, so the entries' IDs may match rows by coincidence"
	}
	if expectsExistingRows(f, key) && key.found < key.missing && !f.table.isEmpty(ctx) {
		return "most of the IDs have no row, so they may refer to something else"
	}

	// Check whether the IDs may belong to another entity.
	for _, c := range key.columns {
		if wordSuggestsOtherOwner(f, c) {
			return "the word " + quote(c.from.wordBefore) + " suggests that the IDs may refer to something else"
		}
	}
	for _, c := range key.columns {
		if fieldSuggestsOtherOwner(f, c) {
			return "field " + quote(c.from.name) + " may not hold the same kind of ID as " + quote(c.name)
		}
	}
	return explainOtherOwner(ctx, f, key)
}

// expectsExistingRows reports whether the key's rows should exist already, so that missing ones count against it.
func expectsExistingRows(f facts, key rowKey) bool {
	// A name with the table's own ID, such as post:7, refers to an existing row.
	if key.hasOwnID(f.table) && key.columns[0].isFromPartOfName() {
		return true
	}

	// So does a composite key, unless consumed entries or new dates explain the missing rows.
	mayBeNew := f.As.takes() || slices.ContainsFunc(f.parts, (*piece).isCalendar)
	return len(key.columns) > 1 && !mayBeNew
}

// wordSuggestsOtherOwner reports whether the word before a numeric ID argues against its column. The 7 in user:7 is
// unlikely to be carts.id if carts has a separate user_id column, or doesn't mention users at all.
func wordSuggestsOtherOwner(f facts, c column) bool {
	if !c.isNumericPart() || f.isNamed(c) {
		return false
	}
	word := c.from.wordBefore
	namesOtherColumn := c.isFromKeyName() && word != "" && len(f.table.named(word+"_id")) > 0
	return namesOtherColumn || !f.table.hasWord(word)
}

// fieldSuggestsOtherOwner reports whether a column's numeric IDs come from a field named after another entity.
func fieldSuggestsOtherOwner(f facts, c column) bool {
	if !c.isFromField() || c.hasTextIDs() || isNamedInRedis(f, c) {
		return false
	}
	return namesOtherOwner(f.table, c)
}

// namesOtherOwner reports whether the field or placeholder that fills c is named after another entity. For the
// column posts.id, that is true of parent_id, but not of post_id or id.
func namesOtherOwner(t *table, c column) bool {
	owner := cmp.Or(ownerOf(c.name), lastOf(t.words)) // "post" for both likes.post_id and posts.id
	expected := slices.Concat(fillers, stems(c.name), []string{owner})
	unexpected := without(stems(c.from.plainName()), expected)
	return len(unexpected) > 0
}

// explainOtherOwner explains why a numeric part may refer to a different entity than its column does, or
// returns "". Matching rows can't rule that out, because two tables that count from 1 share many IDs.
func explainOtherOwner(ctx context.Context, f facts, key rowKey) string {
	// If the tables can't be listed, only the names of the placeholders are checked.
	tables, _ := f.table.db.listTables(ctx)

	for _, c := range key.columns {
		if !c.isNumericPart() || c.isNamedByUser() {
			continue
		}
		if c.from.isNamedByUser && namesOtherOwner(f.table, c) {
			return "the placeholder is named " + quote(c.from.name) + ", not " + quote(c.name)
		}
		for _, parent := range parentTablesOf(f.table, c, tables) {
			if other, ok := findIDsInParent(ctx, f, c, parent); ok {
				return fmt.Sprintf("most of the IDs also appear in table %s, column %s", quote(parent), quote(other))
			}
		}
	}
	return ""
}

// parentTablesOf returns the other tables that a column of child is named after, such as carts for cart_id.
func parentTablesOf(child *table, c column, tables []string) []string {
	var parents []string
	for _, name := range tables {
		entity := lastOf(stems(name))
		if name != child.name && entity == ownerOf(c.name) {
			parents = append(parents, name)
		}
	}
	return parents
}

// findIDsInParent returns a foreign key column of the parent table that holds most of c's IDs. If the IDs meant
// for cart_id also appear in carts.user_id, they may be user IDs.
func findIDsInParent(ctx context.Context, f facts, c column, parentName string) (name string, ok bool) {
	// A table that can't be read provides no evidence.
	parent, _ := f.table.db.readTable(ctx, parentName)
	if parent == nil {
		return "", false
	}
	parentFacts := facts{Request: f.Request, reading: f.reading, table: parent}

	for _, other := range parent.freeColumns() {
		if !isReference(other.Name) || ownerOf(other.Name) == ownerOf(c.name) {
			continue
		}
		key := rowKey{columns: []column{c.from.intoKey(other)}}
		key = lookUpKey(ctx, parentFacts, key)
		if key.found > key.missing {
			return other.Name, true
		}
	}
	return "", false
}
