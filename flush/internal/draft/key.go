package draft

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// This file proposes a mapping's key: the columns that identify an entry's row. key_search.go lists the candidates, and
// key_evidence.go weighs them.

// The limits of the search for a key.
const (
	maxAssignments = 2000 // ways to assign parts to columns that are kept for each part
	maxLookups     = 30   // candidate keys that are looked up in the table
)

// proposeKey lists the ways to identify an entry's row.
func proposeKey(ctx context.Context, f facts) choice[rowKey] {
	isEmpty := f.table.isEmpty(ctx)
	likelihood := func(k rowKey) []int { return rankKey(f, k, isEmpty) }
	keys := lists.Head(lists.SortByRank(listKeys(f), likelihood), maxLookups)
	keys = addOwnerTypes(ctx, f, keys)
	keys = lists.Map(keys, func(k rowKey) rowKey { return lookUpKey(ctx, f, k) })
	keys = lists.Filter(keys, func(k rowKey) bool { return isPlausibleKey(f, k) })
	keys = lists.SortByRank(keys, likelihood)

	c := choice[rowKey]{differsInNames: true}
	c.question = fmt.Sprintf("which columns of table %s identify the row for %s?", quote(f.table.name), quote(f.entries[0].describe()))
	for _, k := range keys {
		e := weighKey(ctx, f, k, keys)
		ambiguity := explainAmbiguity(ctx, f, k)
		// An ambiguous key is normally dropped. If the user asked for it, and no earlier option also fits the request, the
		// question says what is wrong with it.
		isUsersOnlyChoice := e.isFromUser && lists.Every(c.options, func(o option[rowKey]) bool { return !o.isFromUser })
		if ambiguity == "" {
			c.options = append(c.options, option[rowKey]{k, e, k.describe(f.parts)})
		} else if isUsersOnlyChoice && findTypeColumn(f.table, k) == "" { // no column such as owner_type can complete it
			return choice[rowKey]{question: "the key columns must identify one row, but " + ambiguity}
		}
	}
	if best := lists.Best(c.options, func(o option[rowKey]) []int { return likelihood(o.value) }); len(best) == 1 {
		first := &c.options[0] // the options are sorted, so this is the best one
		first.hasClue = !mayMissRow(f, first.value) && explainOtherOwner(ctx, f, first.value) == ""
	}
	if isEmpty {
		acceptOnlyUniqueKey(ctx, f, c.options)
	}
	if f.As == Queue {
		c.options = offerNewRows(ctx, f, c.options)
	}
	return c
}

// acceptOnlyUniqueKey settles the key of an empty table, if there is only one sensible way to fill a unique index.
func acceptOnlyUniqueKey(ctx context.Context, f facts, options []option[rowKey]) {
	if f.queuesEvents() { // inserting every entry makes sense too
		return
	}
	var complete []*option[rowKey]
	for i, o := range options {
		k := o.value
		isFromRedis := lists.Every(k.columns, column.isFromRedis)
		mayBeSurrogate := k.hasOwnID(f.table) && len(options) > 1
		if f.table.hasExactIndex(k.columns) && isFromRedis && !mayBeSurrogate && len(k.ignoredParts(f.parts)) == 0 {
			complete = append(complete, &options[i])
		}
	}
	if len(complete) != 1 {
		return
	}
	o := complete[0]
	// A numeric ID is in doubt if the word before it names another entity than its column or table does.
	tables, _ := f.table.db.listTables(ctx) // on error, only "user" is recognized
	entities := append(lists.Map(tables, singular), "user")
	for _, c := range lists.Filter(o.value.columns, column.isNumericPart) {
		word := singular(c.from.wordBefore)
		if slices.Contains(entities, word) && word != ownerOf(c.name) && word != lastOf(f.table.words) {
			return // such as user:7 for tenant_id
		}
	}
	if findTypeColumn(f.table, o.value) == "" && explainOtherOwner(ctx, f, o.value) == "" {
		o.isOnlyAnswer = true
		o.doubt = ""
	}
}

// offerNewRows adds the option of inserting every queue entry. --as queue implies it, unless a key is plausible too.
func offerNewRows(ctx context.Context, f facts, options []option[rowKey]) []option[rowKey] {
	if len(options) == 0 {
		keys := findKeysByValues(ctx, f)
		for _, k := range keys {
			options = append(options, option[rowKey]{k, evidence{hasClue: len(keys) == 1}, k.describe(f.parts)})
		}
	}
	// A member such as 7:42 may identify a row by two IDs, so --as queue alone doesn't settle that it is a new row.
	mayBePairOfIDs := f.names.countParts() > 1 && !f.names.isNamedByUser
	e := evidence{hasClue: true, isFromUser: len(options) == 0 && !mayBePairOfIDs}
	options = append(options, option[rowKey]{evidence: e, when: "insert each entry as a new row"})
	if first := options[0].value; f.isSequence() && first.hasOwnID(f.table) && !isReference(first.columns[0].from.name) {
		slices.Reverse(options) // the ID of an entry is seldom that of a row
	}
	return options
}
