package draft

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// printStatements prints the settings key, values and sql, which take the place of table and columns.
func (d *draft) printStatements(p *page) {
	sketch := &dialect.Sketch{Table: d.TableName}
	var params []column
	sketchColumn := func(c column) dialect.SketchColumn { return d.sketchColumn(c, &params) }
	sketch.Key = lists.Map(d.key, sketchColumn)
	keyWidth := len(params)
	sketch.Columns = lists.Map(d.columns, sketchColumn)
	if d.lacksKey {
		sketch.Condition = ":" + blank + "_condition"
	}
	if d.lacksColumn {
		sketch.Assignment = ":" + blank + "_assignments"
	}
	if !d.takes() {
		p.line("    repeatable: true", "the statements can get the same value again")
	}
	d.printColumns(p, "key", params[:keyWidth])
	if len(d.gaps) > 0 {
		d.addSpareValues(&params)
	}
	d.printColumns(p, "values", params[keyWidth:])
	p.line("    sql:", "")
	for _, statement := range d.db.Tables.SpellSketch(sketch) {
		if flat := strings.ReplaceAll(statement, "\n", " "); text.Line(flat) != flat {
			p.line("      - "+scalar(statement), "")
		} else {
			p.line("      - |\n        "+strings.ReplaceAll(statement, "\n", "\n        "), "")
		}
	}
}

// sketchColumn returns a column of the statements, and adds the parameter that it needs.
func (d *draft) sketchColumn(c column, params *[]column) dialect.SketchColumn {
	isField := c.from != nil && c.from.origin == ofFields && !hasColumn(d.key, c.name)
	s := dialect.SketchColumn{
		Name: c.name, Value: cmp.Or(c.expression, c.constant), Kind: c.typ.Kind, Merge: c.merge, IsDay: c.getsDay(),
		IsOptional: isField && c.merge != value.Add, IsOnlyInitial: c.from == nil && c.merge == value.First || d.lacksKey && c.from != nil && c.from.origin <= ofName,
		KeepsDefault: isField && len(d.key) > 0 && d.allColumns().named(c.name)[0].HasDefault && c.merge != value.Add && c.merge != value.First && !c.isMoment(),
	}
	if s.Value != "" {
		return s
	}
	param := column{name: c.name, typ: c.typ, from: c.from}
	switch {
	case c.from == nil:
		param.constant = c.fallback
	case s.IsDay:
		param.typ = value.Type{Kind: value.Date}
	case isField && c.merge == value.Add:
		param.fallback = "0"
	}
	s.Value = ":" + addParameter(params, param)
	if c.isBlank() {
		s.Value = blankFor(c.name)
	}
	return s
}

// addSpareValues adds a parameter for each piece that no column takes, so that the user can fill the blanks with it.
// The fields of a taken hash would then leave Redis, so they get one only if no other has a column.
func (d *draft) addSpareValues(params *[]column) {
	for _, p := range slices.Concat(d.parts, d.listSpareFields()) {
		staysInHash := p.origin == ofFields && d.takes() && !d.losesFields() && !d.lacksColumn
		if !usesPiece(*params, p) && !staysInHash && len(*params) < maxFields {
			addParameter(params, column{typ: p.typeOfValue(snakeCase(p.name)), from: p, comment: "no statement uses it yet"})
		}
	}
}

// addParameter adds a parameter under a free name, which it returns.
func addParameter(params *[]column, param column) string {
	if param.from != nil {
		param.name = param.from.name
	}
	taken := lists.Map(*params, func(c column) string { return c.name })
	param.name = text.FirstFree(taken, parameterName(param.name))
	*params = append(*params, param)
	return param.name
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
