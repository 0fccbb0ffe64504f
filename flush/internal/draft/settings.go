package draft

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

// The values of the setting write.
const (
	upsert = "upsert"
	update = "update"
	insert = "insert"
)

// proposeWrite decides whether the flush makes rows. A missing row may be one that the application has deleted, so the
// flush makes it only if the table is empty, or if each row is for a combination, such as a day and a page.
func proposeWrite(ctx context.Context, f facts, key rowKey, columns []column) choice[string] {
	switch {
	case key.appends() && f.As.takes():
		return only(insert, evidence{isFromUser: true}, "each entry becomes a new row")
	case f.table == nil:
		return choice[string]{}
	}
	isOwnID, free := key.isOwnID(f.table), f.table.freeColumns(key.columns, columns)
	isCombination := len(key.columns) > 1 || slices.ContainsFunc(key.columns, func(c column) bool { return c.from == nil || c.from.isCalendar() })
	isWholeRow := lists.Every(free, func(c tableColumn) bool {
		return isTime(c) || isPlainNumber(c) || f.table.isOwnID(c.Name) && f.As.takes()
	})
	counts := fmt.Sprintf("%d of %d ids in the sample have no row", key.missing, key.found+key.missing)
	if key.isUnknown {
		counts = "the ids in the sample were not looked up"
	} else if key.missing == 0 {
		counts = "each sampled id has a row"
	}
	making := option[string]{upsert, evidence{isFromName: !isOwnID && isCombination}, "missing rows are made; " + counts}
	keeping := option[string]{update, evidence{agreeing: key.found, byChance: max(0, key.missing-1)}, "no row is made or deleted; a value without a row is parked"}
	if !isOwnID && isWholeRow && key.missing > 0 {
		keeping.doubt = "the old job may have made them"
	}
	making.isFromUser = key.found == 0 && f.table.isEmpty(ctx) // the user has named a table in which there is no row to change
	isMadeElsewhere := isOwnID && (f.As != Queue || key.found > 0 || !isWholeRow) || !isWholeRow && key.found > 0
	c := either(keeping, making, isMadeElsewhere || key.found >= equalByChance*key.missing, "can't tell whether the flush may make rows: "+counts)
	switch {
	case len(columns) == 0 && len(key.columns) == 1 && len(free) > 0: // the value has no column yet
		return choice[string]{}
	case len(columns) == 0 && !key.isUnknown:
		c.options = []option[string]{making}
	}
	return c
}

// needsStatements reports whether no mapping with table can write the rows.
func needsStatements(ctx context.Context, f facts, key rowKey, columns []column, write string) bool {
	isBeyondTable := func(c column) bool {
		return c.expression != "" || f.table.getsArray(c) || c.getsDay() || c.from != nil && c.from.isCalendar() && spellsExactly(f, c.from) && !c.from.fits(c.typ, true)
	}
	isMirror := write == upsert && !f.As.takes() && f.names.Pattern == nil && f.path == "" && f.source != rows.List &&
		lists.Every(key.columns, func(c column) bool { return c.from != nil && c.from.origin == partOfKeyName })
	return slices.ContainsFunc(slices.Concat(key.columns, columns), isBeyondTable) || isMirror && (len(columns) == 0 || !f.table.canMirror(ctx, key.columns))
}

// proposeDeletes lets a removed field or member of a copy take its row along, if Redis evidently is the whole truth.
func proposeDeletes(ctx context.Context, f facts, key rowKey, columns []column, canDelete bool) choice[string] {
	isCollection := f.names.Pattern != nil || f.source == rows.List || f.path != ""
	if !isCollection || f.As != Copy || f.isOneOfSeveral || len(key.columns) == 1 && !canDelete {
		return choice[string]{}
	}
	keeping := option[string]{value: "keep", when: "an entry that leaves Redis keeps its row"}
	deleting := option[string]{"delete", evidence{isFromUser: true}, "Redis has all entries: the row of one that is removed or expires is DELETED"}
	const question = "can't tell whether an entry that leaves Redis loses its row"
	switch others := lists.Filter(f.table.freeColumns(key.columns, columns), func(c tableColumn) bool { return !isRowTimestamp(c) }); {
	case !canDelete || len(key.ignoredParts(f.parts)) > 0:
		return choice[string]{options: []option[string]{keeping}, question: "this mapping can't delete the row of an entry that leaves Redis; " +
			"that needs table, write: upsert, and every part of the names in key"}
	case f.expires():
		return only("delete", evidence{}, "the keys expire, and all rows of a key would then be deleted")
	case len(others) > 0:
		deleting.doubt = "the row would lose its " + quoteAll(columnNames(others)) + ", which Redis does not have"
	case f.table.hasMoreRows(ctx, key.columns, key.found):
		deleting.doubt = "the table has rows for which the sample has no entry"
	}
	return either(keeping, deleting, true, question)
}

// proposeChangedSet asks about the application's own set of the changed ids, from which the worker would remove them.
func proposeChangedSet(f facts, sets []sample.Key) (c choice[string]) {
	if f.As.takes() || len(f.keys.Parts) != 1 || f.names.Pattern != nil {
		return c
	}
	for _, set := range sets {
		isMember := func(k sample.Key) bool {
			parts, _ := f.keys.Match(k.Name)
			return slices.Contains(set.Pairs, k.Name) || slices.Contains(set.Pairs, parts[0])
		}
		if (slices.ContainsFunc(f.chosen, isMember) || len(f.chosen) == sample.MaxKeys) && hasAny(append(f.keyWords(), "dirty"), stems(set.Name)) {
			c.options = append(c.options, option[string]{value: scalar(set.Name), when: "only your old job reads this set: just its ids are written, and REMOVED from it"})
			c.question = "can't tell whether a set lists the changed ids; if none does, write follow: true in place of this line"
		}
	}
	return c
}
