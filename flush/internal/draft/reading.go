package draft

import (
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A reading holds the entries and pieces that result from applying a layout to the sampled keys.
type reading struct {
	selection
	layout
	entries []entry
	parts   []*piece // the parts of the keys, names and values patterns, in that order
	fields  []*piece // the fields and unnamed values
	whole   *piece   // all fields as JSON, or nil
}

// applyLayout finds the entries of a layout, and their parts and fields.
func applyLayout(s selection, l layout, r *Request, t *table) (*reading, error) {
	d := &reading{selection: s, layout: l}
	example := quote(s.chosen[0].Name)
	d.addEntries()
	if len(d.entries) == 0 && d.names.isSet() {
		return nil, refuse("no field or member of %s matches --each %s: their names look like %s", example, quote(r.Each), quoteAll(lists.Head(s.chosen[0].Pairs, 1))).
			suggest(r.Options, "", func(o *Options) { o.Each = "" })
	}
	d.addParts(d.keys, partOfKeyName, func(e entry) string { return e.key })
	d.addParts(d.names, partOfEntryName, func(e entry) string { return e.name })
	d.addParts(d.values, partOfValue, func(e entry) string { return e.value })
	if d.isJSON && d.source == rows.String {
		d.source = rows.JSON
	}
	isForNewTable := t == nil
	d.addBuiltInFields(r.As)
	d.addNamedFields(isForNewTable)
	if !isForNewTable && (d.isJSON || d.hasFields()) {
		d.whole = &piece{name: rows.WholeField, origin: namedField}
		for n, e := range d.entries {
			d.whole.add(n, d.encodeEntry(e))
		}
	}
	isString := d.source == rows.String || d.source == rows.JSON
	needsID := isForNewTable && r.As != Queue && (isString || r.As == Increments)
	hasDataInParts := d.source == rows.Set || d.values.isSet()
	switch {
	case needsID && len(d.parts) == 0:
		return nil, refuse("%s has no ID to identify a row: put a * in place of the ID in --keys", example)
	case len(d.entries) == 0, len(d.fields) == 0 && !hasDataInParts:
		return nil, refuse("%s has no fields that can be mapped: run init again after the application has written some data", example)
	case r.mapsWholeValue() && !d.hasOneValue() && d.whole == nil:
		return nil, refuse("--column applies only to entries with a single value or score, but %s is a %s", example, d.source).
			suggest(r.Options, "", func(o *Options) { o.Column = "" })
	}
	return d, nil
}

// addEntries splits the Redis keys into entries, skipping names that don't match the layout's pattern.
func (d *reading) addEntries() {
	maxPerKey := max(maxEntries/len(d.chosen), 1)
	for _, k := range d.chosen {
		first := len(d.entries)
		// Each pair is a name and a value, such as a field and its value or a member and its score.
		for pair := range slices.Chunk(k.Pairs, 2) {
			e := entry{key: k.Name, name: pair[0], value: pair[1]}
			switch {
			case d.source == rows.Stream && pair[0] == "": // this pair starts a stream entry, and holds its ID
				e = entry{key: k.Name, name: pair[1]}
			case d.hasFields(): // the pair is a field of the current entry
				if len(d.entries) == first { // the first field of a hash starts its entry
					d.entries = append(d.entries, entry{key: k.Name})
				}
				last := &d.entries[len(d.entries)-1]
				last.fields = append(last.fields, pair...)
				continue
			case d.source == rows.List:
				e.name = strconv.Itoa(len(d.entries) - first)
			case d.names.isSet() && !d.names.matches(e.name):
				continue
			}
			// Streams are exempt from the limit, because the fields of a skipped entry would be added to the previous one.
			if len(d.entries)-first < maxPerKey || d.source == rows.Stream {
				d.entries = append(d.entries, expand(e, d.path)...)
			}
		}
	}
}

// literals returns the texts around the parts of the names.
func (d *reading) literals() []string {
	if !d.names.isSet() {
		return d.keys.Literals
	}
	return slices.Concat(d.keys.Literals, d.names.Literals)
}

// keyWords returns the words in the literals, in the singular.
func (d *reading) keyWords() []string { return stems(strings.Join(d.literals(), " ")) }

// hasOneValue reports whether each entry has a single, unnamed value.
func (d *reading) hasOneValue() bool {
	if d.isJSON || d.values.isSet() {
		return false
	}
	if d.source == rows.Hash {
		return d.names.isSet()
	}
	return d.source == rows.String || d.source == rows.SortedSet || d.source == rows.List
}

// hasRowPerElement reports whether each field, member, list element or JSON array element becomes a row.
func (d *reading) hasRowPerElement() bool {
	return d.names.isSet() || d.source == rows.List || d.path != ""
}

// hasFields reports whether each entry is a list of fields: a stream entry, or a whole hash.
func (d *reading) hasFields() bool {
	return d.source == rows.Stream || (d.source == rows.Hash && !d.names.isSet())
}

// soleValue returns the value or score of a reading that has one value. It is the last field, because it follows
// "position" or "member", and such a reading has no named fields.
func (d *reading) soleValue() *piece { return d.fields[len(d.fields)-1] }
