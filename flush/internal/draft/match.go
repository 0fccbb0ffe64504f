package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// mendByHand ends the errors that no flag mends.
const mendByHand = "run init with the name of a new table, and then change table, create and the columns in the file"

type tableColumns []dialect.OutlineColumn

func (cs tableColumns) filter(keep func(c dialect.OutlineColumn) bool) tableColumns {
	return slices.DeleteFunc(slices.Clone(cs), func(c dialect.OutlineColumn) bool { return !keep(c) })
}

func (cs tableColumns) names() (names []string) {
	for _, c := range cs {
		names = append(names, c.Name)
	}
	return names
}

// named returns the column with this name, or else those that have it in another spelling.
func (cs tableColumns) named(name string) tableColumns {
	if exact := cs.filter(func(c dialect.OutlineColumn) bool { return c.Name == name }); len(exact) > 0 {
		return exact
	}
	folded := fold(name)
	return cs.filter(func(c dialect.OutlineColumn) bool { return folded != "" && fold(c.Name) == folded })
}

// matchColumns gives the parts and fields columns of an existing table.
func (d *draft) matchColumns(table *dialect.Outline) error {
	if d.source == rows.Set || d.source == rows.List || d.source == rows.Stream {
		return refuse("the elements of a %s are new rows, and init proposes only updates for an existing table such as %s: %s", d.source, show(d.Table), mendByHand)
	}
	if err := d.matchKey(table); err != nil {
		return err
	}
	free := tableColumns(table.Columns).filter(func(c dialect.OutlineColumn) bool {
		return !c.IsComputed && c.Name != dialect.VersionColumn && dialect.CheckName("column", c.Name) == nil &&
			!slices.Contains(table.Primary, c.Name) && !hasColumn(d.key, c.Name)
	})
	match := d.matchFields
	if d.hasOneValue() {
		match = d.matchValue
	}
	if err := match(free); err != nil {
		return err
	}
	d.nameParts(func(p *piece) []string { return []string{d.key[slices.Index(d.parts, p)].name} })
	for i, c := range slices.Concat(d.key, d.columns) {
		if misfits := c.from.misfits(c.typ, i < len(d.key)); len(misfits) > 0 {
			d.note("The column %s can't take %d of %d values in the sample. They will not be written.", show(c.name), len(misfits), len(c.from.values))
		}
	}
	if rest := free.filter(func(c dialect.OutlineColumn) bool { return !hasColumn(d.columns, c.Name) }); len(rest) > 0 {
		d.note("These columns stay as they are: %s.", showAll(rest.names()))
	}
	return nil
}

func hasColumn(columns []column, name string) bool {
	return slices.ContainsFunc(columns, func(c column) bool { return c.name == name })
}

// matchKey gives every part a column of the primary key, or else of the only unique index that fits. Columns that
// the user has named need no index.
func (d *draft) matchKey(table *dialect.Outline) error {
	all := tableColumns(table.Columns)
	indexes := slices.Concat([][]string{table.Primary}, table.Unique)
	var found [][]column
	var shown []string
	for i, index := range indexes {
		if len(index) == 0 {
			continue
		}
		shown = append(shown, "("+showAll(index)+")")
		key := d.assignParts(all, index, i == 0)
		if len(key) != len(index) || slices.ContainsFunc(found, func(other []column) bool { return slices.Equal(key, other) }) {
			continue
		}
		if found = append(found, key); i == 0 {
			break
		}
	}
	if len(found) == 0 && !slices.ContainsFunc(d.parts, func(p *piece) bool { return !p.isNamed }) {
		if key := d.assignParts(all, all.names(), false); key != nil {
			found = append(found, key)
			d.note("No unique index has the columns of the key. A key with several rows will be parked.")
		}
	}
	if len(found) == 1 {
		d.key = found[0]
		return nil
	}
	var examples []string
	for _, p := range d.parts {
		examples = append(examples, p.values[0])
	}
	if shown == nil {
		shown = []string{"none"}
	}
	mend := "write the column's name in braces for each * of --keys, as in 'article:{id}:views'"
	if d.eachNames != nil {
		mend += ", and for the fields or members with --each, as in '{user_id}::{post_id}'"
	}
	return refuse("can't tell which columns of the table %s find the row for the parts %s; its unique keys are %s: %s",
		show(d.Table), showAll(examples), strings.Join(shown, ", "), mend)
}

// assignParts returns a column of the index for each part, or nil unless exactly one way is left.
func (d *draft) assignParts(all tableColumns, index []string, isPrimary bool) []column {
	rest := all.filter(func(c dialect.OutlineColumn) bool { return slices.Contains(index, c.Name) })
	key := make([]column, len(d.parts))
	for range d.parts { // a part that has found its column may leave another part only one
		for i, p := range d.parts {
			if key[i].from != nil {
				continue
			}
			if choices := d.columnsForPart(p, all, rest, isPrimary); len(choices) == 1 {
				t, _ := p.typeFor(choices[0].Type, true)
				key[i] = column{choices[0].Name, t, p}
				rest = rest.filter(func(c dialect.OutlineColumn) bool { return c.Name != key[i].name })
			}
		}
	}
	if slices.ContainsFunc(key, func(c column) bool { return c.from == nil }) {
		return nil
	}
	return key
}

// columnsForPart returns those of rest that can take a part. If a column of the table has the part's name, as user_id
// has in user:*, no other one can.
func (d *draft) columnsForPart(p *piece, all, rest tableColumns, isPrimary bool) tableColumns {
	named := all.named(p.name)
	if !p.isNamed {
		if named = nil; p.hint != "" {
			named = slices.Concat(all.named(singular(p.hint)+"_id"), rest.named(p.hint))
		}
	}
	isNumber := p.inferType(true).Kind == value.Int64
	// The word before the part may also name the value, as in views:*.
	namesOwner := p.hint != "" && !slices.ContainsFunc(all, func(c dialect.OutlineColumn) bool { return strings.Contains(fold(c.Name), singular(p.hint)) })
	return rest.filter(func(c dialect.OutlineColumn) bool {
		if _, fits := p.typeFor(c.Type, true); !fits {
			return false
		}
		if p.isNamed || len(named) > 0 {
			return slices.Contains(named, c)
		}
		if w := words(c.Name); len(w) > 1 && w[len(w)-1] == "id" && namesOwner {
			return false // in user:*, 7 is no tenant_id
		}
		return isPrimary || !isNumber || c.Type.Kind != value.Text // and no email address
	})
}

// matchValue gives the value or score the column that the user or the keys name.
func (d *draft) matchValue(free tableColumns) error {
	from, choices := d.fields[0], free.named(d.column)
	if d.column == "" {
		if choices = d.columnsNamedByKeys(free); len(choices) == 0 && len(free) == 1 {
			choices = free.named(from.name)
		}
	}
	switch {
	case len(free) == 0:
		return refuse("the table %s has no column beside its key that can take the %s: add one", show(d.Table), from.name)
	case len(choices) != 1:
		return refuse("can't tell which column of the table %s gets the %s of %s: name one of %s with --column",
			show(d.Table), from.name, show(d.keys[0].Name), showAll(free.names()))
	}
	t, fits := from.typeFor(choices[0].Type, false)
	if !fits {
		return refuse("the column %s is of the type %s, which can't take values such as %s: name another one with --column, or change its type",
			show(choices[0].Name), show(choices[0].Declared), show(from.misfits(t, false)[0]))
	}
	d.columns = []column{{choices[0].Name, t, from}}
	return nil
}

// columnsNamedByKeys returns the columns that the last words of the keys name: views names views and view_count.
// A prefix such as app: and the table's own name may be left out.
func (d *draft) columnsNamedByKeys(free tableColumns) tableColumns {
	table := singular(fold(d.Table[strings.Index(d.Table, ".")+1:]))
	withoutTable := func(text string) string {
		return strings.Join(slices.DeleteFunc(words(text), func(w string) bool { return singular(w) == table }), "")
	}
	for i, literal := range slices.Backward(d.Keys.Literals) {
		if withoutTable(literal) == "" {
			continue
		}
		names := []string{fold(literal), withoutTable(literal)}
		if i == 0 {
			segments := slices.DeleteFunc(strings.Split(literal, ":"), func(s string) bool { return withoutTable(s) == "" })
			names = append(names, withoutTable(segments[len(segments)-1]))
		}
		for _, name := range names {
			if exact := free.named(name); len(exact) > 0 {
				return exact
			}
			alike := []string{name + "count", singular(name) + "count", name + "at"}
			if near := free.filter(func(c dialect.OutlineColumn) bool { return slices.Contains(alike, fold(c.Name)) }); len(near) > 0 {
				return near
			}
		}
		break
	}
	return nil
}

// matchFields gives each field the column of its name.
func (d *draft) matchFields(free tableColumns) error {
	claims := make(map[string][]*piece)
	for _, f := range d.fields {
		if choices := free.named(f.name); len(choices) == 1 {
			claims[choices[0].Name] = append(claims[choices[0].Name], f)
		}
	}
	for _, c := range free {
		fields := claims[c.Name]
		if i := slices.IndexFunc(fields, func(f *piece) bool { return f.name == c.Name }); i >= 0 {
			fields = fields[i : i+1]
		}
		if len(fields) != 1 {
			continue
		}
		if t, fits := fields[0].typeFor(c.Type, false); fits {
			d.columns = append(d.columns, column{c.Name, t, fields[0]})
		} else {
			d.note("The column %s is of the type %s, which can't take the values of the field %s.", show(c.Name), show(c.Declared), show(fields[0].name))
		}
	}
	var others []string
	for _, f := range d.fields {
		if len(others) < maxFields && !slices.ContainsFunc(d.columns, func(c column) bool { return c.from == f }) {
			others = append(others, f.name)
		}
	}
	if len(d.columns) == 0 {
		mend := mendByHand
		if d.isJSON {
			mend = "name a column for the whole JSON with --column, or " + mend
		}
		return refuse("no field of %s has the name and the type of a column of the table %s; the fields are %s, and the columns %s: %s",
			show(d.keys[0].Name), show(d.Table), showAll(others), showAll(free.names()), mend)
	}
	if len(others) > 0 {
		d.note("These fields get no column: %s. To write one, add COLUMN: {type: text, field: FIELD} to columns.", showAll(others))
	}
	return nil
}
