package draft

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file prints "key" and "columns". A line can lack its column, its value, its merge rule or its time zone:
//
//	FILL_IN: {type: int64, field: ts}
//	created_at: {type: timestamp, FILL_IN}
//	likes: {type: int64, merge: FILL_IN}
//	seen_at: {type: timestamp, stored_in: FILL_IN}

func (m *mapping) printKey(f *form) {
	switch {
	case m.key.hasDuplicates:
		f.confirm("Should every entry become a new row? The IDs in Redis match several rows, so they can't update one.")
	case m.key.isComplete() && !m.key.isUnique:
		f.confirm(fmt.Sprintf("Does %s identify one row? No unique index guarantees that, "+
			"and write: upsert may need one.", m.key.quoteColumns()))
	case m.key.width() == 0 && m.As != Queue:
		f.ask("key: "+blank, question{
			text: "Which columns identify a row? The table has no unique index. Move their lines here from columns.",
		})
	}
	if m.key.width() == 0 {
		return
	}

	f.set("key:", "")
	f.indent = columnIndent
	for _, p := range m.key.pieces {
		if p.isBound() {
			m.printPiece(f, p, []tableColumn{*p.column})
		} else {
			m.askForColumn(f, p, m.freeColumns(func(c tableColumn) bool { return m.suits(p, c) }))
		}
	}
	for _, c := range m.key.open {
		m.askForValue(f, c)
	}
	f.indent = mappingIndent
}

func (m *mapping) printColumns(f *form) {
	lines := &form{width: f.width, indent: columnIndent, questions: f.questions}
	for _, p := range m.bound() {
		if !slices.Contains(m.key.pieces, p) {
			m.printPiece(lines, p, []tableColumn{*p.column})
		}
	}
	for _, p := range m.unbound() {
		if columns := m.columnsFor(p); len(columns) > 0 {
			m.askForColumn(lines, p, columns)
		}
	}
	for _, c := range m.freeColumns(m.isAskedForValue) {
		if !m.isKeyColumn(c) {
			m.askForValue(lines, c)
		}
	}

	f.questions = lines.questions
	switch {
	case lines.Len() > 0:
		if len(m.withRole(namedField)) > 0 {
			f.comment("Only mapped fields are flushed, so add any that the sample lacks.", "#")
		}
		f.set("columns:", "")
		f.WriteString(lines.String())
	case m.hasValues() && (m.isWholeKey() || m.key.width() == 0):
		f.ask("columns: "+blank, question{
			text: "Which column should get the data? None of the table's columns fits it. Add one, or check --table.",
		})
	}
}

func (m *mapping) isKeyColumn(c tableColumn) bool {
	return slices.Contains(columnNames(m.key.open), c.Name)
}

// isAskedForValue reports whether a column without a piece gets a line, because the key or a new row needs it.
func (m *mapping) isAskedForValue(c tableColumn) bool {
	mayBecomeKey := slices.ContainsFunc(m.key.pieces, func(p *piece) bool {
		return !p.isBound() && p.fits(c) && (m.table.isIndexed(c) || isID(c.Name))
	})
	return m.isKeyColumn(c) || (c.IsRequired && !mayBecomeKey && m.write() != update)
}

// piecesFor returns the unbound pieces that could fill a column.
func (m *mapping) piecesFor(c tableColumn) []*piece {
	return lists.Filter(m.unbound(), func(p *piece) bool {
		if m.isKeyColumn(c) {
			isCounter := p.role == tally || (p.role == wholeValue && m.As.counts())
			return m.suits(p, c) && !isCounter
		}
		return m.suits(p, c) && !m.isForKey(p)
	})
}

func (m *mapping) isForKey(p *piece) bool {
	return slices.Contains(m.key.pieces, p) || (p.isPart() && slices.ContainsFunc(m.key.open, p.fits))
}

// columnsFor returns the choices for a piece outside the key. Columns that have a question of their own are left out.
func (m *mapping) columnsFor(p *piece) []tableColumn {
	if m.isForKey(p) || p.role == position {
		return nil
	}
	return m.freeColumns(func(c tableColumn) bool {
		return m.suits(p, c) && !m.isAskedForValue(c) && (m.maySelectRow(p) || !m.table.isPrimaryKey(c))
	})
}

// maySelectRow reports whether an unbound piece could be the primary key, if a queue turns out to update rows.
func (m *mapping) maySelectRow(p *piece) bool {
	mayBeID := (p.role == namedField && p.kind != value.Bool) || (p.isPart() && m.table.hasRows)
	return mayBeID && m.write() == insert && slices.ContainsFunc(m.freeColumns(m.table.isPrimaryKey), p.fits)
}

// homeless returns the data that no answer can store.
func (m *mapping) homeless() []*piece {
	isOffered := func(p *piece) bool {
		isValueFor := func(c tableColumn) bool { return m.isAskedForValue(c) && m.suits(p, c) }
		return m.isForKey(p) || len(m.columnsFor(p)) > 0 || len(m.freeColumns(isValueFor)) > 0
	}
	return lists.Filter(m.unbound(), func(p *piece) bool {
		isOptional := p.role == position || p.role == tally || p.field == "."
		return !isOptional && !isOffered(p)
	})
}

// printPiece prints the line that writes a piece to one of the columns, with the type of the first. For an unbound
// piece, it leaves the column's name blank.
func (m *mapping) printPiece(f *form, p *piece, columns []tableColumn, questions ...question) {
	c := columns[0]
	t := p.typeFor(c)
	settings := "type: " + scalar(t.String())
	if types := m.typeChoices(p, c); len(types) > 1 {
		settings = "type: " + blank
		text := "How does the text column store " + p.describe() + "? For another format, see " + sqlGuide
		questions = append(questions, question{text: text, choices: types})
	}
	zoneBlank, zoneQuestions := m.askForZone(m.zoneSetting(c, t, p.values))
	if !p.isBound() {
		c = tableColumn{Name: blank, Type: t}
	}
	if p.field != c.Name {
		settings += ", " + p.source()
	}

	if !slices.Contains(m.key.pieces, p) {
		if t.Kind != value.Text && t.Kind != value.Bytes && slices.Contains(p.values, "") {
			settings += ", empty: null"
		}
		if c.IsRequired && m.write() == insert && !slices.ContainsFunc(m.unbound(), m.maySelectRow) {
			settings += ", required: true" // lets a dry run see the entries that lack it
		}
		// The line must be complete for whichever column the user chooses.
		strictest := lists.SortByRank(columns, func(c tableColumn) []int {
			return lists.Rank(m.merge(p, c) == blank, m.merge(p, c) != "")
		})[0]
		merge := m.merge(p, strictest)
		if merge != "" {
			settings += ", merge: " + merge
		}
		if merge == blank {
			questions = append(questions, m.mergeQuestion(p.typeFor(strictest).Kind))
		}
	}
	f.ask(scalar(c.Name)+": {"+settings+zoneBlank+"}", append(questions, zoneQuestions...)...)
}

// typeChoices is piece.typesFor with the format of a converted time, if that is known.
func (m *mapping) typeChoices(p *piece, c tableColumn) []choice {
	types := p.typesFor(c)
	if m.isSQLite && len(types) > 1 && p.unitOfTime() != value.RFC3339 {
		types[0].when += " such as 2026-01-02T15:04:05.000000Z"
	}
	return types
}

// neverDecrease lists the counters for which merge: max loses nothing.
var neverDecrease = []string{"views", "hits", "visits", "clicks", "downloads"}

// merge returns the "merge" setting of a column outside the key, which may be blank or "".
func (m *mapping) merge(p *piece, c tableColumn) string {
	isNumber := p.typeFor(c).Kind.IsNumber()
	isForeignKey := slices.Contains(m.conventions.ForeignKeys, c.Name)
	switch {
	case m.write() == insert || m.As.copies():
		return ""
	case m.As == Increments && isNumber && (p.role == wholeValue || p.role == tally):
		return "add"
	case m.As == Totals && isNumber && p.role == wholeValue && slices.Contains(neverDecrease, m.Column) && !m.isCount:
		return "max"
	case (m.As == Queue || isForeignKey) && !value.MayBeTotal(c.Name, p.typeFor(c)):
		return ""
	case isForeignKey:
		return "replace" // flush check doesn't read the catalog, so it recognizes a foreign key only by its name
	}
	return blank
}

func (m *mapping) mergeQuestion(kind value.Kind) question {
	var choices []choice
	if kind.IsNumber() && m.As.takes() {
		choices = append(choices, choice{"add", "it is a delta"})
	}
	if kind.IsNumber() && !m.As.takes() {
		choices = append(choices,
			choice{"max", "it only grows, like views; decreases are ignored"},
			choice{"replace", "it can decrease, like likes; a restart at 1 resets the row"})
	} else {
		choices = append(choices, choice{"replace", "the latest value wins"})
		if value.Max.Accepts(kind) {
			choices = append(choices, choice{"max", "the highest value wins"})
		}
		choices = append(choices, choice{"first", "the stored value stays, unless it is NULL"})
	}
	return question{text: "How should a value merge with the stored one?", choices: choices}
}

// askForColumn prints the line of a piece whose column the user chooses. It has the type of the first choice.
func (m *mapping) askForColumn(f *form, p *piece, columns []tableColumn) {
	isInKey := slices.Contains(m.key.pieces, p)
	columns = lists.SortByRank(columns, func(c tableColumn) []int {
		return lists.Rank(m.table.isIndexed(c) == isInKey, c.Type.Kind == value.Timestamp)
	})

	q := question{text: "Which column gets " + p.describe() + "? If none does, delete the line."}
	if len(columns) == 0 {
		q.text += " To split a name, use --each. To convert or look up an ID, see " + sqlGuide
		m.printPiece(f, p, []tableColumn{{}}, q)
		return
	}
	zoneOf := func(c tableColumn) string { return m.zoneSetting(c, p.typeFor(c), p.values) }
	for _, c := range columns {
		notes := m.describeChoice(p, c)
		switch needed, printed := zoneOf(c), zoneOf(columns[0]); {
		case needed == printed:
		case needed == "":
			notes = append(notes, "without "+printed)
		default:
			notes = append(notes, "also set "+needed+" to a time zone")
		}
		if types := p.typesFor(c); !slices.Equal(types, p.typesFor(columns[0])) {
			answers := lists.Map(types, func(t choice) string { return t.answer })
			notes = slices.Insert(notes, 0, "with type: "+strings.Join(answers, " or "))
		}
		q.choices = append(q.choices, choice{scalar(c.Name), strings.Join(notes, "; ")})
	}
	m.printPiece(f, p, columns, q)
}

// describeChoice says what else changes if a piece goes to a column.
func (m *mapping) describeChoice(p *piece, c tableColumn) (notes []string) {
	if p.role == entryPart && m.isEachSplit && len(m.each.Parts) == 1 && p.typeFor(c) == textType {
		whole := m.each.Literals[0] + p.values[0] + m.each.Literals[1]
		notes = append(notes, fmt.Sprintf(`if it stores all of %s, shorten the pattern in each to "{%s}"`, quote(whole), p.field))
	}

	switch {
	case m.needsConversion(p, c):
		notes = append(notes, "only sql can convert this format: see "+sqlGuide)
	case slices.Contains(m.key.pieces, p) && m.key.width() == 1 && !m.table.isUnique(c):
		notes = append(notes, "not unique: key must also have whatever else identifies a row")
	case m.write() == insert && m.table.isPrimaryKey(c):
		notes = append(notes, "to update that row: move the line to key, and set write: update and merge")
	}
	return notes
}

// askForValue prints the line of a column that the key or a new row needs.
func (m *mapping) askForValue(f *form, c tableColumn) {
	t := cmp.Or(c.Type, textType)
	pieces := m.piecesFor(c)
	if kind := value.KindOfName(snakeCase(c.Name)); t == textType && kind.IsTime() {
		t.Kind = kind // SQLite has no other type for a time
	} else if len(pieces) > 0 {
		t = pieces[0].typeFor(c)
	}

	q := question{text: "Which value goes to the required column " + quote(c.Name) + "?"}
	if m.isKeyColumn(c) {
		q.text = "Which value identifies the row in " + quote(c.Name) + "?"
	} else if m.write() == blank || slices.ContainsFunc(m.unbound(), m.maySelectRow) {
		q.text += " With write: update, delete the line to leave it unchanged."
	}

	// If the type depends on the answer, each choice includes its own.
	ownType := "type: " + scalar(t.String()) + ", "
	lineType := ownType
	if slices.ContainsFunc(pieces, func(p *piece) bool { return p.typeFor(c) != t || len(p.typesFor(c)) > 1 }) {
		lineType = ""
	}
	// So does a time zone.
	lineZone, zoneQuestions := m.askForZone(m.zoneSetting(c, c.Type, nil))
	offer := func(answer, when string) {
		q.choices = append(q.choices, choice{strings.TrimSuffix(strings.TrimPrefix(answer, lineType), lineZone), when})
	}
	zoneFor := func(t value.Type, values []string) string {
		zoneBlank, questions := m.askForZone(m.zoneSetting(c, t, values))
		zoneQuestions = append(zoneQuestions, questions...)
		return zoneBlank
	}

	updatesRows := !m.isKeyColumn(c) && m.write() != insert
	for _, p := range pieces {
		answer := p.source()
		if merge := m.merge(p, c); updatesRows && merge != "" {
			answer += ", merge: " + merge
		}
		answer += zoneFor(p.typeFor(c), p.values)
		for _, typ := range m.typeChoices(p, c) {
			notes := slices.Insert(m.describeChoice(p, c), 0, strings.TrimSpace(p.describe()+" "+typ.when))
			offer("type: "+typ.answer+", "+answer, strings.Join(notes, "; "))
		}
	}

	hasSeveralRows := !m.keyPattern.IsFixed() || !m.isWholeKey()
	switch {
	case m.table.isUnique(c) && hasSeveralRows:
		q.text += " Each row needs its own value. If Redis has none, give the column a default, or see " + sqlGuide
	case t.Kind.IsTime() && updatesRows:
		offer(ownType+"default: now, merge: first"+zoneFor(t, nil), "the time when the row is inserted")
		offer(ownType+"default: now"+zoneFor(t, nil), "the time of every update")
	case t.Kind.IsTime() && m.As.takes():
		offer(ownType+"default: now"+zoneFor(t, nil), "the time of the flush")
	case updatesRows: // a value that only a new row needs must not replace the stored one
		offer(ownType+"constant: "+blank+", merge: first", "the same value for every new row")
	default:
		offer(ownType+"constant: "+blank, "the same value for every row")
	}

	questions := []question{q}
	if slices.ContainsFunc(q.choices, func(c choice) bool { return strings.Contains(c.answer, "merge: "+blank) }) {
		questions = append(questions, m.mergeQuestion(t.Kind))
	}
	f.ask(scalar(c.Name)+": {"+lineType+blank+lineZone+"}", append(questions, zoneQuestions...)...)
}
