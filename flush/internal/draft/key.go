package draft

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// This file proposes a mapping's key: the columns that identify an entry's row. key_search.go lists the candidates, and
// key_evidence.go weighs them.

// The limits of the search for a key.
const (
	maxAssignments = 2000 // ways to assign parts to columns that are kept for each part
	maxLookups     = 30   // candidate keys that are looked up in the table
)

// A rowKey is one way to identify an entry's row. Without columns, every entry is inserted.
type rowKey struct {
	columns          []column
	found, missing   int  // how many of the sample's values have a row, and how many have none
	hasSimilarTotals bool // in some column, these rows have about the totals that Redis has
	isUnchecked      bool // the rows could not be looked up
	isUnknown        bool // the user has yet to choose the key
}

// appends reports whether every entry is inserted as a new row.
func (k rowKey) appends() bool { return len(k.columns) == 0 && !k.isUnknown }

func (k rowKey) truncatesID() bool { return slices.ContainsFunc(k.columns, column.truncatesID) }

func (k rowKey) quoteNames() string {
	return quoteAll(lists.Map(k.columns, func(c column) string { return c.name }))
}

// hasOwnID reports whether the key has the table's own ID.
func (k rowKey) hasOwnID(t *table) bool {
	return slices.ContainsFunc(k.columns, func(c column) bool { return t.isOwnID(c.name) })
}

// ignoredParts returns the parts of names that the key doesn't use.
func (k rowKey) ignoredParts(parts []*piece) []*piece {
	return lists.Filter(parts, func(p *piece) bool { return p.origin != partOfValue && !usesPiece(k.columns, p) })
}

// withBlanks replaces the guessed names with FILL_IN. If the key has a constant, as in owner_type = "Post", it
// replaces the constant. Otherwise it replaces the names of the columns.
func (k rowKey) withBlanks() rowKey {
	hasConstant := slices.ContainsFunc(k.columns, column.isConstant)
	return rowKey{columns: lists.Map(k.columns, func(c column) column {
		if c.isConstant() {
			c.constant = blank
		} else if !hasConstant && c.isFromRedis() && !c.isNamedByUser() {
			c.name = blank
		}
		return c
	})}
}

// describe shows sample values for the columns, the number of matched rows, and the ignored parts.
func (k rowKey) describe(parts []*piece) string {
	text := strings.Join(lists.Map(k.columns, describeKeyColumn), " and ")
	if k.found > 0 {
		text += fmt.Sprintf(" (%d of %d sampled IDs match a row)", k.found, k.found+k.missing)
	}
	for _, p := range k.ignoredParts(parts) {
		text += "; " + quote(p.values[0]) + " is ignored"
	}
	return text
}

func describeKeyColumn(c column) string {
	switch {
	case c.isConstant():
		return quote(c.name) + " = " + quote(c.constant)
	case !c.isFromRedis():
		return quote(c.name) + " = the UTC date of the flush"
	}
	return quote(c.name) + " = " + quote(c.from.values[0])
}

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

// canChooseWithFlags reports whether the user can choose a key by naming parts, as in --keys 'views:{post_id}'.
func canChooseWithFlags(f facts, k rowKey) bool {
	return slices.ContainsFunc(k.columns, column.isFromPartOfName) && lists.Every(k.columns, func(c column) bool {
		if c.isFromPartOfName() {
			return plainName.MatchString(c.name) // the column's name must be a valid placeholder
		}
		return c.isFromField() && isNamedInRedis(f, c)
	})
}

// askForKey suggests a command for each option, with placeholders named after their columns. It returns nil if the key
// is settled, or if the answer can't be expressed in flags.
func askForKey(f facts, key line[rowKey]) *refusal {
	// If each field or member is an entry (f.names is set), inserting without a key isn't offered as a command.
	options := lists.Filter(lists.Head(key.options, maxOffers), func(o option[rowKey]) bool { return !o.value.appends() || !f.names.isSet() })
	// Flags apply to all mappings at once, so one mapping among several has to be answered in the file.
	needsFile := slices.ContainsFunc(options, func(o option[rowKey]) bool { return f.isOneOfSeveral || !canChooseWithFlags(f, o.value) })
	if key.verdict == active || needsFile {
		return nil
	}
	indexes := lists.Map(f.table.indexes, func(index []string) string { return "(" + quoteAll(index) + ")" })
	cause := refuse("%s\nUnique keys of the table: %s", key.question, cmp.Or(strings.Join(indexes, ", "), "none"))
	if f.As == Increments && f.isSequence() {
		cause.reason += "\nIf your old job inserts the entries, use --as queue. Otherwise:"
	}
	key.options = options
	if key.verdict == askedForName && len(options) > 0 { // no option has a clue, so the user must type the column names
		cause.suggest(f.Options, "", namingParts(f, options[0].value.withBlanks().columns))
		cause.candidates = key.describeOptions()
	} else {
		for _, o := range options {
			cause.suggest(f.Options, o.when, namingParts(f, o.value.columns))
		}
	}
	mayBeDailyDeltas := f.As == unspecified && slices.ContainsFunc(f.parts, (*piece).isCalendar)
	if len(options) == 0 && mayBeDailyDeltas { // the increments of several days can share a row
		// With differsInNames and no clue, the command says --as FILL_IN. The user has to type the meaning, which removes data
		// from Redis.
		meaning := choice[string]{options: []option[string]{{when: "increments, if " + meanings[Increments]}}, question: key.question, differsInNames: true}
		cause.suggestAnswers(f.Options, resolve(meaning), func(o *Options, as string) { o.As = Meaning(as) })
	}
	return cause.suggestSQL()
}

// namingParts returns a function that names a command's placeholders after their columns. For example, it changes
// --keys 'views:*' to --keys 'views:{post_id}'.
func namingParts(f facts, columns []column) func(*Options) {
	var names []string
	for i, p := range f.parts {
		names = append(names, "part"+strconv.Itoa(i+1))
		if n := slices.IndexFunc(columns, func(c column) bool { return c.from == p }); n >= 0 {
			names[i] = columns[n].name
		}
	}
	return func(o *Options) {
		o.Keys = f.keys.format(names)
		if f.names.isSet() {
			o.Each = f.names.format(names[len(f.keys.Parts):]) // the parts of --keys come first
		}
	}
}
