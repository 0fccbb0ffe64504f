package draft

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// matchColumns gives the parts and fields columns of an existing table, and compares the sample with its rows. With a
// refusal, it leaves the draft as a start for statements.
func (d *draft) matchColumns(ctx context.Context) *refusal {
	keyErr := d.findKey(ctx)
	d.lacksKey = keyErr != nil
	d.matchParts()
	var valueErr *refusal
	switch {
	case d.values.Pattern != nil:
		valueErr = d.matchValueParts()
	case d.hasOneValue():
		valueErr = d.matchValue()
	case d.source != rows.Set || d.isJSON:
		valueErr = d.matchFields()
	}
	if valueErr == nil && d.As == Increments && !d.hasSiblings && !slices.ContainsFunc(d.columns, func(c column) bool { return c.hasAmounts() }) {
		valueErr = refuse("no column of the table %s gets a number of %s that could be added", show(d.TableName), show(d.chosen[0].Name))
	}
	d.lacksColumn = valueErr != nil
	d.stored = d.compareWith(ctx, d.TableName, d.key, d.columns)
	err := cmp.Or(keyErr, d.checkParts(ctx), valueErr)
	if err != nil {
		d.needsSQL = true
		d.leaveBlank("%s", err)
	}
	return err
}

// freeColumns returns those that a mapping can write, and that have no value yet.
func (d *draft) freeColumns() tableColumns {
	return d.allColumns().filter(func(c tableColumn) bool {
		isKey := hasColumn(d.key, c.Name) || slices.Contains(d.table.Primary, c.Name) && (len(d.key) > 0 && !c.IsRequired || d.isAutomatic(c.Name) || d.isNumbered(column{name: c.Name}))
		return !c.IsComputed && dialect.CheckName("column", c.Name) == nil && !isKey && !hasColumn(d.columns, c.Name)
	})
}

// isUsed reports whether a column takes the piece.
func (d *draft) isUsed(p *piece) bool { return usesPiece(d.key, p) || usesPiece(d.columns, p) }

// assign gives a piece to the only one of the columns that can take it, and reports whether there is one.
func (d *draft) assign(p *piece, columns tableColumns, comment string) bool {
	columns = d.keepFitting(p, columns)
	if len(columns) != 1 {
		return false
	}
	t, _ := d.typeFor(p, columns[0], false)
	d.columns = append(d.columns, column{name: columns[0].Name, typ: t, from: p, comment: comment})
	return true
}

func (d *draft) keepFitting(p *piece, columns tableColumns) tableColumns {
	return columns.filter(func(c tableColumn) bool {
		_, fits := d.typeFor(p, c, false)
		return fits
	})
}

// guessed is the comment of a column that no name points to.
const guessed = "check this: only the type fits"

// matchParts gives columns to the parts of names that do not find the row.
func (d *draft) matchParts() {
	for _, p := range d.parts {
		if d.isUsed(p) || p.origin == ofValue || d.As == Increments && !d.lacksKey || len(d.key) > 0 && d.isPeriodOfTimes(p) {
			continue
		}
		if !d.assign(p, d.freeColumns().filter(func(c tableColumn) bool { return d.affinityOf(p, c) >= likely && !d.isOwnID(c.Name) }), "") && d.appends() {
			d.assign(p, d.freeColumns().filter(func(c tableColumn) bool { return ownerOf(c.Name) != "" && !d.isNamedByField(c) }), guessed)
		}
	}
}

func (d *draft) isNamedByField(c tableColumn) bool {
	return slices.ContainsFunc(d.fields, func(f *piece) bool {
		return f.origin == ofFields && slices.Contains(d.columnsForField(f, d.allColumns()), c)
	})
}

// matchValue gives the value or score the column that the user or the keys name, or else the only one that suits it.
func (d *draft) matchValue() *refusal {
	from := d.payload()
	if d.isUsed(from) && d.countsEntries() { // the elements of a list are ids
		return nil
	}
	free := d.freeColumns()
	choices := d.columnsForValue(from, free)
	if d.assign(from, choices, "") {
		return nil
	}
	suitable := d.keepFitting(from, free)
	if d.Column == "" && len(choices) == 0 && len(d.key) > 1 && !slices.ContainsFunc(free, func(c tableColumn) bool { return !isTime(c) }) {
		return d.checkOnlyPresence(from)
	}
	cause := refuse("can't tell which column of the table %s gets the %s of %s, such as %s", show(d.TableName), from.name, show(d.chosen[0].Name), show(from.values[0]))
	switch serialized := value.RefuseSerialized(from.values[0]); {
	case serialized != nil:
		return refuse("the value %w", serialized)
	case len(choices) == 1:
		t, _ := d.typeFor(from, choices[0], false)
		cause = refuse("the column %s is of the type %s, which can't take values such as %s", show(choices[0].Name), show(choices[0].Declared), show(from.misfits(t, false)[0]))
	case d.Column != "":
		cause = refuse("the table %s has no column %s beside its key", show(d.TableName), show(d.Column))
	}
	if natural := suitable.filter(from.suits); len(natural) > 0 {
		suitable = natural
	}
	for _, c := range suitable {
		cause.offering(d.Options, show(c.Name)+" gets "+show(from.values[0])+" of "+show(d.entries[0].describe()), func(o *Options) { o.Column = c.Name })
	}
	return cause
}

// checkOnlyPresence refuses to leave out a value that may say that there is no row, as 0 does for a like.
func (d *draft) checkOnlyPresence(from *piece) *refusal {
	if slices.ContainsFunc(from.values, func(v string) bool { return slices.Contains([]string{"0", "-1", "false"}, strings.ToLower(v)) }) {
		return refuse("%s has values such as 0, and the table %s has no column for them; if they mean that a row has to go, a statement has to delete it",
			show(d.chosen[0].Name), show(d.TableName))
	}
	d.note("The table has no column for the %s, so each entry makes a row, whatever its %[1]s is.", from.name)
	return nil
}

// columnsForValue returns the columns that the user or the words of the patterns name, or else those that suit the values.
func (d *draft) columnsForValue(from *piece, free tableColumns) tableColumns {
	if d.Column != "" {
		return free.named(d.Column)
	}
	said, table := d.keyWords(), d.tableWords()
	isUntold := func(c tableColumn) bool { // the views of today are not the views
		return d.As == Increments || !periods.hasAny(vocabulary(slices.Concat(stems(c.Name), table)).without(said)) || slices.ContainsFunc(d.parts, (*piece).isCalendar)
	}
	free = free.filter(isUntold)
	named := free.filter(func(c tableColumn) bool { return ownerOf(c.Name) == "" }).namedBy(said, table).closestTo(d.spelledWords())
	if len(named) == 0 { // a name such as count has no word of its own
		named = free.named(lastOf(d.spelledWords()))
	}
	if len(named) > 0 && (len(d.keepFitting(from, named)) > 0 || !vocabulary(table).hasAny(coreOf(named[0].Name, table))) {
		return named
	}
	suitable := d.columnsForType(from, free.filter(func(c tableColumn) bool { return !isMilestone(c) }))
	if len(suitable) == 1 && !d.isMeantFor(suitable[0]) {
		return nil
	}
	return suitable
}

// isMeantFor reports whether more than its type says that a column is for a value: it has a generic name or the words of
// the keys, each new row needs it, or the table has nothing else.
func (d *draft) isMeantFor(c tableColumn) bool {
	named, table := stems(c.Name), vocabulary(d.tableWords())
	subject := table.without(fillers.without(d.keyWords()))
	switch {
	case len(generics.without(table.without(fillers.without(named)))) == 0, d.source == rows.SortedSet && slices.Contains(named, "scor"):
		return true
	case fold(c.Name) == "hits" && !isCount(subject), len(subject) > 0 && len(vocabulary(named).without(subject)) == 0:
		return true
	case d.appends() && c.IsRequired:
		return true
	}
	return !slices.ContainsFunc(d.freeColumns(), func(other tableColumn) bool { return other != c && !d.isClock(other) && !isMilestone(other) })
}

// columnsForType returns the columns that suit the values, or the one that suits them best.
func (d *draft) columnsForType(from *piece, free tableColumns) tableColumns {
	said, table := d.keyWords(), d.tableWords()
	suitable := d.keepFitting(from, free).filter(func(c tableColumn) bool {
		return from.suits(c) && !(isCount(vocabulary(table).without(said)) && isCount(stems(c.Name)) && d.source != rows.SortedSet) // likes are not views
	})
	for _, narrower := range []tableColumns{
		suitable.named(from.name),
		suitable.filter(func(c tableColumn) bool { return !d.isClock(c) }),
		suitable.filter(func(c tableColumn) bool { return d.isClock(c) && !changes.hasAny(stems(c.Name)) }),
	} {
		if len(narrower) == 1 {
			return narrower
		}
	}
	if required := suitable.filter(func(c tableColumn) bool { return c.IsRequired }); len(required) == 1 && d.appends() {
		return required
	}
	if len(suitable) == 0 && from.inferType(false).Kind == value.Int64 {
		return d.keepFitting(from, free).filter(func(c tableColumn) bool {
			return c.Type.Kind == value.Bool || d.appends() && ownerOf(c.Name) != ""
		})
	}
	return suitable
}

// isClock reports whether a column says when its row was made or changed.
func (d *draft) isClock(c tableColumn) bool {
	return isTime(c) && vocabulary(stems("created inserted updated modified")).hasAny(stems(c.Name))
}

// matchValueParts gives the parts of a value such as 84:10 the columns in the order of the table.
func (d *draft) matchValueParts() *refusal {
	parts := slices.DeleteFunc(slices.Clone(d.parts), func(p *piece) bool { return p.origin != ofValue || d.isUsed(p) })
	free := d.freeColumns()
	for _, columns := range []tableColumns{
		free,
		free.filter(func(c tableColumn) bool { return !d.isClock(c) }),
		free.filter(func(c tableColumn) bool { return c.IsRequired && !d.isClock(c) }),
	} {
		if len(columns) != len(parts) || d.Column != "" && len(columns.named(d.Column)) == 0 {
			continue
		}
		for i, p := range parts {
			if !d.assign(p, columns[i:i+1], "check this: the parts go to the columns in their order") {
				return refuse("the column %s can't take %s", show(columns[i].Name), show(p.values[0]))
			}
		}
		return nil
	}
	return refuse("the values have %d parts, and the table %s has %d columns for them", len(parts), show(d.TableName), len(free))
}

// matchFields gives each field the column of its name, or else one that means the same.
func (d *draft) matchFields() *refusal {
	fields := slices.DeleteFunc(slices.Clone(d.fields), d.isUsed)
	byColumn := make(map[string][]*piece)
	for _, f := range fields {
		if found := d.columnsForField(f, d.allColumns()); len(found) == 1 {
			byColumn[found[0].Name] = append(byColumn[found[0].Name], f)
		}
	}
	for _, c := range d.freeColumns() {
		claims := byColumn[c.Name]
		for _, isCloser := range []func(f *piece) bool{
			func(f *piece) bool { return f.name == c.Name },
			func(f *piece) bool { return fold(f.name) == fold(c.Name) },
		} {
			if slices.ContainsFunc(claims, isCloser) {
				claims = slices.DeleteFunc(claims, func(f *piece) bool { return !isCloser(f) })
			}
		}
		if len(claims) == 1 && !d.assign(claims[0], tableColumns{c}, "") {
			d.note("The column %s is of the type %s, which can't take the values of the field %s.", show(c.Name), show(c.Declared), show(claims[0].name))
		}
	}
	d.matchLongerNames()
	d.matchByType()
	d.askForTime()
	d.matchWhole()
	others := d.nameSpareFields()
	hasOnlyKey := slices.ContainsFunc(d.key, func(c column) bool { return c.from != nil && c.from.origin == ofFields }) && (len(others) == 0 || len(d.key) > 1)
	if len(d.columns) == 0 && !d.countsEntries() && !hasOnlyKey {
		return refuse("no field of %s has the name and the type of a column of the table %s; the fields are %s, and the columns %s",
			show(d.chosen[0].Name), show(d.TableName), showAll(others), showAll(d.freeColumns().names()))
	}
	return nil
}

func (d *draft) nameSpareFields() []string {
	names := namesOf(d.listSpareFields())
	return names[:min(len(names), maxFields)]
}

// listSpareFields returns the fields of which no column takes anything.
func (d *draft) listSpareFields() []*piece {
	return slices.DeleteFunc(slices.Clone(d.fields), func(f *piece) bool {
		return f.origin == ofElement || f.name == rows.OuterPrefix+d.path || slices.ContainsFunc(slices.Concat(d.key, d.columns), func(c column) bool {
			return c.from == f || c.from != nil && c.from.origin == ofFields && (c.from.name == rows.WholeField || strings.HasPrefix(c.from.name, f.name+".") || strings.HasPrefix(f.name, c.from.name+"."))
		})
	})
}

// columnsForField returns the columns that the name of a field or path points to.
func (d *draft) columnsForField(f *piece, columns tableColumns) tableColumns {
	if f.origin == ofElement {
		return columns.filter(func(c tableColumn) bool { return takesElement(c, f) })
	}
	table, steps := d.tableWords(), strings.Split(f.name, ".")
	if f.name == rows.OuterPrefix+"id" { // that of an order, for its items
		owners := slices.Concat(table[:max(0, len(table)-1)], d.keyWords())
		return columns.filter(func(c tableColumn) bool { return slices.Contains(owners, ownerOf(c.Name)) })
	}
	for i := range steps { // user.id is user_id, and data.sku is sku
		name := strings.Join(steps[i:], "_")
		if i > 0 && fold(name) == "id" && !slices.Contains([]string{"data", "payload", "attributes", "json"}, steps[i-1]) {
			break
		}
		owner := ownerOf(name)
		for _, found := range []tableColumns{
			columns.filter(func(c tableColumn) bool { // the id of an event is not the number of its row
				return fold(name) == "id" && d.As == Queue && ownerOf(c.Name) != "" && ownerOf(c.Name) == lastOf(table) && !hasPiece(d.fields, c.Name)
			}),
			columns.meaning(name, table),
			columns.filter(func(c tableColumn) bool { return ownerOf(c.Name) != "" && ownerOf(c.Name) == ownerOf(name+"_id") }),
			columns.filter(func(c tableColumn) bool {
				return owner != "" && (ownerOf(c.Name) == owner || slices.Equal(stems(c.Name), []string{owner}))
			}),
		} {
			if len(found) > 0 {
				return found
			}
		}
	}
	return nil
}

func hasPiece(pieces []*piece, name string) bool {
	return slices.ContainsFunc(pieces, func(p *piece) bool { return fold(p.name) == fold(name) })
}

// takesElement reports whether a column is meant for the position in a list, or for the ID of a stream's entry.
func takesElement(c tableColumn, element *piece) bool {
	if element.name == "position" {
		return slices.Contains([]string{"position", "pos", "index", "idx", "rank", "seq", "sortorder"}, fold(c.Name))
	}
	return c.Type.Kind == value.Text && slices.Contains(stems("entry stream message msg redis"), ownerOf(c.Name))
}

// matchByType pairs what is left where there is only one way: the time of an entry, and its amount.
func (d *draft) matchByType() {
	only := func(keep func(f *piece) bool) *piece {
		if left := slices.DeleteFunc(d.listSpareFields(), func(f *piece) bool {
			return len(f.values) == 0 || stems(f.name) == nil || fold(f.name) == "id" || !keep(f)
		}); len(left) == 1 {
			return left[0]
		}
		return nil
	}
	if f := only(func(f *piece) bool {
		return f.areTimes() && len(moments.without(stems(f.name))) == 0 || f.name == "score" && f.areTimes()
	}); f != nil {
		times := d.freeColumns().filter(d.isTimeOfEntry)
		if !d.assign(f, times.filter(func(c tableColumn) bool { return !d.isClock(c) }), guessed) && d.As == Queue {
			d.assign(f, times.filter(func(c tableColumn) bool { return !changes.hasAny(stems(c.Name)) }), guessed)
		}
	}
	if f := only(func(f *piece) bool { return len(amounts.without(fillers.without(stems(f.name)))) == 0 }); f != nil && len(d.columns) == 0 {
		d.assign(f, d.columnsForValue(f, d.freeColumns().filter(isPlainNumber)), guessed)
	}
}

// askForTime leaves a column blank that would get the time of the flush, although the entries of a queue have their own.
func (d *draft) askForTime() {
	times := slices.DeleteFunc(d.listSpareFields(), func(f *piece) bool { return !f.areTimes() })
	clocks := d.freeColumns().filter(func(c tableColumn) bool {
		return isTime(c) && (c.IsRequired || c.HasDefault || d.isClock(c)) && !changes.hasAny(stems(c.Name))
	})
	hasTime := slices.ContainsFunc(slices.Concat(d.key, d.columns), func(c column) bool { return c.isMoment() })
	if d.As == Queue && len(times) > 0 && len(clocks) > 0 && !hasTime {
		t, _ := d.typeFor(times[0], clocks[0], false)
		d.columns = append(d.columns, column{name: clocks[0].Name, typ: t, from: times[0], merge: blank, mayGetClock: true})
		d.leaveBlank("can't tell whether the column %s gets the time of the entry: if so, write {type: %s, field: %s}, or in a statement :%s; the clock is {type: timestamp, constant: now}",
			show(clocks[0].Name), scalar(t.String()), scalar(times[0].name), parameterName(times[0].name))
	}
}

// isTimeOfEntry reports whether a column can be meant for the time at which an entry has happened.
func (d *draft) isTimeOfEntry(c tableColumn) bool {
	known := vocabulary(slices.Concat(moments, d.tableWords(), d.keyWords(), stems("on event occurred happened recorded logged measured received inserted")))
	return isTime(c) && !isMilestone(c) && (c.IsRequired || len(known.without(stems(c.Name))) == 0)
}

// matchLongerNames gives a field the one column whose name only adds a word that says little: ip_address for ip.
func (d *draft) matchLongerNames() {
	for _, f := range d.listSpareFields() {
		said := stems(f.name)
		if f.origin != ofFields || said == nil || fold(f.name) == "id" || len(d.columnsForField(f, d.allColumns())) > 0 {
			continue
		}
		d.assign(f, d.freeColumns().filter(func(c tableColumn) bool {
			return slices.Equal(qualifiers.without(stems(c.Name)), said) && !d.isNamedByField(c)
		}), "check this: the field has a shorter name")
	}
}

// countsEntries gives each entry of a list or stream of increments the amount 1 if it has none, and reports whether it did.
func (d *draft) countsEntries() bool {
	if d.As != Increments || d.source != rows.List && d.source != rows.Stream {
		return false
	}
	one := &piece{name: "value", values: []string{"1"}}
	if !d.assign(one, d.columnsForValue(one, d.freeColumns()), "each entry counts once") {
		return false
	}
	d.columns[0].from, d.columns[0].constant = nil, "1"
	return true
}
