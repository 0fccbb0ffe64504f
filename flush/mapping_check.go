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
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// Check validates the mapping. It returns all problems joined into one error, or nil.
func (m *Mapping) Check() error {
	errs := slices.Concat(m.checkTarget(), m.checkColumns(), m.checkOptions(), m.checkSourceOptions(), m.checkOwner(), m.checkNumbers())
	if shape, known := rows.ShapeOf(string(m.source())); !known {
		errs = append(errs, setting.Named("source").Errorf("unknown source %q: hash, string, json, set, list, zset or stream", m.Source))
	} else {
		mapper, err := m.newMapper(m.hasExactKey())
		errs = append(append(errs, m.checkExactKey(shape)...), err)
		if err == nil && m.KeepKeys && m.Take {
			errs = append(errs, m.checkCounters(mapper)...)
		}
	}
	isKnownPolicy := slices.Contains([]Missing{"", Keep, Park, Delete}, m.Missing)
	errs = append(errs, setting.Named("missing").RefuseIf(!isKnownPolicy, "unknown policy %q for missing keys: keep, park or delete", m.Missing))
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("flush: mapping of %q: %w", m.Keys, err)
	}
	return nil
}

// checkEach returns the result of Check for each mapping.
func checkEach(mappings []Mapping) []error {
	return lists.Map(mappings, func(m Mapping) error { return m.Check() })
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
			setting.Named().RefuseIf(m.Name == "" && m.Table == "", "a mapping with sql needs a name, by which status and pause know it"),
			setting.Named().RefuseIf(len(m.SQL) > 0 && m.Func != nil, "it has both SQL and Func: remove one"),
			setting.Named("sql").RefuseIf(!m.Take && !m.Repeatable, "sql would run again for values that stay in Redis: add take: true, or repeatable: true if that does no harm"),
			setting.Named("sql").RefuseIf(len(m.Columns) > 0, "sql gets its parameters from values: rename columns to values"),
			setting.Named("write").RefuseIf(m.Write != "" || m.Create || m.Absent != "", "write, create and absent have no effect on sql: remove them"),
		}
	}
	return []error{
		setting.Place{Names: []string{"table"}, IsLacking: m.Table == ""}.Wrap(dialect.CheckTableName(m.Table)),
		setting.Named("values").RefuseIf(len(m.Values) > 0 || m.Repeatable, "values and repeatable belong to sql: add it, or use columns"),
		setting.Lacking("columns").RefuseIf(len(m.Columns) == 0 && (m.hasExactKey() || len(key) == 0), "no columns: name them with their types, such as columns: {name: text}"),
		setting.Named("write").RefuseIf(len(others) == 0 && m.Write == Update, "write: update needs a column beside the key"),
		setting.Lacking("key").RefuseIf(len(key) == 0 && m.write() != Insert, "no key: name the columns that find a row, or append rows with write: insert and take: true"),
		setting.Named("write").RefuseIf(len(key) == 0 && m.write() == Insert && !m.Take, "write: insert without a key would append the same values again and again: add take: true, or a key"),
		setting.Named("write").RefuseIf(m.Create && m.Write == Update, "write: update makes no rows, so a table from create would stay empty: remove one of the two"),
	}
}

// checkOptions checks the settings that depend on each other.
func (m *Mapping) checkOptions() []error {
	each, source := cmp.Or(m.Each, &Each{}), m.source()
	errs := []error{
		checkChoice(setting.Named("write"), "write", m.Write, Upsert, Update, Insert),
		checkChoice(setting.Named("no_row"), "no_row", m.NoRow, NoRowPark, NoRowDrop),
		checkChoice(setting.Named("absent"), "absent", m.Absent, AbsentNull, AbsentKeep),
		checkChoice(setting.Named("each"), "each: oldest", each.Oldest, Left, Right),
		setting.Named("name").RefuseIf(len(m.Name) > 128 || strings.ContainsFunc(m.Name, unicode.IsControl) || !utf8.ValidString(m.Name), "name: it must be one line of at most 128 bytes"),
		setting.Named("no_row").RefuseIf(m.NoRow != "" && m.isCustom(),
			"no_row has no effect on sql: remove it, and let the statement skip a missing row with INSERT ... SELECT ... WHERE EXISTS"),
		setting.Named("each").RefuseIf(m.Each != nil && each.Path == "" && (source == Strings || source == Documents || source == Streams),
			"each needs the source hash, set, zset or list, or the path of an array or map, such as each: {path: items}"),
		setting.Named("each").RefuseIf(each.Path != "" && each.Value != "" && (each.Value != EachJSON || source == Streams), "each: path leads into JSON, so value does not apply: remove it"),
		setting.Named("each").RefuseIf(each.Path != "." && each.Path != "" && (slices.Contains(strings.Split(each.Path, "."), "") || each.Path[0] == '$'),
			"each: path has names with points between them, such as order.items, or a single point for the whole value"),
		setting.Named("each").RefuseIf(each.Oldest != "" && source != Lists, "each: oldest needs source: list"),
		setting.Named("each").RefuseIf(each.Value != "" && each.Value != EachJSON && !strings.Contains(each.Value, "{"), `each: value is json, or a pattern with parts such as "{status}:{time}"`),
		setting.Named("each").RefuseIf(each.Name != "" && source == Lists, "each: the elements of a list have no names: use value"),
		setting.Named("missing", "scan").RefuseIf(m.asksForDeletes() && !m.deletesEntries() && (!m.hasExactKey() || m.write() != Upsert), "%s", m.whyNoDeletes()),
	}
	for _, c := range m.Columns {
		errs = append(errs,
			setting.OfColumn(c.Name, "merge").RefuseIf(c.Merge == Add && !m.Take, "merge: add would add the same value again and again: add take: true"),
			setting.OfColumn(c.Name, "merge").RefuseIf(c.Merge != "" && m.write() == Insert, "write: insert changes no row, so it can't merge: remove one of the two"))
	}
	key, _ := m.rowColumns()
	for _, c := range slices.Concat(key, m.Values) {
		errs = append(errs, setting.OfColumn(c.Name, "merge", "absent").RefuseIf(c.Merge != "" || c.Absent != "", "merge and absent have no effect in key and values: remove them"))
	}
	for _, c := range key {
		if c.usesClock() && !m.Take {
			errs = append(errs, c.refuseAsKey("", "now would make new rows of the same values again and again: add take: true"))
		}
	}
	return errs
}

// checkSourceOptions checks the settings that say how the worker finds changes, and what it leaves in Redis.
func (m *Mapping) checkSourceOptions() []error {
	keys, err := rows.ParsePattern(m.Keys)
	isSet, changed := m.Changed != "", setting.Named("changed")
	return []error{
		setting.Named("keep_keys").RefuseIf(m.KeepKeys && !m.Take, "keep_keys needs take: true; without take, all keys stay as they are"),
		setting.Named("group").RefuseIf(m.Group != "" && (!m.Take || m.source() != Streams), "group needs source: stream and take: true"),
		setting.Named("group").RefuseIf(m.Group == "lockkeeper", "group: the worker keeps its own position in the group lockkeeper; remove the setting"),
		changed.RefuseIf(isSet && (m.Follow || m.Scan > 0), "changed, follow and scan are three ways to find changes: keep one of them"),
		changed.RefuseIf(isSet && err == nil && keys.IsFixed(), "the worker looks at a key with a fixed name by itself: remove changed"),
	}
}

// checkCounters checks that KeepKeys leaves only values at 0 that the rows add up.
func (m *Mapping) checkCounters(mapper *rows.Mapper) (errs []error) {
	key, others := m.rowColumns()
	hasCounter := false
	for i, c := range slices.Concat(key, others) {
		if !mapper.IsCounter(i) {
			continue
		}
		hasCounter = true
		errs = append(errs,
			setting.OfColumn(c.Name, "merge").RefuseIf(i < len(key) || (c.Merge != Add && !m.isCustom()),
				"keep_keys leaves each value at 0, so it is only for counters: give the column merge: add, or remove it"),
			setting.OfColumn(c.Name, "type").RefuseIf(m.isCustom() && !c.tableType().Kind.IsNumber(),
				"keep_keys leaves each of the values at 0, and this one is no counter: move it to key"),
			setting.OfColumn(c.Name, "field").RefuseIf(m.source() == Hashes && m.Each == nil && strings.Contains(c.Field, "."),
				"keep_keys can't subtract inside JSON, to which a point may lead: count in a field whose name has none"))
	}
	if !mapper.HasPlainValues() || !hasCounter {
		return []error{setting.Named("keep_keys").Errorf("keep_keys is for counters, and no column takes a plain number from a string, hash or zset: remove it")}
	}
	return errs
}

func (m *Mapping) asksForDeletes() bool { return m.Missing == Delete || m.ScanDeletes > 0 }

func (m *Mapping) whyNoDeletes() string {
	deleting := *m
	deleting.Missing = Delete
	if deleting.deletesEntries() {
		return "a scan deletes the rows of entries only with missing: delete: add it, or remove the deletes of the scan"
	}
	return "this mapping never deletes rows, because of its take, write, sql, source or key: remove missing: delete and the deletes of its scan"
}

// checkOwner checks that the key of a mapping that deletes entries says which Redis key each row belongs to.
func (m *Mapping) checkOwner() (errs []error) {
	p, err := rows.ParsePattern(m.Keys)
	if err != nil || !m.deletesEntries() {
		return nil
	}
	key, _ := m.rowColumns()
	owners := m.ownerColumns()
	for _, part := range p.Parts {
		hasColumn := slices.ContainsFunc(owners, func(c Column) bool { return c.Constant == nil && cmp.Or(c.Field, c.Name) == part })
		errs = append(errs, setting.Named("missing").RefuseIf(!hasColumn, "missing: delete has to know which key a row belongs to: add the part {%s} to key", part))
	}
	for _, c := range key {
		if c.Constant == nil && m.namesOwner(c) {
			errs = append(errs, c.checkAsKey()...)
		} else if c.Default != nil {
			errs = append(errs, c.refuseAsKey("default", "with missing: delete, a key has no default: remove it, or write constant"))
		}
	}
	return append(errs, setting.Named("missing").RefuseIf(len(key) > 0 && len(key) == len(owners),
		"missing: delete needs a row for each entry: add a column for its name or for a part of it to key"))
}

// A ConflictError reports that a mapping conflicts with another in the same job.
type ConflictError struct {
	Index  int // the index of the conflicting mapping
	Keys   string
	Reason string
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("flush: mapping of %q: %s", e.Keys, e.Reason)
}

// CheckMappings checks a job's mappings for conflicts: duplicate names, an unreachable mapping, or one that would
// delete another's rows. It returns a [*ConflictError] for each, joined into one error, or nil.
func CheckMappings(mappings []Mapping) error {
	var errs []error
	names := Names(mappings)
	for i := range mappings {
		m := &mappings[i]
		refuse := func(format string, args ...any) {
			errs = append(errs, &ConflictError{i, m.Keys, fmt.Sprintf(format, args...)})
		}
		if m.asksForDeletes() && m.sharesRows(mappings) {
			refuse("it would delete rows that another mapping makes in the table %s: remove its deletes%s", m.Table, m.hintConstant())
		}
		for n := range mappings[:i] {
			if names[n] == names[i] {
				refuse("the name %s is already that of %q: give it another one", names[i], mappings[n].Keys)
			}
			if mappings[n].sharesKeysWith(m) && (mappings[n].Scan != m.Scan || mappings[n].Follow != m.Follow) {
				refuse("it shares its keys with an earlier mapping: give both the same scan and follow")
			}
			if mappings[n].sharesKeysWith(m) && (mappings[n].Changed != m.Changed || mappings[n].KeepKeys != m.KeepKeys) {
				refuse("it shares its keys with an earlier mapping: give both the same changed and keep_keys")
			}
			if mappings[n].Covers(m) {
				refuse("no key is left for it: all fit %q, which comes before it", mappings[n].Keys)
			}
		}
	}
	return errors.Join(errs...)
}

func (m *Mapping) hintConstant() string {
	if !m.deletesEntries() {
		return ""
	}
	return ", or give a key column another constant in each mapping"
}

func (m *Mapping) checkNumbers() []error {
	scan := setting.Named("scan")
	return []error{
		setting.Named("limit").RefuseIf(m.Limit < 0 || m.Limit > MaxLimit, "limit of %d elements: it must be 1 to %d", m.Limit, MaxLimit),
		scan.RefuseIf(m.Scan != 0 && m.Scan < MinScan, "scan every %s: it must be at least %s", m.Scan, MinScan),
		scan.RefuseIf(!(m.ScanDeletes >= 0 && m.ScanDeletes <= 1), "scan deletes a share of %v: it must be 0 to 1", m.ScanDeletes),
		scan.RefuseIf(m.ScanDeletes > 0 && m.Scan == 0 && !m.Follow, "scan deletes need a scan"),
	}
}

// checkColumns checks the names and types of all columns.
func (m *Mapping) checkColumns() []error {
	var errs []error
	names := make(map[string]bool)
	for _, c := range slices.Concat(m.Key, m.Columns, m.Values) {
		errs = append(errs, c.check()...)
		if strings.EqualFold(c.Name, VersionColumn) {
			errs = append(errs, setting.OfColumn(c.Name).Wrap(fmt.Errorf("column %q is reserved: the worker fills it if the table has it, so remove it from the mapping", c.Name)))
		}
		if names[strings.ToLower(c.Name)] {
			errs = append(errs, setting.OfColumn(c.Name).Wrap(fmt.Errorf("column %q is there twice", c.Name)))
		}
		names[strings.ToLower(c.Name)] = true
	}
	return errs
}

// checkExactKey checks the key columns of a mapping whose keys have rows of their own.
func (m *Mapping) checkExactKey(shape rows.Shape) (errs []error) {
	if !m.hasExactKey() {
		return nil
	}
	key, _ := m.rowColumns()
	for i := range key {
		c := &key[i]
		errs = append(errs, c.checkAsKey()...)
		if want := elementTypes[m.source()]; i >= len(m.Key) && want != "" && c.Type != want {
			errs = append(errs, setting.OfColumn(c.Name, "type").Errorf("the %s of a %s is of type %s", shape.ElementField, m.source(), want))
		}
	}
	if shape.ElementField != "" && len(key) != len(m.Key)+1 && len(m.Columns) > 0 {
		errs = append(errs, setting.Named("columns").Errorf("columns: exactly one takes the field %q of a %s: it tells the rows of a key apart", shape.ElementField, m.source()))
	}
	return errs
}

// elementTypes are the types of element columns, for sources that allow only one type.
var elementTypes = map[Source]Type{Lists: Int64, Streams: Text}
