package draft

import (
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

// A reading holds the entries and pieces that result from applying a layout to the sampled keys.
//
// The embedded fields keys, names, values and path say how to split the data. Only keys is always set:
//
//	Field    Example   Data in Redis            Result
//	keys     cart:*    Redis key cart:7         the part 7
//	names    sku:*     field or member sku:42   one entry per field or member, with the part 42
//	values   *|*       value 7|42               the parts 7 and 42
//	path     items     value {"items": [...]}   one entry per array element (see expand)
type reading struct {
	selection
	layout
	entries []entry
	parts   []*piece // the parts of the keys, names and values patterns, in that order
	fields  []*piece // the fields and unnamed values
	whole   *piece   // all fields as JSON, or nil
}

// applyLayout splits the selected Redis keys into entries, and the entries into pieces. It returns a refusal if
// the result can't be mapped. t is nil if the table doesn't exist yet.
func applyLayout(s selection, l layout, r *Request, t *table) (*reading, error) {
	d := &reading{selection: s, layout: l}

	d.addEntries()
	if len(d.entries) == 0 && d.names.isSet() {
		return nil, d.refuseEachPattern(r)
	}

	// The config file calls a string that holds a JSON object "source: json".
	if d.isJSON && d.source == rows.String {
		d.source = rows.JSON
	}
	d.addPieces(r.As, t)

	if err := d.checkMappable(r, t); err != nil {
		return nil, err
	}
	return d, nil
}

// addEntries splits the Redis keys into entries.
func (d *reading) addEntries() {
	maxPerKey := max(maxEntries/len(d.redisKeys), 1)
	for _, redisKey := range d.redisKeys {
		switch {
		case d.source == rows.Stream:
			d.entries = append(d.entries, d.streamEntries(redisKey)...)
		case d.hasFields():
			d.entries = append(d.entries, wholeHashEntries(redisKey)...)
		default:
			d.entries = append(d.entries, d.elementEntries(redisKey, maxPerKey)...)
		}
	}
}

// streamEntries returns all sampled entries of a stream. In stream.Pairs, an empty name starts the next entry:
//
//	"", "1700-0", "user", "7", "", "1701-0", "user", "8"
func (d *reading) streamEntries(stream sample.Key) []entry {
	var entries []entry
	for pair := range slices.Chunk(stream.Pairs, 2) {
		name, content := pair[0], pair[1]
		if name == "" {
			next := entry{key: stream.Name, name: content}
			entries = append(entries, expand(next, d.path)...)
			continue
		}

		if len(entries) == 0 {
			entries = append(entries, entry{key: stream.Name})
		}
		current := &entries[len(entries)-1]
		current.fields = append(current.fields, name, content)
	}
	return entries
}

// wholeHashEntries returns one entry with all fields of a hash, or none if no field was sampled.
func wholeHashEntries(hash sample.Key) []entry {
	if len(hash.Pairs) == 0 {
		return nil
	}
	return []entry{{key: hash.Name, fields: slices.Clone(hash.Pairs)}}
}

// elementEntries returns an entry for a string, or for each field, member or list element, until it reaches the
// limit. It skips names that don't match the layout's pattern.
func (d *reading) elementEntries(redisKey sample.Key, limit int) []entry {
	var entries []entry
	// Each pair is a name and a value, such as a field and its value or a member and its score.
	for pair := range slices.Chunk(redisKey.Pairs, 2) {
		if len(entries) >= limit {
			break
		}

		e := entry{key: redisKey.Name, name: pair[0], value: pair[1]}
		if d.source == rows.List {
			e.name = strconv.Itoa(len(entries)) // list elements have no names, so number them
		} else if d.names.isSet() && !d.names.matches(e.name) {
			continue
		}
		entries = append(entries, expand(e, d.path)...)
	}
	return entries
}

// refuseEachPattern reports that --each matches nothing, and suggests the command without it.
func (d *reading) refuseEachPattern(r *Request) *refusal {
	firstName := lists.Head(d.redisKeys[0].Pairs, 1)
	cause := refuse("no field or member of %s matches --each %s: their names look like %s",
		d.quoteExample(), quote(r.Each), quoteAll(firstName))
	return cause.suggest(r.Options, "", func(o *Options) { o.Each = "" })
}

// checkMappable returns a refusal if the reading lacks an ID, data, or the value that --column refers to.
func (d *reading) checkMappable(r *Request, t *table) error {
	example := d.quoteExample()

	isNewTable := t == nil
	if isNewTable && d.newTableNeedsID(r.As) && len(d.parts) == 0 {
		return refuse("%s has no ID to identify a row: put a * in place of the ID in --keys", example)
	}
	if !d.hasData() {
		return refuse("%s has no fields that can be mapped: "+
			"run init again after the application has written some data", example)
	}
	if r.hasColumnFlag() && !d.hasOneValue() && d.whole == nil {
		cause := refuse("--column applies only to entries with a single value or score, but %s is a %s",
			example, d.source)
		return cause.suggest(r.Options, "", func(o *Options) { o.Column = "" })
	}
	return nil
}

// newTableNeedsID reports whether a new table's row key has to come from a part, such as the 7 in views:7.
func (d *reading) newTableNeedsID(as Meaning) bool {
	if as == Queue {
		return false
	}
	return as == Increments || d.source == rows.String || d.source == rows.JSON
}

// hasData reports whether there is anything to write. Set members and split values have their data in parts, so
// they need no fields.
func (d *reading) hasData() bool {
	if len(d.entries) == 0 {
		return false
	}
	return len(d.fields) > 0 || d.source == rows.Set || d.values.isSet()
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

// soleValue returns the value or score, and requires hasOneValue. d.fields then always ends with it, as in
// [value], [position, value] or [member, score].
func (d *reading) soleValue() *piece { return d.fields[len(d.fields)-1] }
