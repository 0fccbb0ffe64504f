package flush

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A route is a mapping with its pattern, columns and table parsed.
type route struct {
	*Mapping
	shape
	rank    int // place in the order of the mappings
	pattern *pattern
	key     []column
	places  []int   // for each column of the key, the index of its part
	element *column // the column that tells the rows of a key apart; nil if a key has one row
	columns []column
	sources []string // the fields that the columns take
	table   *dialect.Table

	keysOnly *dialect.Table // the same table without the columns after the key
	small    atomic.Bool    // the last value was small, so the next one is probably small too
}

func newRoute(m *Mapping, rank int) (*route, error) {
	if err := m.Check(); err != nil {
		return nil, err
	}
	p, err := parsePattern(m.Keys)
	if err != nil {
		return nil, err
	}
	r := &route{Mapping: m, shape: shapes[m.source()], rank: rank, pattern: p, table: &dialect.Table{Name: m.Table}}
	for i := range m.Key {
		c, err := newColumn(&m.Key[i], part(&m.Key[i]))
		if err != nil {
			return nil, err
		}
		r.key = append(r.key, c)
		r.places = append(r.places, slices.Index(p.parts, c.source))
		r.table.Key = append(r.table.Key, dialect.Column{Name: c.Name, Type: c.kind, NotNull: true})
	}
	r.table.Parent = len(r.key)
	for i := range m.Columns {
		c, err := newColumn(&m.Columns[i], m.field(&m.Columns[i]))
		if err != nil {
			return nil, err
		}
		if r.shape.element != "" && c.source == r.shape.element {
			r.element = &c
			r.table.Key = append(r.table.Key, dialect.Column{Name: c.Name, Type: c.kind, NotNull: true})
			continue
		}
		r.columns, r.sources = append(r.columns, c), append(r.sources, c.source)
		r.table.Columns = append(r.table.Columns, dialect.Column{Name: c.Name, Type: c.kind, NotNull: c.Required})
	}
	r.keysOnly = &dialect.Table{Name: m.Table, Key: r.table.Key, Parent: r.table.Parent}
	return r, nil
}

// differs describes a column that differs between r and the route of a sink, or returns "".
func (r *route) differs(sink *route) string {
	mine, theirs := r.tableColumns(), sink.tableColumns()
	for _, name := range slices.Sorted(maps.Keys(mine)) {
		switch there := theirs[name]; there {
		case mine[name]:
			delete(theirs, name)
		case "":
			return fmt.Sprintf("the column %q is %s in Config.Mappings, and NewSQL was given none", name, mine[name])
		default:
			return fmt.Sprintf("the column %q is %s in Config.Mappings, and %s in what NewSQL was given", name, mine[name], there)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(theirs)) {
		return fmt.Sprintf("NewSQL was given a column %q, and Config.Mappings has none", name)
	}
	return ""
}

// tableColumns describes the columns of the table by name. The unit of times on Redis makes no
// difference to the table.
func (r *route) tableColumns() map[string]string {
	columns := make(map[string]string)
	for _, c := range slices.Concat(r.table.Key, r.table.Columns) {
		c.Type.Unit = 0
		columns[c.Name] = c.Type.String()
	}
	for _, c := range r.table.Key {
		columns[c.Name] += " in the key"
	}
	return columns
}

// fields returns the last arguments of the scripts that read values: the fields of a hash, or the
// largest number of elements.
func (r *route) fields() []string {
	if r.source() != Hashes {
		return []string{formatInt(int64(r.limit()))}
	}
	return r.sources
}

// keyOf converts the parts of a key to the primary key. It refuses a part that has another
// usual spelling: player:7 and player:07 would be one row, and deleting one key would delete
// the row of the other.
func (r *route) keyOf(m mark, parts []string) ([]any, *parked) {
	key := make([]any, len(r.key))
	for i := range r.key {
		v, err := r.key[i].kind.Key(parts[r.places[i]])
		if err != nil {
			p := r.park(m, r.key[i].Name, "part {%s}: %s", r.key[i].source, err)
			return nil, &p
		}
		key[i] = v
	}
	return key, nil
}

// nameOf returns the Redis key for a primary key.
func (r *route) nameOf(key []any) string {
	parts := make([]string, len(key))
	for i, v := range key {
		parts[r.places[i]] = value.Spell(v)
	}
	return r.pattern.key(parts)
}

func compareKeys(a, b []any) int {
	for i := range a {
		if c := value.Compare(a[i], b[i]); c != 0 {
			return c
		}
	}
	return 0
}

// A badValue says why a value can't become a row.
type badValue struct{ column, reason string }

func bad(c *column, err error) *badValue {
	return &badValue{c.Name, fmt.Sprintf("field %q: %s", c.source, err)}
}

// row makes a row of a key's value, as the scripts return it.
func (r *route) row(p pending, reply []any) (Row, *badValue) {
	row := Row{Mapping: r.Mapping, Key: p.key, route: r, mark: p.mark}
	var err *badValue
	switch r.source() {
	case Hashes:
		row.Values, err = r.cells(func(i int) (string, bool) {
			text, there := reply[i].(string)
			return text, there
		})
		if len(p.others) > 0 {
			err = cmp.Or(r.checkSpelling(func(i int) bool { return reply[i] != nil }, func(field string, noneFound bool) error {
				return rows.CheckMissingField(field, p.others, noneFound)
			}), err)
		}
	case Strings:
		text, _ := reply[0].(string)
		row.Values, err = r.cells(func(int) (string, bool) { return text, true })
	case Documents:
		text, _ := reply[0].(string)
		row.Values, err = r.document(text)
	default:
		row.Children, err = r.elements(reply)
	}
	return row, err
}

// checkSpelling calls check for the field of each column that has no value, and returns the first complaint.
// noneFound says that no column has one, apart from a column for the whole JSON.
func (r *route) checkSpelling(isThere func(column int) bool, check func(field string, noneFound bool) error) *badValue {
	noneFound := true
	for i, field := range r.sources {
		noneFound = noneFound && (field == "." || !isThere(i))
	}
	for i, field := range r.sources {
		if isThere(i) {
			continue
		}
		if err := check(field, noneFound); err != nil {
			return bad(&r.columns[i], err)
		}
	}
	return nil
}

// cells converts the values of all columns.
func (r *route) cells(field func(i int) (text string, there bool)) ([]any, *badValue) {
	values := make([]any, len(r.columns))
	for i := range r.columns {
		c := &r.columns[i]
		text, there := field(i)
		v, err := c.absentOr(text, there)
		if err != nil {
			return nil, bad(c, err)
		}
		values[i] = v
	}
	return values, nil
}

func (c *column) absentOr(text string, there bool) (any, error) {
	if !there {
		return c.absent()
	}
	return c.convert(text)
}

// elements makes the rows of a set, list or sorted set.
func (r *route) elements(reply []any) ([][]any, *badValue) {
	n := int(number(reply[0]))
	if n > r.limit() {
		return nil, &badValue{"", fmt.Sprintf("it has %d elements, and the limit is %d", n, r.limit())}
	}
	texts := reply[1:]
	width := 1
	if r.source() == SortedSets {
		width = 2
	}
	children := make([][]any, 0, len(texts)/width)
	for i := 0; i+width <= len(texts); i += width {
		first, _ := texts[i].(string)
		fields := map[string]string{"member": first, "value": first, "position": strconv.Itoa(i)}
		if width == 2 {
			score, _ := texts[i+1].(string)
			fields["score"] = shortScore(score)
		}
		child, err := r.child(func(name string) (string, bool) { return fields[name], true })
		if err != nil {
			return nil, err
		}
		children = append(children, child)
	}
	return children, r.sort(children)
}

// child converts the element that tells a row apart, and then the row's columns.
func (r *route) child(field func(name string) (string, bool)) ([]any, *badValue) {
	text, _ := field(r.element.source)
	id, err := r.element.kind.Key(text)
	if err != nil {
		return nil, bad(r.element, err)
	}
	cells, wrong := r.cells(func(i int) (string, bool) { return field(r.columns[i].source) })
	if wrong != nil {
		wrong.reason = fmt.Sprintf("%s %s: %s", r.shape.element, value.Show(id), wrong.reason)
		return nil, wrong
	}
	return append([]any{id}, cells...), nil
}

// sort sorts the rows of a key by primary key, and refuses duplicates.
func (r *route) sort(children [][]any) *badValue {
	slices.SortFunc(children, func(a, b []any) int { return value.Compare(a[0], b[0]) })
	for i := 1; i < len(children); i++ {
		if value.Compare(children[i-1][0], children[i][0]) == 0 {
			return &badValue{r.element.Name, fmt.Sprintf("%s is there twice", value.Show(children[i][0]))}
		}
	}
	return nil
}

// document reads the columns from a JSON text. Numbers keep their digits.
func (r *route) document(text string) ([]any, *badValue) {
	whole := value.Type{Kind: value.JSON}
	if _, err := whole.Convert(text, value.Rules{}); err != nil {
		return nil, &badValue{"", err.Error()}
	}
	found := make([]json.RawMessage, len(r.columns))
	for i, path := range r.sources {
		if raw, rest := rows.Lookup(json.RawMessage(text), path); rest == "" {
			found[i] = raw
		}
	}
	if err := r.checkSpelling(func(i int) bool { return found[i] != nil }, func(path string, noneFound bool) error {
		return rows.CheckMissingPath(text, path, r.sources, noneFound)
	}); err != nil {
		return nil, err
	}
	values := make([]any, len(r.columns))
	for i := range r.columns {
		c := &r.columns[i]
		v, err := c.fromJSON(found[i], found[i] != nil)
		if err != nil {
			return nil, bad(c, err)
		}
		values[i] = v
	}
	return values, nil
}

// fromJSON converts a value from a valid JSON text.
func (c *column) fromJSON(raw json.RawMessage, there bool) (any, error) {
	text := strings.TrimSpace(string(raw))
	switch {
	case !there:
		return c.absent()
	case text == "null":
		return c.null("it is null")
	case c.kind.Kind == value.JSON:
		return c.convert(text)
	case text[0] == '"':
		var s string
		if err := json.Unmarshal(raw, &s); err != nil {
			return nil, err
		}
		return c.convert(s)
	case text[0] == '{', text[0] == '[':
		return nil, fmt.Errorf("it is an object or array: only a json column takes these")
	}
	return c.convert(text)
}
