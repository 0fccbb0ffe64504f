package draft

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// equalByChance is how many different values of a column can equal those of a field that has nothing to do with it.
const equalByChance = 4

// proposeColumns returns a choice for each column that a piece may belong to, in the order of the table.
func proposeColumns(ctx context.Context, f facts, key rowKey) (choices []choice[column]) {
	free := f.table.freeColumns(key.columns)
	options, unnamed := make(map[string][]option[column]), listValues(f, key)
	for _, p := range listValues(f, key) {
		named, e := findNamedColumns(f, p)
		for _, c := range lists.Filter(named, func(c tableColumn) bool { return slices.Contains(free, c) && fitsColumn(p, c) }) {
			options[c.Name] = append(options[c.Name], offerPiece(p, c, e))
		}
		unnamed = lists.Filter(unnamed, func(other *piece) bool { return len(named) == 0 || !p.overlaps(other) })
	}
	hasNamed := len(options) > 0
	isOpen := func(c tableColumn) bool { return options[c.Name] == nil }
	unnamed = lists.Filter(unnamed, func(p *piece) bool {
		found, e := findAgreeingColumns(ctx, f, key, p, lists.Filter(free, func(c tableColumn) bool { return isOpen(c) && fitsColumn(p, c) }))
		for _, c := range found {
			options[c.Name] = []option[column]{offerPiece(p, c, e)}
		}
		return found == nil && p.origin != ofPayload
	})
	open := lists.Filter(free, isOpen)
	for _, p := range unnamed {
		for _, c := range guessColumn(f, key, p, unnamed, lists.Filter(open, isOpen), hasNamed) {
			options[c.Name] = guessPieces(ctx, f, key, c, unnamed, open)
		}
	}
	for _, c := range lists.Filter(free, func(c tableColumn) bool { return options[c.Name] != nil }) {
		for i, o := range options[c.Name] {
			if doubt := compareShapes(ctx, f, key, o.value); doubt != "" {
				o.doubt, o.hasClue = doubt+"; to convert a value or to change only a part of it, write sql in place of table", false
				options[c.Name][i] = offerPiece(o.value.from, c, o.evidence)
			}
		}
		choices = append(choices, choice[column]{options: options[c.Name], question: "can't tell what the column " + show(c.Name) + " gets", isOfNames: true})
	}
	if len(choices) == 0 {
		return proposeCount(f, key)
	}
	return choices
}

// listValues returns the pieces that the key leaves for other columns. The parts of increments only tell keys apart.
func listValues(f facts, key rowKey) []*piece {
	all := slices.Concat(lists.Filter(f.parts, func(p *piece) bool {
		return p.origin == ofValue || f.As != Increments && !key.isUnknown && (key.appends() || !p.isCalendar() || p.isNamed)
	}), f.fields)
	if f.whole != nil && f.As != Increments && f.Column != "" {
		all = append(all, f.whole)
	}
	return lists.Filter(all, func(p *piece) bool { // a field that is null in the whole sample has only its name
		return !usesPiece(key.columns, p) && (len(p.values) > 0 || len(f.table.named(p.plainName())) > 0)
	})
}

// listSpare returns the pieces of which no column takes anything.
func listSpare(f facts, key rowKey, columns []column) []*piece {
	return lists.Filter(listValues(f, key), func(p *piece) bool {
		isTaken := slices.ContainsFunc(slices.Concat(key.columns, columns), func(c column) bool { return c.from != nil && c.from.overlaps(p) })
		return !isTaken && p != f.whole && p.origin != ofElement && p.name != rows.OuterPrefix+f.path
	})
}

func offerPiece(p *piece, c tableColumn, e evidence) option[column] {
	o := option[column]{value: p.into(c, false), evidence: e}
	if !e.isSaid && !e.isNamed || e.doubt != "" {
		o.when = p.describe()
	}
	return o
}

// findNamedColumns returns the columns that the user or a name in Redis gives to a piece. The words value, score and
// position are not in Redis, so they name nothing.
func findNamedColumns(f facts, p *piece) (named []tableColumn, e evidence) {
	isValue := p.origin == ofPayload || p == f.whole
	switch {
	case isValue && f.Column != "":
		return f.table.named(f.Column), evidence{isSaid: true}
	case p.isNamed && len(f.table.named(p.name)) > 0:
		return f.table.named(p.name), evidence{isSaid: true}
	case p.origin == ofPayload && !(f.source == rows.List && f.As == Increments):
		named = f.namedColumns()
	case p.origin == ofFields:
		named = closestTo(p.plainName(), f.table.columns)
	case p.origin <= ofName:
		named = lists.Filter(f.table.columns, func(c tableColumn) bool {
			return isNamed(f, p.into(c, false)) && !f.table.isOwnID(c.Name) && !slices.ContainsFunc(f.fields, func(field *piece) bool { return fold(field.name) == fold(c.Name) })
		})
	}
	named = lists.Filter(named, func(c tableColumn) bool { // 5 comments are no comment, and a flag published is no published_at
		isExact := fold(p.plainName()) == fold(c.Name) && p.origin == ofFields || slices.Contains(words(strings.Join(f.literals(), " ")), fold(c.Name))
		return p.origin <= ofName || isExact || p.suits(c)
	})
	e.isNamed = len(named) > 0
	if len(named) > 1 {
		e.doubt = "the columns " + showAll(columnNames(named)) + " have the same name"
	}
	return named, e
}

// shapeOf tells values apart that one type of column can hold.
func shapeOf(text string) string {
	number, err := strconv.ParseFloat(text, 64)
	switch {
	case strings.HasPrefix(text, "{"):
		return "JSON objects"
	case strings.HasPrefix(text, "["):
		return "JSON arrays"
	case err != nil:
		return "words"
	case number >= 1e9 && number < 4e9:
		return "times in seconds"
	case number >= 1e12 && number < 4e12:
		return "times in milliseconds"
	}
	return "numbers"
}

// compareShapes says how the stored values of a column are of another kind than those that it would get, or returns "".
func compareShapes(ctx context.Context, f facts, key rowKey, c column) string {
	var sent, stored []string
	sentMembers, storedMembers := make(fieldSet), make(fieldSet)
	for _, row := range lists.Filter(f.table.compare(ctx, f.entries, key.columns, c), func(row comparison) bool { return row.hasStored() && row.stored != "0" }) {
		sent, stored = append(sent, shapeOf(row.sent)), append(stored, shapeOf(row.stored))
		if areObjects([]string{row.sent, row.stored}) {
			sentMembers.addPaths(0, "", row.sent, 1)
			storedMembers.addPaths(0, "", row.stored, 1)
		}
	}
	if len(stored) > 0 && !hasAny(sent, stored) {
		return "Redis has " + sent[0] + " where the rows have " + stored[0]
	}
	if lost := without(slices.Sorted(maps.Keys(storedMembers)), slices.AppendSeq(namesOf(f.fields), maps.Keys(sentMembers))); len(lost) > 0 {
		return "the stored JSON would lose its " + showAll(lists.Head(lost, maxOffers))
	}
	return ""
}

// findAgreeingColumns returns the columns that have the values of a piece in each row that the key finds.
func findAgreeingColumns(ctx context.Context, f facts, key rowKey, p *piece, open []tableColumn) (agreeing []tableColumn, e evidence) {
	isCopyOfKey := slices.ContainsFunc(key.columns, func(c column) bool { return c.from != nil && slices.Equal(c.from.values, p.values) })
	if key.found <= equalByChance || len(lists.Distinct(p.values)) <= equalByChance || isCopyOfKey || f.As == Increments || !f.table.isUnique(key.columns) {
		return nil, e
	}
	for _, c := range lists.Filter(open, p.suits) {
		compared := f.table.compare(ctx, f.entries, key.columns, p.into(c, false))
		sent := lists.Map(compared, func(row comparison) string { return row.sent })
		if len(sent) > 0 && lists.Every(compared, comparison.isEqual) {
			agreeing, e = append(agreeing, c), evidence{agreeing: len(lists.Distinct(sent)), byChance: equalByChance}
		}
	}
	if len(agreeing) > 1 {
		e.doubt = "the columns " + showAll(columnNames(agreeing)) + " have the same values"
	}
	return agreeing, e
}

// proposeCount lets each entry of a list or stream count once, if it has only the id of its row.
func proposeCount(f facts, key rowKey) (choices []choice[column]) {
	if f.As != Increments || !f.isSequence() || len(key.columns) == 0 {
		return nil
	}
	named, e := f.table.named(f.Column), evidence{isSaid: true}
	if f.Column == "" {
		named, e = f.namedColumns(), evidence{isNamed: true}
	}
	for _, p := range listSpare(f, key, nil) {
		if p.kind().IsNumber() && !p.areTimes() && ownerOf(p.name) == "" {
			e.doubt = "the amount may be " + p.describe()
		}
	}
	for _, c := range lists.Head(lists.Filter(named, isPlainNumber), 1) {
		count := only(column{name: c.Name, typ: value.Type{Kind: value.Int64}, constant: "1"}, e, "each entry counts once")
		count.question = "can't tell what the column " + show(c.Name) + " gets"
		choices = append(choices, count)
	}
	return choices
}

// askForValue returns a refusal if no column gets the value of an entry. It offers the columns that can take it.
func askForValue(ctx context.Context, f facts, key rowKey, columns []column) *refusal {
	free, example := f.table.freeColumns(key.columns, columns), show(f.chosen[0].Name)
	p := f.whole
	if f.hasOneValue() {
		p = f.payload()
	}
	isRowOfKey := len(key.columns) > 1 || len(key.columns) == 1 && len(free) == 0 // such as a like
	switch {
	case f.As == Increments && !slices.ContainsFunc(columns, column.hasAmounts) && !f.isShare && (!f.hasOneValue() || len(columns) > 0):
		return refuse("no column of the table %s gets a number of %s that could be added", show(f.table.name), example).withStart()
	case p == nil && len(columns) == 0 && !isRowOfKey:
		return refuse("no column of the table %s gets anything of %s", show(f.table.name), example).withStart()
	case p == nil, len(columns) > 0 && usesPiece(slices.Concat(columns, key.columns), p):
		return nil
	case f.Column != "":
	case p == f.whole && (len(columns) > 0 || isRowOfKey && len(listSpare(f, key, nil)) == 0):
		return nil
	case p != f.whole && len(key.columns) > 1 && lists.Every(free, isTime) && !p.areTimes(): // see askAboutIgnored
		return nil
	}
	cause := explainMissingColumn(f, p)
	isCounted := f.As == Increments || f.As == Totals && !p.areTimes()
	fitting := lists.Filter(free, func(c tableColumn) bool { return fitsColumn(p, c) && (!isCounted || isPlainNumber(c)) })
	if natural := lists.Filter(fitting, p.suits); len(natural) > 0 || p == f.whole {
		fitting = natural
	}
	which := judge(choice[string]{options: guessColumnsOfValue(ctx, f, key, p, fitting), question: cause.reason, isOfNames: true})
	cause.asking(f.Options, which, func(o *Options, name string) { o.Column = name })
	cause.needsStart = p == f.whole || len(cause.offers) == 0
	return cause
}

// explainMissingColumn says why no column gets a value.
func explainMissingColumn(f facts, p *piece) *refusal {
	named, _ := findNamedColumns(f, p)
	switch serialized := value.RefuseSerialized(p.values[0]); {
	case serialized != nil:
		return refuse("the value %v", serialized)
	case len(named) > 0 && !fitsColumn(p, named[0]):
		return refuse("the column %s is of the type %s, which can't take %s", show(named[0].Name), show(named[0].Declared), p.describe())
	case f.Column != "":
		return refuse("the table %s has no column %s beside its key", show(f.table.name), show(f.Column))
	case p == f.whole:
		return refuse("no field of %s has the name and the type of a column of the table %s", show(f.chosen[0].Name), show(f.table.name))
	}
	return refuse("can't tell which column of the table %s gets the %s of %s", show(f.table.name), p.name, show(f.entries[0].describe()))
}

// proposeOtherColumns asks for the columns that a new row needs. To others, it suggests what take would lose, or the clock.
func proposeOtherColumns(ctx context.Context, f facts, key rowKey, columns []column, write string) (choices []choice[column]) {
	makesRows := write == upsert || write == insert || key.isUnknown
	open, spare := f.table.freeColumns(key.columns, columns), listSpare(f, key, columns)
	for _, c := range open {
		mayIdentify := key.isUnknown && (ownerOf(c.Name) != "" || isDay(c) || f.table.isInIndex(c.Name))
		isNeeded := makesRows && (c.IsRequired || mayIdentify || f.table.isOwnID(c.Name) && !c.HasDefault)
		candidates := lists.Filter(spare, func(p *piece) bool {
			isLost := f.As == Queue && (p.origin < ofFields || f.losesFields()) && fold(p.name) != "id" && (ownerOf(c.Name) == "" || p.origin <= ofName || p.suits(c))
			return !key.isUnknown && (isNeeded || isLost)
		})
		next := choice[column]{options: guessPieces(ctx, f, key, c, candidates, open)}
		if isNeeded && f.source == rows.Stream && c.Type.Kind == value.Text && f.table.isInIndex(c.Name) {
			next.options = append(next.options, offerPiece(f.fields[0], c, evidence{hasClue: true})) // the ID of the entry
		}
		next.isOfNames = len(next.options) > 0
		if isNeeded {
			next.question = "a new row needs a value for " + show(c.Name)
		}
		if isNeeded || isClock(c) && (isClockOfChanges(c) || makesRows && !c.HasDefault) {
			next.options = append(next.options, offerFiller(f, c, mayIdentify))
		}
		for i, o := range next.options {
			if !key.appends() && !(o.value.fallback == "now" && isClockOfChanges(c)) {
				next.options[i].value.merge = value.First
				next.options[i].when += "; a stored value stays"
			}
		}
		choices = append(choices, next)
	}
	return lists.Filter(choices, func(c choice[column]) bool { return len(c.options) > 0 })
}

// offerFiller returns what a column can get if Redis has nothing for it.
func offerFiller(f facts, c tableColumn, mayIdentify bool) option[column] {
	filled := column{name: c.Name, typ: cmp.Or(c.Type, value.Type{Kind: value.Text})}
	when := "always this value, which you can change"
	switch kind := filled.typ.Kind; {
	case kind == value.UUID && ownerOf(c.Name) == "" && !mayIdentify || kind == value.UUID && f.table.isOwnID(c.Name):
		filled.expression, when = cmp.Or(f.table.db.Tables.NewUUID(), blank), "a new UUID"
	case mayIdentify, kind == value.UUID, f.table.isInIndex(c.Name) && f.table.isUnique([]column{filled}):
		filled.expression = blank
	case isDay(c):
		filled.typ, filled.fallback, when = value.Type{Kind: value.Date}, "now", "the day of the flush"
	case isTime(c):
		filled.typ, filled.fallback, when = value.Type{Kind: value.Timestamp}, "now", "the time of the flush"
	case kind == value.Bool:
		filled.constant = "false"
	case kind == value.JSON:
		filled.constant = "{}"
	case ownerOf(c.Name) != "":
		filled.constant, when = blank, "all new rows belong to one id, which you write here"
	case kind.IsNumber():
		filled.constant = "0"
	default:
		filled.constant = "-"
	}
	return option[column]{value: filled, when: when}
}
