package draft

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// The limits of the search for a key.
const (
	maxAssignments = 2000 // of parts to columns
	maxLookups     = 30
)

// A rowKey is one way to find the row of an entry. Without columns, each entry becomes a new row.
type rowKey struct {
	columns        []column
	found, missing int  // how many of the sample's values have a row, and how many have none
	isNear         bool // in some column, these rows have about the totals that Redis has
	isUnchecked    bool // the rows could not be looked up
	isUnknown      bool // only the user's SQL can find the row
}

func (k rowKey) appends() bool { return len(k.columns) == 0 && !k.isUnknown }

// isCut reports whether a text column gets only the end of a word, such as the 01 of device-01.
func (k rowKey) isCut() bool { return slices.ContainsFunc(k.columns, column.isCut) }

func (c column) isCut() bool {
	return c.from != nil && c.typ.Kind == value.Text && len(words(c.from.prefix)) > 0 && !c.from.isCalendar()
}

// hasWords reports whether a column gets ids that are neither numbers nor dates, and so hardly find a row by chance.
func (c column) hasWords() bool {
	return c.from != nil && !c.from.all(digitsOnly) && !c.from.isCalendar()
}

// isOwnID reports whether the key has the table's own id.
func (k rowKey) isOwnID(t *table) bool {
	return slices.ContainsFunc(k.columns, func(c column) bool { return t.isOwnID(c.name) })
}

// leavesOut returns the parts of names in which entries with the same row can differ.
func (k rowKey) leavesOut(parts []*piece) []*piece {
	return keep(parts, func(p *piece) bool { return p.origin != ofValue && !usesPiece(k.columns, p) })
}

// withBlanks returns the key without the names that init could only guess: its constants, or else its columns.
func (k rowKey) withBlanks() rowKey {
	hasConstant := slices.ContainsFunc(k.columns, func(c column) bool { return c.constant != "" })
	return rowKey{columns: lists.Map(k.columns, func(c column) column {
		if c.constant != "" {
			c.constant = blank
		} else if !hasConstant && c.from != nil {
			c.name = blank
		}
		return c
	})}
}

// describe says what the columns get, which rows that finds, and which parts it ignores.
func (k rowKey) describe(parts []*piece) string {
	text := strings.Join(lists.Map(k.columns, func(c column) string {
		switch {
		case c.constant != "":
			return show(c.name) + " is " + show(c.constant)
		case c.from == nil:
			return show(c.name) + " gets the day of the flush, in UTC"
		}
		return show(c.name) + " gets " + show(c.from.values[0])
	}), " and ")
	if k.found > 0 {
		text += fmt.Sprintf("; that changes the stored rows of %d of %d sampled ids", k.found, k.found+k.missing)
	}
	for _, p := range k.leavesOut(parts) {
		text += "; the part " + show(p.values[0]) + " does not matter for the row"
	}
	return text
}

// proposeKey lists the ways to find the row of an entry.
func proposeKey(ctx context.Context, f facts) choice[rowKey] {
	isEmpty := f.table.isEmpty(ctx)
	likelihood := func(k rowKey) []int { return guessKey(f, k, isEmpty) }
	keys := head(sortByRank(listKeys(f), likelihood), maxLookups)
	keys = lists.Map(addKinds(ctx, f, keys), func(k rowKey) rowKey { return lookUpKey(ctx, f, k) })
	keys = sortByRank(keep(keys, func(k rowKey) bool { return isWorthAnOffer(f, k) }), likelihood)
	c := choice[rowKey]{isOfNames: true, question: fmt.Sprintf("can't tell which columns of the table %s find the row for %s", show(f.table.name), show(f.entries[0].describe()))}
	for _, k := range keys {
		e := weighKey(ctx, f, k, keys)
		if why := explainSeveralRows(ctx, f, k); why == "" {
			c.options = append(c.options, option[rowKey]{k, e, k.describe(f.parts)})
		} else if e.isSaid && findKindColumn(f.table, k) == "" && every(c.options, func(o option[rowKey]) bool { return !o.isSaid }) {
			return choice[rowKey]{question: "a key has to identify one row, but " + why}
		}
	}
	if best := lists.Best(c.options, func(o option[rowKey]) []int { return likelihood(o.value) }); len(best) == 1 {
		c.options[0].hasClue = !mayMissRow(f, best[0].value)
	}
	if f.As == Queue {
		c.options = append(c.options, option[rowKey]{evidence: evidence{hasClue: true, isSaid: len(c.options) == 0 && (f.names.countParts() < 2 || f.names.isNamed)}, when: "each entry is a new row"})
		if first := c.options[0].value; f.isSequence() && first.isOwnID(f.table) && ownerOf(first.columns[0].from.name) == "" {
			slices.Reverse(c.options) // the id of an entry is seldom that of a row
		}
	}
	return c
}

// listKeys returns each way to give parts to columns. Fields can complete a unique index.
func listKeys(f facts) (keys []rowKey) {
	ids := keep(f.parts, func(p *piece) bool { return p.origin != ofValue || f.names.Pattern == nil })
	if f.source == rows.List && f.As == Increments && f.hasOneValue() { // the elements may be the ids
		ids = append(slices.Clip(ids), f.payload())
	}
	seen := make(map[string]bool)
	add := func(columns []column) {
		k := rowKey{columns: columns}
		id := fmt.Sprint(slices.Sorted(slices.Values(lists.Map(columns, func(c column) string { return fmt.Sprintf("%s %p", c.name, c.from) }))))
		if len(columns) > 0 && !seen[id] && every(k.leavesOut(f.parts), func(p *piece) bool { return canLeaveOut(f, k, p) }) {
			seen[id], keys = true, append(keys, k)
		}
	}
	for _, index := range f.table.indexes {
		columns := keep(f.table.columns, func(c tableColumn) bool { return slices.Contains(index, c.Name) })
		for _, assigned := range assignParts(f, ids, columns) {
			if len(columns) == len(index) {
				add(completeIndex(f, assigned, columns))
			}
		}
	}
	for _, assigned := range assignParts(f, ids, f.table.columns) {
		add(assigned)
	}
	return keys
}

// findKindColumn returns the name of a column such as owner_type for a key that has only owner_id, or "".
func findKindColumn(t *table, k rowKey) string {
	for _, id := range keep(k.columns, func(c column) bool { return ownerOf(c.name) != "" && !t.isOwnID(c.name) }) {
		for _, c := range t.columns {
			if strings.HasSuffix(fold(c.Name), ownerOf(id.name)+"type") && !hasColumn(k.columns, c.Name) {
				return c.Name
			}
		}
	}
	return ""
}

// addKinds adds a key for each kind of owner that the rows have.
func addKinds(ctx context.Context, f facts, keys []rowKey) []rowKey {
	for _, k := range keep(keys, func(k rowKey) bool { return findKindColumn(f.table, k) != "" }) {
		kind := column{name: findKindColumn(f.table, k), typ: value.Type{Kind: value.Text}}
		for _, row := range f.table.listStored(ctx, []column{kind}, maxOffers) {
			if kind.constant = value.Spell(row[0]); kind.constant != "" && utf8.ValidString(kind.constant) {
				keys = append(keys, rowKey{columns: append(slices.Clip(k.columns), kind)})
			}
		}
	}
	return keys
}

// assignParts returns each way to give some of the parts one of the columns each.
func assignParts(f facts, parts []*piece, columns []tableColumn) [][]column {
	ways := [][]column{nil}
	for _, p := range head(parts, maxParts) {
		var longer [][]column
		for _, c := range keep(columns, func(c tableColumn) bool { return canIdentify(f, p, c) }) {
			for _, way := range keep(ways, func(way []column) bool { return !hasColumn(way, c.Name) }) {
				longer = append(longer, append(slices.Clip(way), p.into(c, true)))
			}
		}
		ways = append(head(longer, maxAssignments), ways...)
	}
	return ways
}

// canIdentify reports whether a column can have the values of a part as its ids.
func canIdentify(f facts, p *piece, c tableColumn) bool {
	isNamedField := func(field *piece) bool {
		return field.origin == ofFields && len(field.values) > 0 && fold(field.name) == fold(c.Name) && !slices.Contains(p.values, field.values[0])
	}
	switch said := f.table.named(p.name); {
	case !fitsKey(f, p, c) || c.IsComputed && !f.table.isInIndex(c.Name):
		return false
	case p.isNamed && len(said) > 0:
		return slices.Contains(said, c)
	case slices.ContainsFunc(f.fields, isNamedField), c.Name == f.Column, p.all(yearAndMonth) && fold(c.Name) == "day":
		return false
	case isDay(c) || isTime(c):
		return p.isCalendar() && (f.table.isInIndex(c.Name) || !isClock(c))
	case f.table.isInIndex(c.Name):
		return !p.isCalendar() || !f.table.isOwnID(c.Name)
	}
	isAmount := isPlainNumber(c) && (isNamedAsCount(c.Name) || slices.Contains(f.namedColumns(), c))
	return !isAmount && (c.Type.Kind == 0 || slices.Contains([]value.Kind{value.Int64, value.Uint64, value.Text, value.UUID}, c.Type.Kind))
}

// completeIndex fills the other columns of an index from fields, or with the day of the flush. It returns nil if it can't.
func completeIndex(f facts, key []column, index []tableColumn) []column {
	for _, c := range keep(index, func(c tableColumn) bool { return !hasColumn(key, c.Name) }) {
		likeness := func(p *piece) []int {
			isOfTable := fold(c.Name) == "id" && ownerOf(p.name) == lastOf(f.table.words) // task_id for the id of tasks
			return []int{compareNames(p.plainName(), c.Name), oneIf(isOfTable), resemblance(f, p, c)}
		}
		fields := lists.Best(keep(f.fields, func(p *piece) bool {
			isCommon := 2*len(p.values) > len(f.entries)
			isCopy := slices.ContainsFunc(f.parts, func(part *piece) bool { return slices.Equal(part.values, p.values) })
			return (p.origin == ofFields || p.name == "position") && !isCopy && fitsKey(f, p, c) && isCommon && !usesPiece(key, p) && slices.Max(likeness(p)) > 0
		}), likeness)
		switch {
		case len(fields) > 0:
			key = append(slices.Clip(key), fields[len(fields)-1].into(c, true)) // the paths around an array come first
		case f.As == Increments && isDay(c):
			key = append(slices.Clip(key), column{name: c.Name, typ: value.Type{Kind: value.Date}, fallback: "now"})
		default:
			return nil
		}
	}
	return key
}

// canLeaveOut reports whether a row may be found without a part. Increments add up, times have a latest one, and a
// value that has the ids needs no other.
func canLeaveOut(f facts, k rowKey, p *piece) bool {
	switch {
	case slices.ContainsFunc(k.columns, func(c column) bool { return c.fallback == "now" }) && p.all(digits):
		return false // the part may be the day, in a spelling that init does not know
	case p.isNamed && len(f.table.named(p.name)) > 0:
		return f.As == Queue && p.origin == ofKey && f.table.isUnique(k.columns)
	case slices.ContainsFunc(k.columns, func(c column) bool { return c.from != nil && c.from.origin == ofFields }):
		return true
	case f.As == Increments:
		return p.origin == ofKey || p.isNamed || p.isCalendar() || f.names.countParts() > 1 && f.table.isUnique(k.columns)
	}
	return p.isCalendar() && f.hasOneValue() && f.payload().areTimes()
}

// lookUpKey counts the rows that a key finds. A text column keeps the digits of 20260102 if its rows have them so.
func lookUpKey(ctx context.Context, f facts, k rowKey) rowKey {
	list, isKnown := f.table.lookUp(ctx, f.entries, k.columns)
	k.found = len(keep(list, func(row sampleRow) bool { return row.stored != nil }))
	k.missing, k.isUnchecked = len(list)-k.found, !isKnown
	if !f.As.takes() && k.found > equalByChance {
		k.isNear = slices.ContainsFunc(keep(f.table.freeColumns(k.columns), isPlainNumber), func(c tableColumn) bool {
			return slices.ContainsFunc(f.fields, func(p *piece) bool {
				return resemblance(f, p, c) > unlike && areMostNear(f.table.compare(ctx, f.entries, k.columns, p.into(c, false)))
			})
		})
	}
	if i := slices.IndexFunc(k.columns, func(c column) bool { return c.typ.IsCompact && f.table.declared(c).Type.Kind != value.Date }); i >= 0 {
		verbatim := rowKey{columns: slices.Clone(k.columns)}
		verbatim.columns[i].typ = value.Type{Kind: value.Text}
		if verbatim = lookUpKey(ctx, f, verbatim); verbatim.found > k.found {
			return verbatim
		}
	}
	return k
}

// isWorthAnOffer reports whether more than the types of its columns speaks for a key. A queue can do without one.
func isWorthAnOffer(f facts, k rowKey) bool {
	isMeant := func(c column) bool { return isSaid(c) || isNamed(f, c) }
	isID := func(c column) bool {
		return c.from == nil || isMeant(c) || f.table.isInIndex(c.name) || ownerOf(c.name) != "" || c.from.isCalendar() && hasAny(periods, stems(c.name))
	}
	isUnique := f.table.isUnique(k.columns)
	switch {
	case f.As == Queue && f.isSequence() && !isUnique:
		return false
	case every(k.columns, isSaid):
		return true
	case len(k.columns) > 1 && k.isOwnID(f.table): // the id finds the row alone
		return k.found > 0 && every(k.columns, func(c column) bool { return f.table.isOwnID(c.name) || isMeant(c) })
	case k.found > 0:
		return len(k.columns) == 1 || every(k.columns, func(c column) bool { return isID(c) || !c.typ.Kind.IsNumber() })
	case f.As == Queue && len(f.entries) > len(f.chosen) && every(k.columns, func(c column) bool { return c.from != nil && c.from.origin == ofKey && !isMeant(c) }):
		return false // the entries of a key would overwrite each other
	case f.As == Queue && (f.table.isNumbered(k.columns[0].name) || !isUnique && f.names.Pattern == nil):
		return false
	}
	return every(k.columns, func(c column) bool { return isID(c) || k.isUnchecked && f.table.declared(c).IsRequired })
}

// isSaid reports whether the user has named a part after its column.
func isSaid(c column) bool {
	return c.from != nil && c.from.isNamed && fold(c.from.name) == fold(c.name)
}

// isNamed reports whether a column has the name of its field, or the word before its part: user_id for user:*.
func isNamed(f facts, c column) bool {
	switch p := c.from; {
	case p == nil || c.isCut():
		return false
	case p.origin > ofValue:
		return p.origin == ofFields && compareNames(p.plainName(), c.name) > otherName
	case p.isCalendar():
		return compareNames(p.hint, c.name) > otherName && hasAny(periods, stems(c.name))
	case f.table.isOwnID(c.name):
		return singular(p.hint) == lastOf(f.table.words) && !slices.Contains(neverFalling, singular(p.hint))
	default:
		return p.hint != "" && ownerOf(c.name) == singular(p.hint) || f.table.isInIndex(c.name) && compareNames(p.hint, c.name) > withSuffix
	}
}

// weighKey returns the evidence for a key. Numbers find rows by chance, so most of them have to.
func weighKey(ctx context.Context, f facts, k rowKey, all []rowKey) evidence {
	isSaidOrField := func(c column) bool { return isSaid(c) || isNamed(f, c) && c.from.origin == ofFields }
	e := evidence{
		isSaid:  slices.ContainsFunc(k.columns, isSaid) && every(k.columns, isSaidOrField),
		isNamed: every(k.columns, func(c column) bool { return isSaid(c) || isNamed(f, c) }),
	}
	if every(k.columns, func(c column) bool { return c.from != nil }) {
		e.agreeing = k.found
	}
	if !slices.ContainsFunc(k.columns, column.hasWords) {
		e.byChance = max(0, k.missing-1)
	}
	leftOut := keep(k.leavesOut(f.parts), func(p *piece) bool { return !p.isNamed && !p.isCalendar() && f.As == Increments })
	switch {
	case len(leftOut) > 0 && !every(k.columns, func(c column) bool { return c.from != nil && c.from.origin == ofFields }):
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
	for _, other := range keep(all, func(other rowKey) bool { return len(other.leavesOut(f.parts)) <= len(k.leavesOut(f.parts)) }) {
		for _, c := range keep(other.columns, func(c column) bool { return !slices.Contains(k.columns, c) }) {
			isID := other.isUnchecked || 2*other.found >= max(k.found, 1) || isOwnID && c.typ == first.typ && (ownerOf(c.name) != "" || f.table.isInIndex(c.name))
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
	case len(k.columns) == 1 && !isNamedKey && first.from != nil && !first.hasWords() && !f.table.hasWord(first.from.hint):
		return "the word " + show(first.from.hint) + " may say that the ids are those of something else"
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
		if every(k.columns, func(c column) bool { return slices.Contains(index, c.name) }) {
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

// askForKey offers a command for each option, in which the parts have the names of their columns. It returns nil if the
// key is settled, or if only the file can take the answer.
func askForKey(f facts, key line[rowKey]) *refusal {
	canBeSaid := func(o option[rowKey]) bool {
		return slices.ContainsFunc(o.value.columns, func(c column) bool { return c.from != nil && c.from.origin <= ofName }) &&
			every(o.value.columns, func(c column) bool {
				return c.from != nil && (c.from.origin <= ofName && plainName.MatchString(c.name) || c.from.origin == ofFields && isNamed(f, c))
			})
	}
	options := keep(head(key.options, maxOffers), func(o option[rowKey]) bool { return !o.value.appends() || f.names.Pattern == nil })
	if key.verdict == active || len(options) > 0 && (f.isShare || !every(options, canBeSaid)) {
		return nil
	}
	indexes := lists.Map(f.table.indexes, func(index []string) string { return "(" + showAll(index) + ")" })
	cause := refuse("%s; the table's unique keys are %s", key.question, cmp.Or(strings.Join(indexes, ", "), "none"))
	key.options = options
	if key.verdict == askedForName && len(options) > 0 {
		cause.offering(f.Options, "", namingParts(f, options[0].value.withBlanks().columns))
		cause.candidates = key.describeOptions()
	} else {
		for _, o := range options {
			cause.offering(f.Options, o.when, namingParts(f, o.value.columns))
		}
	}
	if len(options) == 0 && slices.ContainsFunc(f.parts, (*piece).isCalendar) {
		cause.offeringMeanings(f.Options, Increments)
	}
	cause.needsStart = len(options) == 0 || every(f.parts, func(p *piece) bool { return p.isNamed || p.origin == ofValue })
	if !cause.needsStart {
		cause.reason += "\nif a statement has to look up the row, give the parts in --keys and --each names of your own, such as {name}, and init prints a start"
	}
	return cause
}

// namingParts returns the change of a command that gives the parts the names of their columns.
func namingParts(f facts, columns []column) func(*Options) {
	var names []string
	for i, p := range f.parts {
		names = append(names, "part"+strconv.Itoa(i+1))
		if n := slices.IndexFunc(columns, func(c column) bool { return c.from == p }); n >= 0 {
			names[i] = columns[n].name
		}
	}
	return func(o *Options) {
		o.Keys = f.keys.spell(names)
		if f.names.Pattern != nil {
			o.Each = f.names.spell(names[len(f.keys.Parts):])
		}
	}
}
