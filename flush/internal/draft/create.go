package draft

import (
	"cmp"
	"regexp"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

var nameOfTime = regexp.MustCompile(`(^|_)(at|time|timestamp|ts|seen)$`)

// createColumns makes a column of every part and field. The entries of a queue become rows without a key.
func (d *draft) createColumns() {
	d.nameParts(d.namesInNewTable)
	taken := []string{dialect.VersionColumn}
	add := func(list *[]column, name string, t value.Type, from *piece) {
		taken = append(taken, text.FirstFree(taken, name))
		*list = append(*list, column{name: taken[len(taken)-1], typ: t, from: from})
	}
	ofParts := &d.key
	if d.As == Queue && (d.source == rows.List || d.source == rows.Stream) {
		ofParts = &d.columns
	}
	for _, p := range d.parts {
		add(ofParts, p.name, p.typeOfNewPart(), p)
	}
	for _, f := range d.fields {
		name := cmp.Or(snakeCase(f.name), "field")
		if f.origin == ofPayload {
			name = cmp.Or(d.Column, d.nameOfValue(), name)
		}
		t := f.typeOfValue(name)
		switch {
		case f.origin == ofElement && d.source == rows.Stream:
			name, t = "entry_id", value.Type{Kind: value.Text}
		case f.origin == ofPayload && d.source == rows.SortedSet && t.Kind != value.Timestamp:
			t = value.Type{Kind: value.Float64}
		}
		add(&d.columns, name, t, f)
	}
}

func (p *piece) typeOfNewPart() value.Type {
	if p.all(compactDay) {
		return value.Type{Kind: value.Date, IsCompact: true}
	}
	return p.inferType(true)
}

// namesInNewTable returns names for a part: id if it is the only one, or else one from the word before it.
func (d *draft) namesInNewTable(p *piece) (names []string) {
	kind := p.typeOfNewPart().Kind
	hasElements := d.names.Pattern == nil && d.source != rows.Hash && d.source != rows.String && d.source != rows.JSON
	switch isOfEach := p.origin == ofName; {
	case kind == value.Date:
		names = append(names, "day")
	case isOfEach && kind == value.Text && p.hint() == "":
		names = append(names, "name")
	case len(d.parts) == 1 && !hasElements:
		names = append(names, "id")
	}
	if p.hint() != "" {
		names = append(names, singular(p.hint())+"_id")
	}
	return append(names, "id", "id_2", "id_3")
}

// nameOfValue returns what the end of the keys calls their value, as in article:*:views and last_seen, or "".
func (d *draft) nameOfValue() string {
	if d.source == rows.SortedSet || d.source == rows.List {
		return ""
	}
	return snakeCase(d.keys.Literals[len(d.keys.Parts)])
}
