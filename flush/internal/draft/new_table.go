package draft

import (
	"cmp"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// proposeNewTable proposes a column for every part and every field. The hash user:7 with the field firstName
// gives the key id and the column first_name. The entries of a queue become rows without a key.
func proposeNewTable(f facts) (choice[rowKey], []choice[column]) {
	// A part's column is named after its placeholder, so name the placeholders first, avoiding the fields' names.
	f.nameParts(f.fields, f.namesInNewTable)

	// The name of Lockkeeper's own column is reserved.
	builder := newColumnBuilder{usedNames: []string{dialect.VersionColumn}}
	var key rowKey
	var columns []column
	for _, part := range f.parts {
		c := builder.add(part.name, part.typeOfNewPart(), part)
		if f.queuesEvents() {
			columns = append(columns, c)
		} else {
			key.columns = append(key.columns, c)
		}
	}
	for _, field := range f.fields {
		name, typ := defineNewColumn(f, field)
		columns = append(columns, builder.add(name, typ, field))
	}

	return enabledByName(key), lists.Map(columns, enabledByName[column])
}

// enabledByName returns a choice that needs no question, because its only option is named after the data.
func enabledByName[T any](proposed T) choice[T] {
	const noComment = ""
	return only(proposed, evidence{isFromName: true}, noComment)
}

// A newColumnBuilder gives the columns of a new table distinct names.
type newColumnBuilder struct {
	usedNames []string
}

// add reserves the name, with a suffix if it is already in use, and returns the column.
func (b *newColumnBuilder) add(name string, typ value.Type, from *piece) column {
	name = text.FirstFree(b.usedNames, name)
	b.usedNames = append(b.usedNames, name)
	return column{name: name, typ: typ, from: from, isKey: from.isPartOfName()}
}

// defineNewColumn returns the column name and type for a piece that isn't a part.
func defineNewColumn(f facts, p *piece) (string, value.Type) {
	if p.origin == elementID && f.source == rows.Stream {
		return "entry_id", value.Type{Kind: value.Text}
	}

	name := cmp.Or(snakeCase(p.name), "field")
	if p.origin == wholeValue {
		// A whole value has no field name. Prefer the column that the user specified, and then the key pattern.
		name = cmp.Or(f.Column, f.nameOfValue(), name)
	}
	typ := p.typeOfValue(name)

	// Scores are floats, even if all the sampled ones are whole numbers.
	isScore := p.origin == wholeValue && f.source == rows.SortedSet
	if isScore && typ.Kind != value.Timestamp {
		typ = value.Type{Kind: value.Float64}
	}
	return name, typ
}

// typeOfNewPart returns the column type for a part. Values such as 20260102 are dates. Any other type must have the
// sampled values as its canonical form: 007 isn't an integer, because user:007 and user:7 would then share a row.
func (p *piece) typeOfNewPart() value.Type {
	if p.allMatch(compactDay) {
		return value.Type{Kind: value.Date, IsCompact: true}
	}
	return p.inferType(acceptsCanonical)
}

// namesInNewTable returns column names for a part, the best first. The 7 in user:7 becomes id if it identifies
// the row on its own, and user_id otherwise.
func (d *reading) namesInNewTable(part *piece) []string {
	var names []string
	kind := part.typeOfNewPart().Kind
	switch {
	case kind == value.Date:
		names = append(names, "day")
	case part.origin == partOfEntryName && kind == value.Text && part.wordBefore == "":
		// The part is text in a field or member name, as in a leaderboard with the members ann and bob.
		names = append(names, "name")
	case len(d.parts) == 1 && d.partsIdentifyEntry():
		names = append(names, "id")
	}

	if part.wordBefore != "" {
		names = append(names, singular(part.wordBefore)+"_id")
	}
	return append(names, "id", "id_2", "id_3")
}

// partsIdentifyEntry reports whether the parts tell all entries apart. They don't for the unnamed elements of a
// list, set or stream, which share the parts of their Redis key.
func (d *reading) partsIdentifyEntry() bool {
	entryNamesHaveParts := d.names.isSet()
	return entryNamesHaveParts || d.source == rows.Hash || d.source == rows.String || d.source == rows.JSON
}

// nameOfValue derives a column name from the end of the pattern, as in article:*:views or last_seen, or returns "".
func (d *reading) nameOfValue() string {
	if d.source == rows.SortedSet || d.source == rows.List {
		return ""
	}
	afterLastPlaceholder := d.keys.Literals[len(d.keys.Parts)]
	return snakeCase(afterLastPlaceholder)
}
