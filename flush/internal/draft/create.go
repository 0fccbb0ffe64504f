package draft

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

var nameOfTime = regexp.MustCompile(`(^|_)(at|time|timestamp|ts|seen)$`)

// createColumns makes a column of every part and field.
func (d *draft) createColumns() {
	d.nameParts(d.namesInNewTable)
	taken := []string{dialect.VersionColumn}
	add := func(list *[]column, name string, t value.Type, from *piece) {
		taken = append(taken, firstFree(taken, name))
		*list = append(*list, column{taken[len(taken)-1], t, from})
	}
	for _, p := range d.parts {
		add(&d.key, p.name, p.inferType(true), p)
	}
	switch d.source {
	case rows.List:
		add(&d.columns, "position", value.Type{Kind: value.Int64}, &piece{name: "position"})
		if d.exceedsMirrorLimit() && len(d.parts) > 0 {
			d.note("A list of more than %d elements will be parked: raise the setting limit.", mirrorLimit)
		}
	case rows.Stream:
		add(&d.columns, "entry_id", value.Type{Kind: value.Text}, &piece{name: "id"})
	}
	for _, f := range d.fields {
		name := cmp.Or(snakeCase(f.name), "field")
		isMember := f.name == "member" && (d.source == rows.Set || d.source == rows.SortedSet)
		if d.hasOneValue() && !isMember {
			name = cmp.Or(d.column, d.nameOfValue(), name)
		}
		t := f.inferType(isMember)
		if unit := f.unitOfTimes(); nameOfTime.MatchString(name) && unit != value.RFC3339 && (t.Kind == value.Int64 || t.Kind == value.Float64) {
			t = value.Type{Kind: value.Timestamp, Unit: unit}
		} else if d.source == rows.SortedSet && !isMember {
			t = value.Type{Kind: value.Float64}
		}
		add(&d.columns, name, t, f)
	}
}

// namesInNewTable returns names for a part: id if it is the only one, or else one from the word before it.
func (d *draft) namesInNewTable(p *piece) (names []string) {
	kind := p.inferType(true).Kind
	hasElements := d.eachNames == nil && d.source != rows.Hash && d.source != rows.String && d.source != rows.JSON
	switch isOfEach := slices.Index(d.parts, p) >= len(d.Keys.Parts); {
	case kind == value.Date:
		names = append(names, "day")
	case isOfEach && kind == value.Text && p.hint == "":
		names = append(names, "name")
	case len(d.parts) == 1 && !hasElements:
		names = append(names, "id")
	}
	if p.hint != "" {
		names = append(names, singular(p.hint)+"_id")
	}
	return append(names, "id", "id_2", "id_3")
}

// nameOfValue returns what the end of the keys calls their value, as in article:*:views and last_seen, or "".
func (d *draft) nameOfValue() string {
	if d.source == rows.SortedSet || d.source == rows.List {
		return ""
	}
	return snakeCase(d.Keys.Literals[len(d.Keys.Parts)])
}
