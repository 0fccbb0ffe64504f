package draft

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// The values of the setting write.
const (
	upsert = "upsert"
	update = "update"
	insert = "insert"
)

// applyMeaning decides how the columns are written.
func (d *draft) applyMeaning(ctx context.Context) error {
	if i := slices.IndexFunc(d.columns, func(c column) bool { return d.stored.numbers[c.name].IsAny() }); i >= 0 && d.As == "" {
		cause := refuse("%s\ninit prints no file until you say what these numbers are", d.stored.numbers[d.columns[i].name])
		cause.isChoice = true
		return cause.offeringMeanings(d.Options, Increments, Totals, Copy)
	}
	d.chooseMerges()
	if err := d.chooseGroup(ctx); err != nil {
		return err
	}
	d.chooseChangedSet()
	if d.table == nil {
		return d.chooseWriteForNewTable()
	}
	d.needsSQL = d.needsSQL || d.needsStatements()
	d.chooseWrite(ctx)
	d.chooseDeletes(ctx)
	d.nameParts(d.namesInExistingTable)
	d.addUnseenFields()
	d.noteLeftovers(ctx)
	return nil
}

// isMoment reports whether a column has a time, also as a number.
func (c *column) isMoment() bool {
	return c.typ.Kind == value.Timestamp || c.typ.Kind.IsNumber() && c.from != nil && c.from.areTimes()
}

// chooseMerges says for each column how a value and the stored one become one.
func (d *draft) chooseMerges() {
	for i := range d.columns {
		c := &d.columns[i]
		switch isCounting := d.As == Increments || d.As == Totals; {
		case d.appends(), c.isBlank():
		case d.As == Queue:
			d.chooseMergeInQueue(c)
		case d.As == Increments && d.isCounter(c):
			c.merge = value.Add
		case isCounting && c.isMoment() && vocabulary(stems("created first")).hasAny(stems(c.name)):
			c.merge = value.First
		case isCounting && c.isMoment():
			c.merge = value.Max
		case d.As == Totals && d.isCounter(c) && !d.canFall(c):
			c.merge, c.comment = value.Max, "it survives a key that starts again at 1; remove merge if it can fall"
		case d.As == Totals && d.isCounter(c):
			c.comment = "it may fall; merge: max would never lower it"
		case d.As == Increments && c.hasAmounts():
			c.merge, c.comment = c.mergeByNames(), "not named like a counter; write merge: add if it is one"
		case d.As == Totals && c.hasAmounts() && c.mergeByNames() == value.Max:
			c.merge = value.Max
		}
		d.askForOrder(c)
		if c.merge == "" && c.typ.Kind.IsNumber() && len(d.key) > 0 && d.takes() {
			c.merge = mergeReplace
		}
		d.checkNumbers(c)
	}
}

// askForOrder leaves the merge of a column blank if names that share a row can bring an older value after a newer one.
func (d *draft) askForOrder(c *column) {
	hasOlderValues := func(p *piece) bool { return d.isLeftOutOfKey(p) && (p.isCalendar() || c.isMoment()) }
	if c.merge == "" && c.from != nil && len(d.key) > 0 && slices.ContainsFunc(d.parts, hasOlderValues) {
		c.merge = blank
		d.leaveBlank("several keys can set the %s of one row, and an older one may be written last: write merge: max to keep the latest time or the largest number, or merge: replace if any of them will do", show(c.name))
	}
}

// isLeftOutOfKey reports whether names that differ only in a part have the same row.
func (d *draft) isLeftOutOfKey(p *piece) bool { return p.origin != ofValue && !usesPiece(d.key, p) }

// appends reports whether each entry becomes a new row.
func (d *draft) appends() bool { return len(d.key) == 0 && !d.lacksKey }

// needsStatements reports whether a column gets dates in a form that a mapping with table refuses.
func (d *draft) needsStatements() bool {
	return slices.ContainsFunc(slices.Concat(d.key, d.columns), func(c column) bool {
		return c.getsDay() || c.from != nil && c.from.isCalendar() && d.spellsExactly(c.from) && len(c.from.misfits(c.typ, true)) > 0
	})
}

// canFall reports whether the name or the sample shows that a total does not only grow.
func (d *draft) canFall(c *column) bool {
	named := stems(c.name)
	switch {
	case isCount(named):
	case c.from.origin == ofFields && !fillers.hasAny(named): // any number of an object
		return true
	default:
		named = slices.Concat(d.keyWords(), d.tableWords())
	}
	isNegative := func(v string) bool { return strings.HasPrefix(v, "-") }
	return fallingCounts.hasAny(named) && !risingCounts.hasAny(named) || slices.ContainsFunc(c.from.values, isNegative)
}

func (d *draft) chooseWriteForNewTable() error {
	switch {
	case len(d.key) > 0 || !d.takes():
	case d.As == Queue:
		d.write = insert
	default:
		return refuse("%s has no id that finds the row for an increment: write a * for the id in --keys", show(d.chosen[0].Name))
	}
	return nil
}

// chooseWrite lets the mapping make rows if it can, and if the sample or the table shows that some will be missing.
func (d *draft) chooseWrite(ctx context.Context) {
	filled, lacking := d.fillNewRows()
	reason := d.explainUpdate(ctx, lacking)
	d.write = upsert
	switch {
	case d.appends():
		d.write = insert
	case d.lacksKey && len(lacking) == 0 && len(filled) == 0 && !slices.ContainsFunc(d.parts, d.isUsed): // nothing else would identify a new row
		lacking = d.allColumns().filter(func(c tableColumn) bool {
			return !hasColumn(d.columns, c.Name) && (d.isOwnID(c.Name) || len(d.table.Primary) == 0)
		}).names()
	case d.needsSQL, len(d.columns) == 0: // a statement can't park a value that has no row
		d.lacksColumn = d.lacksColumn || len(d.columns) == 0 && len(lacking) > 0 && len(d.key) == 1
	case reason == "" && (d.stored.missing > 0 || d.belongsToKeys()):
	case reason == "":
		d.write = update
		if len(filled) == 0 {
			d.note("Each id in the sample has a row. To let the flush make the rows of new ids, set write: upsert before the first run.")
		}
	case !d.hasIndex && len(lacking) == 0 && slices.ContainsFunc(d.parts, (*piece).isCalendar): // each new day needs a row
		d.needsSQL = true
		d.note("Only statements can make the row of a new day, because %s.", reason)
	case d.stored.missing > d.stored.found, d.takes() && len(d.key) > 1 && d.stored.missing > 0:
		d.needsSQL = true
		lacking = slices.Concat(lacking, d.listLackingSubstance())
	default:
		d.write = update
		d.note("The flush makes no rows, because %s. %d of %d ids in the sample have none. Such values are parked until the application has made the rows; no_row: drop forgets them instead.",
			reason, d.stored.missing, d.stored.missing+d.stored.found)
	}
	if d.As == Queue && d.stored.found > 0 && len(d.columns) > 0 {
		d.note("%d entries of the sample have the key of an existing row, and change that row.", d.stored.found)
	}
	if d.write != update {
		d.completeNewRows(filled, distinct(lacking))
	} else if n, all := d.countAmbiguous(ctx, d.key...), d.stored.found+d.stored.missing; n > 0 && 2*(n+d.stored.missing) > all {
		d.leaveBlank("the mapping would park %d of %d ids, which have several rows or none: choose a key that finds one row", n+d.stored.missing, all)
	}
}

// explainUpdate says why the mapping should make no rows, or returns "".
func (d *draft) explainUpdate(ctx context.Context, lacking []string) string {
	switch obstacle := d.findObstacleToMirror(ctx); {
	case len(lacking) > 0:
		return "it has no value for " + showAll(lacking)
	case obstacle != nil:
		return text.Line(obstacle.Error())
	case d.As == Queue && d.isNumbered(d.key...):
		return "the database numbers the rows"
	case d.stored.missing > 0 && len(d.listLackingSubstance()) > 0:
		return "a missing row may be deleted, and a new one would have no " + showAll(d.listLackingSubstance())
	}
	return ""
}

// completeNewRows adds the columns that only a new row needs, and leaves blank those that only the user can fill.
func (d *draft) completeNewRows(filled []column, lacking []string) {
	for _, name := range lacking {
		filled = append(filled, column{name: name, expression: blankFor(name), merge: value.First})
	}
	for _, c := range filled {
		d.columns = append(d.columns, c)
		d.needsSQL = d.needsSQL || c.expression != ""
		if c.expression == blankFor(c.name) {
			d.leaveBlank("init has no value for %s in a new row of the table %s: give it one, or leave the column out if it may be empty", show(c.name), show(d.TableName))
		}
	}
	for i := range d.columns {
		c := &d.columns[i]
		if c.merge == value.Add && c.from != nil && c.from.origin == ofFields && d.allColumns().named(c.name)[0].IsRequired {
			c.fallback = "0"
		}
		if d.write == insert && !c.isBlank() {
			c.merge = ""
		}
	}
}

// listLackingSubstance returns the columns, such as title, that would stay empty in a new row of a table whose rows the
// application makes. It returns nil if the keys seem to be the source of the rows: they have texts, and no row yet.
func (d *draft) listLackingSubstance() []string {
	hasText := slices.ContainsFunc(d.columns, func(c column) bool { return c.typ.Kind == value.Text || c.typ.Kind == value.JSON })
	if len(d.key) != 1 || !d.isNumbered(d.key...) && fold(d.key[0].name) != "id" || hasText && d.stored.found == 0 {
		return nil
	}
	return d.freeColumns().filter(func(c tableColumn) bool {
		return !c.HasDefault && !isTime(c) && !isPlainNumber(c) && c.Type.Kind != value.Bool
	}).names()
}

// fillNewRows returns the columns that the worker can fill in a new row, and the names of those that only the
// application can.
func (d *draft) fillNewRows() (filled []column, lacking []string) {
	for _, c := range d.allColumns() {
		named := stems(c.Name)
		switch {
		case hasColumn(d.key, c.Name) || hasColumn(d.columns, c.Name) || c.IsComputed:
		case d.lacksKey && !d.isOwnID(c.Name) && (ownerOf(c.Name) != "" || isDay(c) || d.isInIndex(c)):
			lacking = append(lacking, c.Name)
		case c.HasDefault || d.isNumbered(column{name: c.Name}):
		case d.isOwnID(c.Name) && c.Type.Kind == value.UUID:
			filled = append(filled, column{name: c.Name, expression: cmp.Or(d.db.Tables.NewUUID(), blankFor(c.Name)), merge: value.First})
		case d.isOwnID(c.Name):
			filled = append(filled, column{name: c.Name, expression: blankFor(c.Name), merge: value.First})
		case isTime(c) && (c.IsRequired || d.isClock(c)) && changes.hasAny(named):
			filled = append(filled, column{name: c.Name, typ: value.Type{Kind: value.Timestamp}, fallback: "now"})
		case isTime(c) && (c.IsRequired && !vocabulary(stems("expires ends due starts birth")).hasAny(named) || d.isClock(c)):
			filled = append(filled, column{name: c.Name, typ: value.Type{Kind: value.Timestamp}, fallback: "now", merge: value.First})
		case d.lacksColumn && d.appends():
			lacking = append(lacking, c.Name)
		case !c.IsRequired:
		case isDay(c) && d.As == Queue:
			filled = append(filled, column{name: c.Name, typ: value.Type{Kind: value.Date}, fallback: "now", merge: value.First})
		case c.Type.Kind == value.Int64 && isPlainNumber(c) && !d.appends() && !slices.Contains(named, "pric") && (isCount(named) || fillers.hasAny(named)):
			filled = append(filled, column{name: c.Name, typ: c.Type, constant: "0", merge: value.First, comment: "only for a new row"})
		default:
			lacking = append(lacking, c.Name)
		}
	}
	return filled, lacking
}

// belongsToKeys reports whether nobody but the flush is likely to make the table's rows: their key has a day or several
// ids, or it is no number of the table's own, and the other columns are only counts and times.
func (d *draft) belongsToKeys() bool {
	if len(d.key) > 1 || d.key[0].typ.Kind == value.Date || d.As == Queue {
		return true
	}
	hasOtherData := slices.ContainsFunc(d.freeColumns(), func(c tableColumn) bool {
		return !d.isClock(c) && !isPlainNumber(c) && !(d.takes() && d.isOwnID(c.Name))
	})
	return !hasOtherData && (fold(d.key[0].name) != "id" || d.As == Copy)
}

// namesInExistingTable returns the name of a part's column, or one for a part that has none.
func (d *draft) namesInExistingTable(p *piece) []string {
	for _, c := range slices.Concat(d.key, d.columns) {
		if c.from == p {
			return []string{c.name}
		}
	}
	if p.isCalendar() && !hasColumn(d.key, "day") && !hasColumn(d.columns, "day") {
		return []string{"day"}
	}
	return nil
}

// noteLeftovers says which fields and columns the mapping does not write, and what the others may change.
func (d *draft) noteLeftovers(ctx context.Context) {
	if d.needsSQL || d.gaps != nil { // migrate can't read a blank, nor tell where a statement writes
		typed := slices.DeleteFunc(slices.Concat(d.key, d.columns), func(c column) bool { return c.typ.Kind == 0 })
		losses, _ := d.db.Tables.Losses(ctx, d.db.Pool, tableOf(d.TableName, nil, typed))
		for _, loss := range losses {
			d.note("WARNING: %s.", text.Line(loss))
		}
	}
	if spare := d.nameSpareFields(); len(spare) > 0 && !d.losesFields() {
		d.note("These fields stay in Redis, and get no column: %s. To write one, name it as the field of a column or value.", showAll(spare))
	} else if len(spare) > 0 && d.gaps != nil { // the plan names those of a file that is ready
		d.note("These fields are lost unless a column or statement gets them, because take removes them from Redis: %s.", showAll(spare))
	}
	if rest := d.freeColumns(); len(rest) > 0 {
		d.note("These columns get no value, and stay as they are: %s.", showAll(rest.names()))
	}
}

// takesFromRight reports whether the times or ids in a list fall from left to right, as after LPUSH.
func (d *draft) takesFromRight() bool {
	for _, p := range slices.Concat(d.fields, d.parts) {
		if p.origin == ofKey || !p.areTimes() && !slices.Contains([]string{"id", "seq"}, fold(p.name)) {
			continue
		}
		balance := 0
		for i := 1; i < len(p.values); i++ {
			if d.entries[p.entries[i]].key == d.entries[p.entries[i-1]].key {
				balance += text.CompareNatural(p.values[i-1], p.values[i])
			}
		}
		if balance != 0 {
			return balance > 0
		}
	}
	return false
}

// chooseChangedSet finds the application's own set of the changed ids.
func (d *draft) chooseChangedSet() {
	if d.takes() || len(d.keys.Parts) != 1 || d.names.Pattern != nil {
		return
	}
	for _, set := range d.sample.ChangedSets {
		isMember := func(e entry) bool {
			parts, _ := d.keys.Match(e.key)
			return slices.Contains(set.Pairs, e.key) || slices.Contains(set.Pairs, parts[0])
		}
		subject := changedWords.without(stems(set.Name))
		isAbout := len(subject) == 0 || vocabulary(slices.Concat(d.keyWords(), d.tableWords())).hasAny(subject)
		switch {
		case !isAbout || !slices.ContainsFunc(d.entries, isMember) && len(d.chosen) < maxKeys:
		case d.As == "":
			d.note("The set %s seems to list the changed ids. To write only these, and remove them from the set, run init with --as copy.", show(set.Name))
			return
		default:
			d.changed = set.Name
			return
		}
	}
}
