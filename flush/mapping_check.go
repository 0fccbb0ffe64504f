package flush

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Check returns everything that is wrong with the mapping, joined, or nil.
func (m *Mapping) Check() error {
	errs := slices.Concat(m.checkTarget(), m.checkColumns(), m.checkOptions(), m.checkNumbers())
	switch shape, known := rows.ShapeOf(string(m.source())); {
	case !known:
		errs = append(errs, fmt.Errorf("unknown source %q: hash, string, json, set, list, zset or stream", m.Source))
	case m.hasRowsPerKey():
		errs = append(errs, m.checkFields(shape)...)
	default:
		_, err := m.itemMapper()
		errs = append(errs, err)
	}
	switch m.Missing {
	case "", Keep, Park, Delete:
	default:
		errs = append(errs, fmt.Errorf("unknown policy %q for missing keys: keep, park or delete", m.Missing))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("flush: mapping of %q: %w", m.Keys, err)
	}
	return nil
}

// refuseIf returns an error with the text if a rule is broken.
func refuseIf(isBroken bool, text string) error {
	if isBroken {
		return errors.New(text)
	}
	return nil
}

// checkTarget checks the settings that say where the values go.
func (m *Mapping) checkTarget() []error {
	key, others := m.rowColumns()
	if m.isCustom() {
		var ofStatements error
		if m.Func == nil {
			ofStatements = dialect.CheckStatements(m.SQL, m.columnNames())
		}
		return []error{
			ofStatements,
			refuseIf(m.Name == "" && m.Table == "", "a mapping with sql needs a name, by which status and pause know it"),
			refuseIf(len(m.SQL) > 0 && m.Func != nil, "it has both SQL and Func: remove one"),
			refuseIf(!m.Take && !m.Repeatable, "sql would run again for values that stay in Redis: add take: true, or repeatable: true if that does no harm"),
			refuseIf(len(m.Columns) > 0, "sql gets its parameters from values: rename columns to values"),
			refuseIf(m.Write != "" || m.Create || m.Absent != "", "write, create and absent have no effect on sql: remove them"),
		}
	}
	return []error{
		dialect.CheckTableName(m.Table),
		refuseIf(len(m.Values) > 0 || m.Repeatable, "values and repeatable belong to sql: add it, or use columns"),
		refuseIf(len(m.Columns) == 0 && (m.hasRowsPerKey() || len(key) == 0), "no columns: name them with their types, such as columns: {name: text}"),
		refuseIf(len(others) == 0 && m.Write == Update, "write: update needs a column beside the key"),
		refuseIf(len(key) == 0 && m.write() != Insert, "no key: name the columns that find a row, or append rows with write: insert and take: true"),
		refuseIf(len(key) == 0 && m.write() == Insert && !m.Take, "write: insert without a key would append the same values again and again: add take: true, or a key"),
		refuseIf(m.Create && m.Write == Update, "write: update makes no rows, so a table from create would stay empty: remove one of the two"),
	}
}

// checkOptions checks the settings that depend on each other.
func (m *Mapping) checkOptions() []error {
	each, source := cmp.Or(m.Each, &Each{}), m.source()
	errs := []error{
		checkChoice("write", m.Write, Upsert, Update, Insert),
		checkChoice("no_row", m.NoRow, NoRowPark, NoRowDrop),
		checkChoice("absent", m.Absent, AbsentNull, AbsentKeep),
		checkChoice("each: oldest", each.Oldest, Left, Right),
		refuseIf(len(m.Name) > 128 || strings.ContainsFunc(m.Name, unicode.IsControl) || !utf8.ValidString(m.Name), "name: it must be one line of at most 128 bytes"),
		refuseIf(m.NoRow != "" && m.Write != Update, "no_row needs write: update"),
		refuseIf(m.Each != nil && (source == Strings || source == Documents || source == Streams), "each needs the source hash, set, zset or list"),
		refuseIf(each.Oldest != "" && source != Lists, "each: oldest needs source: list"),
		refuseIf(each.Value != "" && each.Value != EachJSON && !strings.Contains(each.Value, "{"), `each: value is json, or a pattern with parts such as "{status}:{time}"`),
		refuseIf(each.Name != "" && source == Lists, "each: the elements of a list have no names: use value"),
		refuseIf(m.Take && source == Streams, "take does not remove entries of streams: remove it; each entry is written once without it"),
		refuseIf(m.asksForDeletes() && (!m.hasRowsPerKey() || m.write() != Upsert),
			"this mapping never deletes rows, because of its take, each, write, sql or key: remove missing: delete and the deletes of its scan"),
	}
	for _, c := range m.Columns {
		errs = append(errs,
			refuseIf(c.Merge == Add && !m.Take, fmt.Sprintf("column %q: merge: add would add the same value again and again: add take: true", c.Name)),
			refuseIf(c.Merge != "" && m.write() == Insert, fmt.Sprintf("column %q: write: insert changes no row, so it can't merge: remove one of the two", c.Name)))
	}
	key, _ := m.rowColumns()
	for _, c := range slices.Concat(key, m.Values) {
		errs = append(errs, refuseIf(c.Merge != "" || c.Absent != "", fmt.Sprintf("column %q: merge and absent have no effect in key and values: remove them", c.Name)))
	}
	for _, c := range key {
		errs = append(errs, refuseIf(c.usesClock() && !m.Take, fmt.Sprintf("key column %q: now would make new rows of the same values again and again: add take: true", c.Name)))
	}
	return errs
}

func (m *Mapping) asksForDeletes() bool { return m.Missing == Delete || m.ScanDeletes > 0 }

// A ConflictError says that a mapping does not go with the others of its job.
type ConflictError struct {
	Index  int // of the mapping
	Keys   string
	Reason string
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("flush: mapping of %q: %s", e.Keys, e.Reason)
}

// CheckMappings returns what is wrong with the mappings of a job as a whole, joined, or nil: two have the same name,
// one would never get a key, or one would delete the rows of another. Each error is a *ConflictError.
func CheckMappings(mappings []Mapping) error {
	var errs []error
	names := Names(mappings)
	for i := range mappings {
		m := &mappings[i]
		refuse := func(format string, args ...any) {
			errs = append(errs, &ConflictError{i, m.Keys, fmt.Sprintf(format, args...)})
		}
		if m.asksForDeletes() && m.sharesRows(mappings) {
			refuse("it would delete rows that another mapping makes in the table %s: remove its deletes", m.Table)
		}
		for n := range mappings[:i] {
			if names[n] == names[i] {
				refuse("the name %s is already that of %q: give it another one", names[i], mappings[n].Keys)
			}
			if mappings[n].sharesKeysWith(m) && (mappings[n].Scan != m.Scan || mappings[n].Follow != m.Follow) {
				refuse("it shares its keys with an earlier mapping: give both the same scan and follow")
			}
			if mappings[n].Covers(m) {
				refuse("no key is left for it: all fit %q, which comes before it", mappings[n].Keys)
			}
		}
	}
	return errors.Join(errs...)
}

func (m *Mapping) checkNumbers() []error {
	var errs []error
	if m.Limit < 0 || m.Limit > MaxLimit {
		errs = append(errs, fmt.Errorf("limit of %d elements: it must be 1 to %d", m.Limit, MaxLimit))
	}
	if m.Scan != 0 && m.Scan < MinScan {
		errs = append(errs, fmt.Errorf("scan every %s: it must be at least %s", m.Scan, MinScan))
	}
	if !(m.ScanDeletes >= 0 && m.ScanDeletes <= 1) {
		errs = append(errs, fmt.Errorf("scan deletes a share of %v: it must be 0 to 1", m.ScanDeletes))
	}
	if m.ScanDeletes > 0 && m.Scan == 0 && !m.Follow {
		errs = append(errs, errors.New("scan deletes need a scan"))
	}
	return errs
}

// checkColumns checks the names and types of all columns.
func (m *Mapping) checkColumns() []error {
	var errs []error
	names := make(map[string]bool)
	for _, c := range slices.Concat(m.Key, m.Columns, m.Values) {
		errs = append(errs, c.check()...)
		if strings.EqualFold(c.Name, VersionColumn) {
			errs = append(errs, fmt.Errorf("column %q is reserved: the worker fills it if the table has it, so remove it from the mapping", c.Name))
		}
		if names[strings.ToLower(c.Name)] {
			errs = append(errs, fmt.Errorf("column %q is there twice", c.Name))
		}
		names[strings.ToLower(c.Name)] = true
	}
	return errs
}

// checkFields checks the key and the fields of a mapping whose keys have rows of their own.
func (m *Mapping) checkFields(shape rows.Shape) []error {
	var errs []error
	for i := range m.Key {
		errs = append(errs, checkKeyColumn(&m.Key[i])...)
	}
	elements := 0
	for i := range m.Columns {
		c := &m.Columns[i]
		field := m.field(c)
		if m.source() == Strings && c.Field == "" && c.Default != nil && !c.isGenerated() && len(m.Columns) > 1 && !m.isPlain() {
			errs = append(errs, rows.RefuseDefault(c.Name, *c.Default))
		}
		if shape.KnownFields != nil && field != rows.NoField && !slices.Contains(shape.KnownFields, field) {
			errs = append(errs, fmt.Errorf("column %q: a %s has no %q: %s", c.Name, m.source(), field, strings.Join(shape.KnownFields, " or ")))
		}
		if shape.ElementField != "" && field == shape.ElementField {
			elements++
			errs = append(errs, checkKeyColumn(c)...)
			if want := elementTypes[m.source()]; want != "" && c.Type != want {
				errs = append(errs, fmt.Errorf("column %q: the %s of a %s is of type %s", c.Name, field, m.source(), want))
			}
		}
	}
	if shape.ElementField != "" && elements != 1 && len(m.Columns) > 0 {
		errs = append(errs, fmt.Errorf("columns: exactly one takes the field %q of a %s: it tells the rows of a key apart", shape.ElementField, m.source()))
	}
	return errs
}

// elementTypes are the types of element columns, for sources that allow only one type.
var elementTypes = map[Source]Type{Lists: Int64, Streams: Text}

func checkKeyColumn(c *Column) []error {
	var errs []error
	if t, err := value.Parse(string(c.Type)); err == nil && !t.Kind.InKey() {
		errs = append(errs, fmt.Errorf("key column %q: %s can be written in several ways; a key is text, bytes, int64, uint64, date or uuid", c.Name, c.Type))
	}
	if !c.plainKey() {
		errs = append(errs, fmt.Errorf("key column %q: a key has no default, no nulls, no rounding and no replacing", c.Name))
	}
	return errs
}
