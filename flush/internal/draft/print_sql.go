package draft

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// This file prints a mapping with sql, for rows that no mapping with table can write. The statements have a blank, which
// is a parameter that begins with :FILL_IN, wherever only the user knows the answer.

// statements builds the settings key, values and sql of a mapping.
type statements struct {
	*mapping
	sketch     dialect.Sketch
	parameters []column
}

// conditionsOfInsert stand for the values of the setting write.
var conditionsOfInsert = map[string]option[string]{
	update: {value: "FALSE", when: "only the application makes rows: a value without a row is DROPPED"},
	upsert: {value: "TRUE", when: "each id in Redis may get a row, also one that the application has deleted or never accepted"},
}

// printStatements prints the settings that take the place of table and columns.
func printStatements(p *page, m *mapping) {
	s := &statements{mapping: m, sketch: dialect.Sketch{Table: m.TableName}}
	s.sketch.Key = lists.Map(m.rowKey().columns, s.sketchColumn)
	keyWidth := len(s.parameters)
	questions := &page{}
	for _, l := range lists.Filter(m.columns, line[column].isWritten) {
		if l.verdict == active {
			s.sketch.Columns = append(s.sketch.Columns, s.sketchColumn(l.assumed()))
		} else {
			questions.ask(mappingIndent, blankFor(l.assumed().name), s.addBlank(l))
		}
	}
	s.addOpenBlanks(questions)
	if !s.isReady() {
		s.addSpareParameters()
	}
	if !m.As.takes() {
		p.writeLine("    repeatable: true", "the statements can get the same value again")
	}
	printColumns(p, "key", s.parameters[:keyWidth])
	printColumns(p, "values", s.parameters[keyWidth:])
	p.writeLine("    sql:", "an entry that the application removes from Redis keeps its row")
	all := m.table.db.Tables.SpellSketch(&s.sketch)
	hasNewRowValue := slices.ContainsFunc(s.sketch.Columns, func(c dialect.SketchColumn) bool { return c.IsOnlyInitial })
	if !m.write.isWritten() || m.write.verdict == active && m.write.assumed() == update || m.lacksKey && !hasNewRowValue {
		all = all[len(all)-1:]
	}
	if m.write.verdict.isQuestion() && strings.HasPrefix(all[0], "INSERT") {
		all[0] += " AND " + blankFor("makes_rows")
		answers := lists.Map(m.write.options, func(o option[string]) option[string] { return conditionsOfInsert[o.value] })
		questions.ask(mappingIndent, blankFor("makes_rows"), judge(choice[string]{options: answers, question: m.write.question}))
	}
	for _, statement := range all {
		if flat := strings.ReplaceAll(statement, "\n", " "); text.Line(flat) != flat {
			p.writeLine("      - "+scalar(statement), "")
		} else {
			p.writeLine("      - |\n        "+strings.ReplaceAll(statement, "\n", "\n        "), "")
		}
	}
	p.WriteString(questions.String())
	p.questions = append(p.questions, questions.questions...)
}

// addOpenBlanks adds the blanks for which there are no options.
func (s *statements) addOpenBlanks(questions *page) {
	if s.lacksKey {
		s.sketch.Condition = ":" + blank + "_condition"
	}
	if s.lacksValue {
		s.sketch.Assignment = ":" + blank + "_assignments"
	}
	if s.refusal != nil {
		questions.ask(mappingIndent, "", judge(choice[string]{question: text.Line(s.refusal.reason)}))
	}
	if s.key.verdict.isQuestion() && !s.lacksKey {
		questions.writeLine("    "+blank+": remove this line only if the statements find the right row", "")
		questions.ask(mappingIndent, "", judge(choice[string]{question: s.key.question + "; the statements assume that " + s.key.options[0].when}))
	}
}

// addSpareParameters adds a parameter for each piece with which the user may fill a blank. take removes a field from
// its hash if it has a parameter, so such fields get one only if no field has a column.
func (s *statements) addSpareParameters() {
	for _, p := range slices.Concat(s.parts, listUnusedPieces(s.facts, s.rowKey(), assumedColumns(s.columns))) {
		staysInHash := p.isField() && s.As.takes() && !s.losesFields() && !s.lacksValue
		if !usesPiece(s.parameters, p) && !staysInHash && len(s.parameters) < maxFields {
			s.addParameter(column{typ: p.typeOfValue(snakeCase(p.name)), from: p})
		}
	}
}

// addBlank adds a column whose value the user has to choose, and returns its options as SQL.
func (s *statements) addBlank(l line[column]) line[string] {
	first := s.sketchColumn(l.assumed())
	place := dialect.SketchColumn{Name: first.Name, Value: blankFor(first.Name), IsOnlyInitial: true}
	if first.IsOnlyInitial || s.rowKey().appends() {
		s.sketch.Columns = append(s.sketch.Columns, place)
		return s.spellOptions(l, func(c dialect.SketchColumn) string { return strings.TrimPrefix(c.Value, blank) })
	}
	place.IsOnlyInitial, place.KeepsDefault = false, true
	s.sketch.Columns = append(s.sketch.Columns, place)
	if s.table.declared(l.assumed()).IsRequired { // the UPDATE that follows the INSERT gives it the chosen value
		if first.IsOnlyInitial = true; first.Kind.IsNumber() {
			first.Value = "0"
		}
		s.sketch.Columns = append(s.sketch.Columns, first)
	}
	return s.spellOptions(l, s.table.db.Tables.SpellChange)
}

// spellOptions returns the options of a column as SQL. If the user has to name the value, they have a blank for it.
func (s *statements) spellOptions(l line[column], spell func(dialect.SketchColumn) string) line[string] {
	spelled := line[string]{choice[string]{question: l.question}, l.verdict}
	for _, o := range l.options {
		c, when := s.sketchColumn(o.value), strings.TrimSuffix(o.when, nullErases)
		if l.verdict == askedForName && o.value.from != nil {
			when = c.Value + " has " + when
			c.Value = ":" + blank
		}
		if text := spell(c); text != "" {
			spelled.options = append(spelled.options, option[string]{value: text, when: when})
		}
	}
	return spelled
}

// sketchColumn returns a column of the statements, and adds the parameter that it needs.
func (s *statements) sketchColumn(c column) dialect.SketchColumn {
	key := s.rowKey().columns
	isField := c.getsField() && !hasColumn(key, c.name)
	sketch := dialect.SketchColumn{
		Name: c.name, Value: c.expression, Kind: c.typ.Kind, Merge: c.merge, IsDay: c.getsDay(),
		IsOptional: isField && c.merge != value.Add, IsOnlyInitial: c.merge == value.First && !(isField && c.from.hasNull),
		KeepsDefault: isField && len(key) > 0 && s.table.declared(c).HasDefault && c.merge != value.Add && c.merge != value.First && !c.isMoment(),
	}
	parameter := column{name: c.name, typ: c.typ, from: c.from, isKey: c.isKey, constant: cmp.Or(c.constant, c.fallback)}
	switch {
	case c.expression != "":
		return sketch
	case c.constant == blank:
		sketch.Value = blank
		return sketch
	case sketch.IsDay:
		parameter.typ = value.Type{Kind: value.Date}
	case isField && c.merge == value.Add:
		parameter.fallback = "0"
	}
	sketch.Value = ":" + s.addParameter(parameter)
	if s.table.getsArray(c) {
		sketch.Value = fmt.Sprintf("CASE json_typeof(%[1]s::json) WHEN 'array' THEN ARRAY(SELECT json_array_elements_text(%[1]s::json))::%s END", sketch.Value, s.table.declared(c).Declared)
	}
	return sketch
}

// addParameter returns the name of a parameter, which it adds unless there is an equal one.
func (s *statements) addParameter(parameter column) string {
	if parameter.from != nil {
		parameter.name = parameter.from.name
	}
	for _, other := range s.parameters {
		if other.from == parameter.from && other.typ == parameter.typ && (other.from != nil || other.name == parameterName(parameter.name)) {
			return other.name
		}
	}
	parameter.name = text.FirstFree(lists.Map(s.parameters, func(c column) string { return c.name }), parameterName(parameter.name))
	s.parameters = append(s.parameters, parameter)
	return parameter.name
}

// parameterName returns a name that a statement can have after a colon.
func parameterName(name string) string {
	if name = snakeCase(name); plainName.MatchString(name) && name != dialect.VersionColumn {
		return name
	}
	return "value"
}

// blankFor returns the place in a statement that the user has to fill with the value of a column.
func blankFor(name string) string { return ":" + blank + "_" + parameterName(name) }
