package draft

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// An affinity says how well a piece suits a column of the row's key.
type affinity int

const (
	unfit      affinity = iota // the column can't take the values
	unlikely                   // the names speak against it, so only the user can choose it
	possible                   // only the types fit
	likely                     // a word or the form of the values points to the column
	designated                 // the user or the word before the part names the column
)

// A keyChoice is one way to find the row of an entry.
type keyChoice struct {
	columns []column
	index   int      // among the unique indexes, with 0 for the primary key; -1 without one
	weakest affinity // of the columns
}

// findKey chooses the columns that find a row. A queue may go without, unless its names are those of existing rows.
func (d *draft) findKey(ctx context.Context) *refusal {
	all := d.listKeyChoices()
	choices := slices.DeleteFunc(slices.Clone(all), func(c keyChoice) bool { return c.weakest == unlikely || d.numbersNewRows(ctx, c) })
	choices = lists.Best(choices, d.rankByNames)
	choices = choices[:min(len(choices), maxOffers)]
	if len(choices) > 1 {
		choices = lists.Best(choices, func(c keyChoice) []int { return d.rankByRows(ctx, c) })
	}
	if len(choices) == 1 && d.As == Queue && d.isChance(ctx, choices[0]) {
		choices = nil
	}
	plausible := slices.DeleteFunc(all, d.isFarFetched)
	hasRowsWithoutIndex := func(c keyChoice) bool { return c.index < 0 && d.compare(ctx, c.columns...).found > 0 }
	switch {
	case len(choices) > 1:
		cause := d.refuseKey(ctx, "has several columns for the parts", choices)
		cause.isChoice = true
		return cause
	case len(choices) == 1:
		if doubt := d.doubtKey(ctx, choices[0], plausible); doubt != "" {
			return d.refuseKey(ctx, doubt, plausible)
		}
		d.key, d.hasIndex = d.respellDays(ctx, choices[0].columns), choices[0].index >= 0
	case d.As != Queue, slices.ContainsFunc(plausible[:min(len(plausible), maxOffers)], hasRowsWithoutIndex):
		return d.refuseKey(ctx, "has no columns that surely find the row for the parts", plausible)
	}
	return nil
}

// isFarFetched reports whether a choice is not worth an offer: it has no index, and takes a count or a time for an id, a
// date for a name, more than the primary key, or only a part of a unique key.
func (d *draft) isFarFetched(choice keyChoice) bool {
	isOdd := func(c column) bool {
		has := d.allColumns().named(c.name)[0]
		isText := has.Type.Kind == value.Text && ownerOf(has.Name) == ""
		return c.from.isCalendar() != (isDay(has) || isTime(has)) || d.isAutomatic(c.name) || d.isForAmounts(has) || isText && c.from.inferType(false).Kind.IsNumber()
	}
	return choice.index < 0 && (d.isPartOfIndex(choice.columns) || slices.ContainsFunc(choice.columns, isOdd))
}

// refuseKey offers a command for each choice, in which the parts have the names of their columns.
func (d *draft) refuseKey(ctx context.Context, problem string, choices []keyChoice) *refusal {
	examples := lists.Map(d.parts, func(p *piece) string { return p.values[0] })
	var indexes []string
	for _, index := range d.listIndexes() {
		if len(index) > 0 {
			indexes = append(indexes, "("+showAll(index)+")")
		}
	}
	cause := refuse("the table %s %s %s of %s; its unique keys are %s",
		show(d.TableName), problem, cmp.Or(showAll(examples), "(none)"), show(d.chosen[0].Name), cmp.Or(strings.Join(indexes, ", "), "none"))
	for _, choice := range choices[:min(len(choices), maxOffers)] {
		cause.hasRows = cause.hasRows || len(choice.columns) > 1 && d.compare(ctx, choice.columns...).found > 0
		var values []string
		for _, c := range choice.columns {
			if c.from != nil {
				values = append(values, show(c.name)+" gets "+show(c.from.values[0]))
			}
		}
		cause.offering(d.Options, strings.Join(values, " and "), d.namingParts(choice.columns))
	}
	return cause
}

// namingParts returns the change of a command that gives the parts the names of their columns.
func (d *draft) namingParts(columns []column) func(*Options) {
	var names []string
	for i, p := range d.parts {
		names = append(names, "part"+strconv.Itoa(i+1))
		if n := slices.IndexFunc(columns, func(c column) bool { return c.from == p }); n >= 0 {
			names[i] = columns[n].name
		}
	}
	return func(o *Options) {
		o.Keys = d.keys.spell(names)
		if d.names.Pattern != nil {
			o.Each = d.names.spell(names[len(d.keys.Parts):])
		}
	}
}

// rankByNames prefers choices that leave out no part, then those that the names point to, and then those with an index.
func (d *draft) rankByNames(choice keyChoice) []int {
	var used, named, indexed int
	for _, c := range choice.columns {
		if c.from != nil && c.from.origin <= ofValue {
			used++
			named += int(d.affinityOf(c.from, d.allColumns().named(c.name)[0]) - possible)
		}
	}
	if choice.index >= 0 {
		indexed = 1
	}
	return []int{used, named, indexed}
}

// rankByRows prefers the choice that finds the most rows, and then the one whose ids are those of other tables. If
// nothing is found, the id of another table is more likely than a number that the database gives to new rows.
func (d *draft) rankByRows(ctx context.Context, choice keyChoice) []int {
	var owned, conventional int
	for _, c := range choice.columns {
		owners := d.compareOwners(ctx, c)
		owned += 100 * owners.found / max(1, owners.found+owners.missing)
		if c.from != nil && d.belongsToPerson(c) {
			conventional++
		}
		if len(choice.columns) == 1 && ownerOf(c.name) != "" {
			conventional += 2
		}
	}
	if choice.index == 0 {
		conventional++
	}
	return []int{d.compare(ctx, choice.columns...).found, owned, conventional}
}

// belongsToPerson reports whether a part goes to the column of a person as it usually does: a cart is named after its
// owner, and a leaderboard has its players as members.
func (d *draft) belongsToPerson(c column) bool {
	said := slices.Concat(d.keyWords(), d.tableWords())
	switch {
	case !slices.Contains(stems("user customer session player"), ownerOf(c.name)):
		return false
	case c.from.origin == ofKey:
		return vocabulary(stems("cart basket wishlist inventory progress history")).hasAny(said)
	}
	return vocabulary(stems("leaderboard ranking board highscores")).hasAny(said)
}

// isChance reports whether a part fits the one column of a key only by its type, although a queue could also append.
func (d *draft) isChance(ctx context.Context, choice keyChoice) bool {
	if len(choice.columns) > 1 || choice.weakest > possible || choice.columns[0].from.origin == ofName {
		return false
	}
	return d.chosen[0].isSequence() || d.isAutomatic(choice.columns[0].name) && d.compare(ctx, choice.columns...).found == 0
}

// isAutomatic reports whether the database can make the id of a row.
func (d *draft) isAutomatic(name string) bool {
	return d.isOwnID(name) && ownerOf(name) == "" && !d.allColumns().named(name)[0].IsRequired
}

// isOwnID reports whether a column is the primary key, and not the id of another table's row.
func (d *draft) isOwnID(name string) bool {
	return slices.Equal(d.table.Primary, []string{name}) && (ownerOf(name) == "" || ownerOf(name) == lastOf(d.tableWords()))
}

// isNumbered reports whether a key is the primary one, and the database counts it up for each new row.
func (d *draft) isNumbered(key ...column) bool {
	if len(key) != 1 || !slices.Equal(d.table.Primary, []string{key[0].name}) {
		return false
	}
	c := d.allColumns().named(key[0].name)[0]
	return c.Type.Kind.IsNumber() && !c.IsRequired && (c.HasDefault || d.isOwnID(c.Name))
}

// numbersNewRows reports whether a queue would put its own ids into a key that the database numbers. These may be
// those of other rows, now or later. Only entries that evidently change existing rows may use that key.
func (d *draft) numbersNewRows(ctx context.Context, choice keyChoice) bool {
	switch {
	case d.As != Queue || !d.isNumbered(choice.columns...) || !d.isOwnID(choice.columns[0].name):
		return false
	case vocabulary(stems("updates changes edits patches")).hasAny(vocabulary(d.tableWords()).without(d.keyWords())):
		return false
	case d.chosen[0].isSequence() || choice.columns[0].from.origin > ofName:
		return true
	}
	return !d.hasOneValue() && d.compare(ctx, choice.columns...).found == 0
}

// isPartOfIndex reports whether a unique index has the columns and others, so that they can fit several rows.
func (d *draft) isPartOfIndex(key []column) bool {
	return slices.ContainsFunc(d.listIndexes(), func(index []string) bool {
		return len(index) > len(key) && !slices.ContainsFunc(key, func(c column) bool { return !slices.Contains(index, c.name) })
	})
}

func (d *draft) listIndexes() [][]string {
	return slices.Concat([][]string{d.table.Primary}, d.table.Unique)
}

func (d *draft) isInIndex(c tableColumn) bool {
	return slices.Contains(slices.Concat(d.listIndexes()...), c.Name)
}

// listKeyChoices returns each way to fill the columns of a unique index, and then those to find a row without one.
func (d *draft) listKeyChoices() (choices []keyChoice) {
	if len(d.parts) > maxParts {
		return nil
	}
	add := func(choice keyChoice) {
		isKnown := slices.ContainsFunc(choices, func(other keyChoice) bool { return slices.Equal(other.columns, choice.columns) })
		switch {
		case isKnown:
		case d.mayLeaveOutParts(choice.columns):
			choices = append(choices, choice)
		case d.As == Increments && choice.index >= 0 && choice.weakest > unlikely: // the user can give the other parts names
			choice.weakest = unlikely
			choices = append(choices, choice)
		}
	}
	for i, index := range d.listIndexes() {
		columns := d.allColumns().filter(func(c tableColumn) bool { return slices.Contains(index, c.Name) })
		if len(columns) == 0 || len(columns) != len(index) {
			continue
		}
		d.assignParts(columns, func(choice keyChoice) {
			choice.index = i
			if d.completeKey(&choice, columns) {
				add(choice)
			}
		})
	}
	if d.As == Queue && d.names.Pattern == nil {
		return choices
	}
	d.assignParts(d.allColumns().filter(func(c tableColumn) bool { return !c.IsComputed }), func(choice keyChoice) {
		if len(choice.columns) == 0 || choice.weakest == unfit || len(choice.columns) < len(d.parts) && d.isPartOfIndex(choice.columns) {
			return
		}
		if !d.needsNoIndex(choice.columns) {
			choice.weakest = unlikely
		}
		add(choice)
	})
	return choices
}

// maxAssignments limits the work for keys with many parts in a table with many columns.
const maxAssignments = 2000

// assignParts calls visit with each way to give some of the parts one of the columns each.
func (d *draft) assignParts(columns tableColumns, visit func(keyChoice)) {
	options := make([][]keyChoice, len(d.parts)) // each has one column
	for i, p := range d.parts {
		for _, c := range columns {
			if a := d.affinityOf(p, c); a > unfit {
				t, _ := d.typeFor(p, c, true)
				options[i] = append(options[i], keyChoice{columns: []column{{name: c.Name, typ: t, from: p}}, weakest: a})
			}
		}
		slices.SortStableFunc(options[i], func(a, b keyChoice) int { return int(b.weakest - a.weakest) })
	}
	left := maxAssignments
	var assign func(i int, choice keyChoice)
	assign = func(i int, choice keyChoice) {
		if i == len(d.parts) {
			left--
			visit(choice)
			return
		}
		for _, o := range options[i] {
			if left > 0 && !hasColumn(choice.columns, o.columns[0].name) {
				assign(i+1, keyChoice{columns: slices.Concat(choice.columns, o.columns), index: -1, weakest: min(choice.weakest, o.weakest)})
			}
		}
		assign(i+1, choice)
	}
	assign(0, keyChoice{index: -1, weakest: designated})
}

// completeKey fills the other columns of an index from fields, or with today, and reports whether it could.
func (d *draft) completeKey(choice *keyChoice, index tableColumns) bool {
	for _, c := range index.filter(func(c tableColumn) bool { return !hasColumn(choice.columns, c.Name) }) {
		added := column{name: c.Name, from: d.findKeyField(c)}
		switch {
		case added.from != nil:
			added.typ, _ = d.typeFor(added.from, c, true)
		case d.As == Increments && isDay(c) && !longPeriods.hasAny(stems(c.Name)) && !slices.ContainsFunc(d.parts, (*piece).isCalendar):
			added.typ, added.fallback, added.comment = value.Type{Kind: value.Date}, "now", "the day of the flush, in UTC unless you add a zone"
		default:
			return false
		}
		choice.columns = append(slices.Clip(choice.columns), added)
	}
	return true
}

// findKeyField returns the field that nearly all entries have for a column of the key, or nil.
func (d *draft) findKeyField(c tableColumn) *piece {
	for _, f := range slices.Backward(d.fields) { // the paths around an array come last
		_, fits := d.typeFor(f, c, true)
		switch {
		case !fits || 2*len(f.values) <= len(d.entries):
		case f.origin == ofElement && takesElement(c, f):
			return f
		case f.origin == ofPayload && d.source == rows.List && d.As == Increments && d.affinityOf(f, c) >= possible:
			return f
		case f.origin != ofFields:
		case slices.Equal(d.columnsForField(f, d.allColumns()).names(), []string{c.Name}):
			return f
		}
	}
	return nil
}

// mayLeaveOutParts reports whether a row can be found without the parts that are not among the columns. Increments of
// several days add up, their times have a latest one, and a key whose value has the ids needs no other.
func (d *draft) mayLeaveOutParts(key []column) bool {
	hasFields := slices.ContainsFunc(key, func(c column) bool { return c.from != nil && c.from.origin > ofValue })
	return !slices.ContainsFunc(d.parts, func(p *piece) bool {
		switch {
		case usesPiece(key, p), p.origin == ofValue && len(key) > 0, d.isPeriodOfTimes(p):
			return false
		case d.As == Increments && (p.isCalendar() || p.isNamed && len(d.allColumns().named(p.name)) == 0):
			return false
		case d.As == Increments && p.origin == ofKey && len(key) == 1 && slices.Equal(d.table.Primary, []string{key[0].name}) && len(d.designatedBy(p)) > 0:
			return false // the row of an option has the id of its poll already
		}
		return p.origin == ofName && !hasFields || !hasFields && d.As != Queue
	})
}

// isPeriodOfTimes reports whether a part only says from which day the values are, which are times for a column of times.
func (d *draft) isPeriodOfTimes(p *piece) bool {
	hasTimes := d.hasOneValue() && d.payload().areTimes()
	return p.isCalendar() && hasTimes && slices.ContainsFunc(d.columnsForValue(d.payload(), d.freeColumns()), d.payload().suits)
}

// isForAmounts reports whether a column is a count, or the only one for the value. It then has no ids.
func (d *draft) isForAmounts(c tableColumn) bool {
	return isCount(stems(c.Name)) || d.hasOneValue() && slices.Equal(d.columnsForValue(d.payload(), d.freeColumns()), tableColumns{c})
}

// needsNoIndex reports whether columns evidently find a row: the user has named them, or they are the ids and days in a
// table that has only numbers and times besides.
func (d *draft) needsNoIndex(key []column) bool {
	return areChosenByUser(key...) || !d.isPartOfIndex(key) && !slices.ContainsFunc(d.allColumns(), func(c tableColumn) bool {
		isID := ownerOf(c.Name) != "" || isDay(c)
		switch {
		case hasColumn(key, c.Name):
			return d.isAutomatic(c.Name) || !isID && (c.Type.Kind != value.Text || !c.IsRequired || isTime(c))
		case d.isAutomatic(c.Name):
			return false
		}
		return isID || !(isPlainNumber(c) || isTime(c) || c.Type.Kind == value.Bool)
	})
}

// affinityOf says how well a part suits a column.
func (d *draft) affinityOf(p *piece, c tableColumn) affinity {
	_, fits := d.typeFor(p, c, true)
	designatedColumns := d.designatedBy(p)
	field := slices.IndexFunc(d.fields, func(f *piece) bool { return f.origin == ofFields && len(f.values) > 0 && fold(f.name) == fold(c.Name) })
	switch {
	case !fits, p.isNamed && len(d.allColumns().named(p.name)) > 0 && !slices.Contains(designatedColumns, c):
		return unfit
	case field >= 0 && !p.isNamed && !slices.Contains(p.values, d.fields[field].values[0]): // the field with the column's name wins
		return unlikely
	case slices.Contains(designatedColumns, c):
		return designated
	case len(designatedColumns) > 0:
		return unlikely
	case p.all(yearAndMonth) && isDay(c) && vocabulary(stems("day daily")).hasAny(slices.Concat(stems(c.Name), d.tableWords())):
		return unlikely
	case p.isCalendar() && (isDay(c) || isTime(c) || periods.hasAny(stems(c.Name)) || moments.hasAny(stems(c.Name))):
		return likely
	case p.isCalendar(), isTime(c), isDay(c):
		return unlikely
	case field >= 0:
		return likely
	}
	return d.affinityByWords(p, c)
}

// designatedBy returns the columns that the name of a part or the word before it name: user_id for user:*.
func (d *draft) designatedBy(p *piece) tableColumns {
	if named := d.allColumns().named(p.name); p.isNamed && len(named) > 0 {
		return named
	}
	hint := lastOf(stems(p.hint()))
	if hint == "" || p.isCalendar() || hint == lastOf(d.tableWords()) && len(d.table.Primary) == 1 && len(d.parts) == 1 {
		return nil
	}
	return d.allColumns().filter(func(c tableColumn) bool {
		return ownerOf(c.Name) == hint || d.isInIndex(c) && slices.Equal(stems(c.Name), []string{hint})
	})
}

// affinityByWords is affinityOf for a part that neither names a column nor is a date.
func (d *draft) affinityByWords(p *piece, c tableColumn) affinity {
	before, owner, table := stems(strings.Join(p.before, " ")), ownerOf(c.Name), d.tableWords()
	isNumber, isPrimary := p.inferType(false).Kind == value.Int64, slices.Contains(d.table.Primary, c.Name)
	// In user:*:views, the first word says whose id follows. In views:*, it may also name the value.
	namesOther := len(d.parts) == 1 && !p.isLast && len(before) > 0 && !isCount(before) && !vocabulary(table).hasAny(before) && !slices.Contains(before, owner)
	switch {
	case owner != "" && slices.Contains(before, owner), p.isCalendarPart(c):
		return likely
	case isPrimary && len(d.table.Primary) == 1 && slices.Contains(before, lastOf(table)) && !isCount([]string{lastOf(table)}):
		return likely
	case owner != "" && len(d.parts) == 1 && slices.Contains(table, owner) && (isCount(table) || slices.Contains(table, "stat")):
		return likely
	case namesOther && (owner != "" || d.isNumbered(column{name: c.Name})), isNumber && c.Type.Kind == value.Text && !isPrimary && owner == "":
		return unlikely
	}
	return possible
}

// respellDays keeps the digits of 20260102 for a column of texts if its rows have them so.
func (d *draft) respellDays(ctx context.Context, key []column) []column {
	verbatim := slices.Clone(key)
	for i, c := range key {
		if c.typ.IsCompact && d.allColumns().named(c.name)[0].Type.Kind != value.Date {
			verbatim[i].typ = value.Type{Kind: value.Text}
			key[i].comment = "the column gets 2006-01-02; with the type text, it gets 20060102"
		}
	}
	if !slices.Equal(verbatim, key) && d.compare(ctx, verbatim...).found > 0 {
		return verbatim
	}
	return key
}

func hasColumn(columns []column, name string) bool {
	return slices.ContainsFunc(columns, func(c column) bool { return c.name == name })
}

func usesPiece(columns []column, p *piece) bool {
	return slices.ContainsFunc(columns, func(c column) bool { return c.from == p })
}
