package draft

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// The values of the setting write.
const (
	upsert = "upsert"
	update = "update"
	insert = "insert"
)

// proposeTake asks before values leave Redis that the application may still need, or that a column gets only in a
// comment. No answer is harmless, so these questions have no option to copy.
func proposeTake(ctx context.Context, f facts, key rowKey, columns []line[column]) choice[string] {
	if !f.As.takes() {
		return choice[string]{}
	}
	if sign := findSignOfReaders(ctx, f, key, assumedColumns(columns)); sign != "" {
		return choice[string]{question: "take REMOVES each entry from Redis at once, but the application may still need it, because " + sign +
			"; write take: true only if it never reads an entry again, and otherwise run init for a copy"}
	}
	for _, l := range columns {
		if p := l.options[0].value.from; l.verdict == suggested && p != nil && (p.origin < ofFields || f.losesFields()) && !usesPiece(assumedColumns(columns), p) {
			return choice[string]{question: "take removes values from Redis that no column gets: " + p.describe() + "; add the columns that you want, and then write take: true"}
		}
	}
	return only("true", evidence{isSaid: true}, "what is written leaves Redis")
}

// askAboutIgnored asks about data that no column gets, if it may say what an entry does, as an unlike among likes would.
// A field that stays in Redis can't do that to a row that is only updated.
func askAboutIgnored(f facts, key rowKey, columns []column, write string) (c choice[string]) {
	ignored := keep(listSpare(f, key, columns), func(p *piece) bool { return p.origin > ofName && (write != update || key.isUnknown || f.losesFields()) })
	for _, p := range key.leavesOut(f.parts) {
		if !key.isUnknown && !usesPiece(columns, p) && !p.all(digits) {
			ignored = append(ignored, p)
		}
	}
	texts := lists.Map(keep(ignored, f.mayBeAction), func(p *piece) string { return show(p.name) + " with " + showAll(head(distinct(p.values), maxOffers)) })
	if len(texts) > 0 {
		c.question = "no column gets " + strings.Join(texts, ", nor ") + ", so the flush would treat all entries alike; " +
			"if one of these means that a row has to go or that an entry does not count, as an unlike does, you need sql that checks it"
	}
	return c
}

// mayBeAction reports whether a piece sorts the entries into a few kinds, is named like an action, is true or false, or
// is their only value. A value that is always 1 proves nothing, because the old job may just have removed the others.
func (d *reading) mayBeAction(p *piece) bool {
	kinds := len(distinct(p.values)) + oneIf(len(p.values) < len(d.entries))
	switch {
	case hasAny(actions, stems(p.name)):
		return len(p.values) > 0
	case p.areTimes(), lastOf(words(p.name)) == "id":
		return false
	case p.origin == ofPayload && d.hasOneValue(), p.kind() == value.Bool:
		return true
	}
	return kinds > 1 && kinds <= max(equalByChance, min(fewWords, len(d.entries)/2))
}

// findSignOfReaders says why the entries of a queue look like something that the application reads back, or returns "".
func findSignOfReaders(ctx context.Context, f facts, key rowKey, columns []column) string {
	switch {
	case f.As != Queue || f.source == rows.Stream:
		return ""
	case !f.isSequence() && !f.hasMembers() && (f.names.Pattern == nil || f.isJSON):
		return "each entry has a name by which it can be read and changed"
	case f.expires():
		return "the keys expire, as those of a cache do"
	}
	texts := keep(columns, func(c column) bool { return c.from != nil && c.from.origin > ofName && c.typ.Kind == value.Text })
	if f.table == nil || len(texts) == 0 {
		return ""
	}
	ids := keep(columns, func(c column) bool { return c.from != nil && c.typ.Kind.IsNumber() && ownerOf(c.name) != "" })
	if same := lookUpKey(ctx, f, rowKey{columns: slices.Concat(key.columns, ids, texts)}); same.found > max(1, same.missing) && 2*same.found > min(len(f.entries), maxCompared) {
		return "the table has rows with the texts of most entries already"
	}
	return ""
}

// proposeWrite decides whether the flush makes rows. A missing row may be one that the application has deleted, so the
// flush makes it only if the table is empty, or if each row is for a combination, such as a day and a page.
func proposeWrite(ctx context.Context, f facts, key rowKey, columns []column) choice[string] {
	switch {
	case key.appends() && f.As.takes():
		return only(insert, evidence{isSaid: true}, "each entry becomes a new row")
	case f.table == nil:
		return choice[string]{}
	}
	isOwnID, free := key.isOwnID(f.table), f.table.freeColumns(key.columns, columns)
	isCombination := len(key.columns) > 1 || slices.ContainsFunc(key.columns, func(c column) bool { return c.from == nil || c.from.isCalendar() })
	isWholeRow := every(free, func(c tableColumn) bool {
		return isTime(c) || isPlainNumber(c) || f.table.isOwnID(c.Name) && f.As.takes()
	})
	counts := fmt.Sprintf("%d of %d ids in the sample have no row", key.missing, key.found+key.missing)
	if key.isUnknown {
		counts = "the ids in the sample were not looked up"
	} else if key.missing == 0 {
		counts = "each sampled id has a row"
	}
	making := option[string]{upsert, evidence{isNamed: !isOwnID && isCombination}, "missing rows are made; " + counts}
	keeping := option[string]{update, evidence{agreeing: key.found, byChance: max(0, key.missing-1)}, "no row is made or deleted; a value without a row is parked"}
	if !isOwnID && isWholeRow && key.missing > 0 {
		keeping.doubt = "the old job may have made them"
	}
	making.isSaid = key.found == 0 && f.table.isEmpty(ctx) // the user has named a table in which there is no row to change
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
		every(key.columns, func(c column) bool { return c.from != nil && c.from.origin == ofKey })
	return slices.ContainsFunc(slices.Concat(key.columns, columns), isBeyondTable) || isMirror && (len(columns) == 0 || !f.table.canMirror(ctx, key.columns))
}

// proposeDeletes lets a removed field or member of a copy take its row along, if Redis evidently is the whole truth.
func proposeDeletes(ctx context.Context, f facts, key rowKey, columns []column, canDelete bool) choice[string] {
	isCollection := f.names.Pattern != nil || f.source == rows.List || f.path != ""
	if !isCollection || f.As != Copy || f.isShare || len(key.columns) == 1 && !canDelete {
		return choice[string]{}
	}
	keeping := option[string]{value: "keep", when: "an entry that leaves Redis keeps its row"}
	deleting := option[string]{"delete", evidence{isSaid: true}, "Redis has all entries: the row of one that is removed or expires is DELETED"}
	const question = "can't tell whether an entry that leaves Redis loses its row"
	switch others := keep(f.table.freeColumns(key.columns, columns), func(c tableColumn) bool { return !isClock(c) }); {
	case !canDelete || len(key.leavesOut(f.parts)) > 0:
		return choice[string]{options: []option[string]{keeping}, question: "this mapping can't delete the row of an entry that leaves Redis; that needs table, write: upsert, and every part of the names in key"}
	case f.expires():
		return only("delete", evidence{}, "the keys expire, and all rows of a key would then be deleted")
	case len(others) > 0:
		deleting.doubt = "the row would lose its " + showAll(columnNames(others)) + ", which Redis does not have"
	case f.table.hasMoreRows(ctx, key.columns, key.found):
		deleting.doubt = "the table has rows for which the sample has no entry"
	}
	return either(keeping, deleting, true, question)
}

// proposeChangedSet asks about the application's own set of the changed ids, from which the worker would remove them.
func proposeChangedSet(f facts, sets []Key) (c choice[string]) {
	if f.As.takes() || len(f.keys.Parts) != 1 || f.names.Pattern != nil {
		return c
	}
	for _, set := range sets {
		isMember := func(k Key) bool {
			parts, _ := f.keys.Match(k.Name)
			return slices.Contains(set.Pairs, k.Name) || slices.Contains(set.Pairs, parts[0])
		}
		if (slices.ContainsFunc(f.chosen, isMember) || len(f.chosen) == maxKeys) && hasAny(append(f.keyWords(), "dirty"), stems(set.Name)) {
			c.options = append(c.options, option[string]{value: scalar(set.Name), when: "only your old job reads this set: just its ids are written, and REMOVED from it"})
			c.question = "can't tell whether a set lists the changed ids; if none does, write follow: true in place of this line"
		}
	}
	return c
}

// proposeOldest finds the end of a list at which the oldest entry is. That matters if a later one replaces its values.
func proposeOldest(f facts, key rowKey, columns []column) (c choice[string]) {
	if f.source != rows.List || !f.As.takes() {
		return c
	}
	var rising, falling int
	for _, p := range keep(slices.Concat(f.fields, f.parts), func(p *piece) bool { return p.origin != ofKey && p.areTimes() }) {
		for i := 1; i < len(p.values); i++ {
			if f.entries[p.entries[i]].key == f.entries[p.entries[i-1]].key {
				order := text.CompareNatural(p.values[i-1], p.values[i])
				rising, falling = rising+oneIf(order < 0), falling+oneIf(order > 0)
			}
		}
	}
	c.options = []option[string]{
		{"left", evidence{agreeing: rising, byChance: falling}, "the application calls RPUSH; LPUSH needs oldest: right"},
		{"right", evidence{agreeing: falling, byChance: rising}, "the application calls LPUSH"},
	}
	if len(key.columns) > 0 && slices.ContainsFunc(columns, func(c column) bool { return c.from != nil && (c.merge == "" || c.merge == mergeReplace) }) {
		c.question = "can't tell at which end of the list the oldest entry is, and the last one for a row wins"
	}
	return c
}

func proposeKeepKeys(f facts) choice[string] {
	if !f.keepsKeys(f.As) {
		return choice[string]{}
	}
	return only("true", evidence{isNamed: true}, "a framework's cache may need the key, so it stays with 0")
}

const (
	ownGroup = "lockkeeper" // has the worker's position in a stream
	noGroup  = "none"       // as Options.Group
)

var nameOfWriters = regexp.MustCompile(`(?i)db|database|sql|flush|writ|persist|stor|sav`)

// listGroups returns the application's consumer groups that a file can name.
func listGroups(keys []Key) (groups []string) {
	for _, k := range keys {
		groups = append(groups, k.Groups...)
	}
	return keep(distinct(groups), func(group string) bool { return group != ownGroup && group != "" && utf8.ValidString(group) })
}

// proposeGroup lists the consumer groups whose place the flush may take. A wrong one loses entries, and without the
// right one, the entries that it has written get a second row.
func proposeGroup(ctx context.Context, f facts) (c choice[string]) {
	groups := listGroups(f.chosen)
	if !f.As.takes() || len(groups) == 0 || f.Group == noGroup {
		return c
	}
	c.question = fmt.Sprintf("can't tell whether a consumer group of %s has written the rows so far", show(f.chosen[0].Name))
	c.options = []option[string]{{value: noGroup, when: "none, if no group has: write all entries, and keep them until each group has read them"}}
	for _, group := range groups {
		c.options = append(c.options, option[string]{group, evidence{isSaid: group == f.Group}, show(group) + " has, and stops for good: leave out what it has acknowledged, and take its place"})
	}
	hasRows := f.table != nil && !f.table.isEmpty(ctx)
	isWriter := func(o option[string]) []int { return rank(hasRows && nameOfWriters.MatchString(o.value)) }
	c.options, c.isOfNames = sortByRank(c.options, isWriter), true
	c.options[0].hasClue = !hasRows || leads(c.options[0], c.options, isWriter)
	return c
}

// askForGroup offers a command for each option.
func askForGroup(f facts, group line[string]) *refusal {
	if !group.verdict.isQuestion() {
		return nil
	}
	return refuse("%s", group.question).asking(f.Options, group, func(o *Options, name string) { o.Group = name })
}

// getsDay reports whether a column of times gets days or months. Only a statement can do that, with the type date.
func (c column) getsDay() bool {
	return c.typ.Kind == value.Timestamp && c.from != nil && c.from.all(dayOrMonth)
}
