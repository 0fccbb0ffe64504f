package draft

import (
	"cmp"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// proposeNewTable names a column after every part of the names, and after every field. The hash user:7 with the field
// firstName gives the key id and the column first_name. The entries of a queue become rows without a key.
func proposeNewTable(f facts) (key choice[rowKey], columns []choice[column]) {
	f.nameParts(f.fields, f.namesInNewTable)
	taken := []string{dialect.VersionColumn} // reserved for Lockkeeper's own column
	named := evidence{isFromName: true}
	newColumn := func(name string, t value.Type, from *piece) column {
		name = text.FirstFree(taken, name)
		taken = append(taken, name)
		return column{name: name, typ: t, from: from, isKey: from.isPartOfName()}
	}
	var k rowKey
	for _, p := range f.parts {
		c := newColumn(p.name, p.typeOfNewPart(), p)
		if f.queuesEvents() {
			columns = append(columns, only(c, named, ""))
		} else {
			k.columns = append(k.columns, c)
		}
	}
	for _, p := range f.fields {
		name := cmp.Or(snakeCase(p.name), "field")
		if p.origin == wholeValue {
			name = cmp.Or(f.Column, f.nameOfValue(), name)
		}
		t := p.typeOfValue(name)
		switch {
		case p.origin == elementID && f.source == rows.Stream:
			name = "entry_id"
			t = value.Type{Kind: value.Text}
		case p.origin == wholeValue && f.source == rows.SortedSet && t.Kind != value.Timestamp:
			t = value.Type{Kind: value.Float64} // scores are floats, even if all the sampled ones are whole numbers
		}
		columns = append(columns, only(newColumn(name, t, p), named, ""))
	}
	return only(k, named, ""), columns
}

func (p *piece) typeOfNewPart() value.Type {
	if p.allMatch(compactDay) {
		return value.Type{Kind: value.Date, IsCompact: true}
	}
	return p.inferType(acceptsCanonical)
}

// namesInNewTable returns column names for a part, the best first. The 7 in user:7 becomes id if it identifies the row on
// its own, and user_id otherwise.
func (d *reading) namesInNewTable(p *piece) (names []string) {
	kind := p.typeOfNewPart().Kind
	// The elements of a list, set or stream share the parts of their Redis key, so a part alone can't identify their rows.
	hasElements := !d.names.isSet() && d.source != rows.Hash && d.source != rows.String && d.source != rows.JSON
	switch {
	case kind == value.Date:
		names = append(names, "day")
	case p.origin == partOfEntryName && kind == value.Text && p.wordBefore == "":
		names = append(names, "name")
	case len(d.parts) == 1 && !hasElements:
		names = append(names, "id")
	}
	if p.wordBefore != "" {
		names = append(names, singular(p.wordBefore)+"_id")
	}
	return append(names, "id", "id_2", "id_3")
}

// nameOfValue derives a column name from the end of the pattern, as in article:*:views or last_seen, or returns "".
func (d *reading) nameOfValue() string {
	if d.source == rows.SortedSet || d.source == rows.List {
		return ""
	}
	return snakeCase(d.keys.Literals[len(d.keys.Parts)]) // the text after the last placeholder
}
