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

// Each check returns a list of errors, in which nil stands for a rule that passed. setting.Named, setting.OfColumn and
// setting.Lacking tie an error to the setting that is wrong or missing. The checks use these terms:
//
//   - A mapping has an exact key if its Redis key names and its values of Mapping.Key correspond one to one, as with
//     "player:{id}" and the key column id.
//   - An element column holds the member, position or ID that distinguishes the rows of one Redis key.
//   - An owner column is a key column that is the same in all rows of one Redis key: a constant or a placeholder.
//   - A mapping deletes entries if it deletes the row of a field, member or element that was removed from its Redis key.

// Check validates the mapping. It returns all problems joined into one error, or nil.
func (m *Mapping) Check() error {
	errs := slices.Concat(
		m.checkTarget(),
		m.checkColumns(),
		m.checkOptions(),
		m.checkEachOptions(),
		m.checkDeletes(),
		m.checkColumnOptions(),
		m.checkSourceOptions(),
		m.checkOwner(),
		m.checkNumbers(),
		m.checkSource(),
	)
	isKnownPolicy := slices.Contains([]Missing{"", Keep, Park, Delete}, m.Missing)
	errs = append(errs, setting.Named("missing").RefuseIf(!isKnownPolicy,
		"unknown policy %q for missing keys: use keep, park or delete", m.Missing))
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("flush: mapping of %q: %w", m.Keys, err)
	}
	return nil
}

// checkAll returns the result of Check for each mapping.
func checkAll(mappings []Mapping) []error {
	return lists.Map(mappings, func(m Mapping) error { return m.Check() })
}

// checkUntilError returns the error of the first invalid mapping, or nil.
func checkUntilError(mappings []Mapping) error {
	for i := range mappings {
		if err := mappings[i].Check(); err != nil {
			return err
		}
	}
	return nil
}

// checkSource checks the source type, and that the patterns and columns are valid for it.
func (m *Mapping) checkSource() []error {
	shape, known := rows.ShapeOf(string(m.source()))
	if !known {
		return []error{setting.Named("source").Errorf("unknown source %q: use hash, string, json, set, list, zset or stream", m.Source)}
	}
	errs := m.checkExactKey(shape)
	mapper, err := m.newMapper(m.hasExactKey())
	if err != nil {
		return append(errs, err)
	}
	if m.KeepKeys && m.Take {
		errs = append(errs, m.checkCounters(mapper)...)
	}
	return errs
}

// checkTarget checks the settings that determine where values are written.
func (m *Mapping) checkTarget() []error {
	if m.isCustom() {
		return m.checkCustomTarget()
	}
	return m.checkTableTarget()
}

func (m *Mapping) checkCustomTarget() []error {
	var sqlErr error
	if m.Func == nil {
		sqlErr = dialect.CheckStatements(m.SQL, m.columnNames())
	}
	return []error{
		sqlErr,
		setting.Named().RefuseIf(m.Name == "" && m.Table == "",
			"a mapping with sql needs a name to identify it in status and pause"),
		setting.Named().RefuseIf(len(m.SQL) > 0 && m.Func != nil, "it has both SQL and Func: remove one"),
		setting.Named("sql").RefuseIf(!m.Take && !m.Repeatable,
			"sql would run again for values that stay in Redis: add take: true, or repeatable: true if the statements are idempotent"),
		setting.Named("sql").RefuseIf(len(m.Columns) > 0, "sql gets its parameters from values: rename columns to values"),
		setting.Named("write").RefuseIf(m.Write != "" || m.Create || m.Absent != "",
			"write, create and absent have no effect on sql: remove them"),
	}
}

func (m *Mapping) checkTableTarget() []error {
	key, others := m.rowColumns()
	return []error{
		setting.Place{Names: []string{"table"}, IsLacking: m.Table == ""}.Wrap(dialect.CheckTableName(m.Table)),
		setting.Named("values").RefuseIf(len(m.Values) > 0 || m.Repeatable,
			"values and repeatable apply only to sql: add sql, or use columns"),
		setting.Lacking("columns").RefuseIf(len(m.Columns) == 0 && (m.hasExactKey() || len(key) == 0),
			"no columns: list them with their types, such as columns: {name: text}"),
		setting.Named("write").RefuseIf(len(others) == 0 && m.Write == Update,
			"write: update needs a column that is not part of key"),
		setting.Lacking("key").RefuseIf(len(key) == 0 && m.write() != Insert,
			"no key: list the columns that identify a row, or append rows with write: insert and take: true"),
		setting.Named("write").RefuseIf(len(key) == 0 && m.write() == Insert && !m.Take,
			"write: insert without a key would append the same values repeatedly: add take: true, or a key"),
		setting.Named("write").RefuseIf(m.Create && m.Write == Update,
			"write: update never inserts rows, so the table from create would stay empty: remove write or create"),
	}
}

// maxNameBytes is the maximum length of Mapping.Name.
const maxNameBytes = 128

// checkOptions checks the name and the enumerated settings.
func (m *Mapping) checkOptions() []error {
	each := cmp.Or(m.Each, &Each{})
	validName := len(m.Name) <= maxNameBytes && utf8.ValidString(m.Name) && !strings.ContainsFunc(m.Name, unicode.IsControl)
	return []error{
		checkChoice(setting.Named("write"), "write", m.Write, Upsert, Update, Insert),
		checkChoice(setting.Named("no_row"), "no_row", m.NoRow, NoRowPark, NoRowDrop),
		checkChoice(setting.Named("absent"), "absent", m.Absent, AbsentNull, AbsentKeep),
		checkChoice(setting.Named("each"), "each: oldest", each.Oldest, Left, Right),
		setting.Named("name").RefuseIf(!validName, "name: it must be one line of at most %d bytes", maxNameBytes),
		setting.Named("no_row").RefuseIf(m.NoRow != "" && m.isCustom(),
			"no_row has no effect on sql: remove it, and let the statement skip a missing row with INSERT ... SELECT ... WHERE EXISTS"),
	}
}

// checkEachOptions checks the fields of Mapping.Each against each other and the source type.
func (m *Mapping) checkEachOptions() []error {
	each := m.Each
	if each == nil {
		return nil
	}
	source := m.source()
	hasPath := each.Path != ""
	needsPath := source == Strings || source == Documents || source == Streams
	hasValuePattern := each.Value != "" && each.Value != EachJSON
	valueExcludesPath := hasValuePattern || (each.Value == EachJSON && source == Streams)
	at := setting.Named("each")
	return []error{
		at.RefuseIf(needsPath && !hasPath,
			"each needs the source hash, set, zset or list, or the path of an array or map, such as each: {path: items}"),
		at.RefuseIf(hasPath && valueExcludesPath, "each: path reads JSON, so value does not apply: remove it"),
		at.RefuseIf(hasPath && !isValidPath(each.Path),
			"each: path must be a dot-separated path, such as order.items, or a single dot for the whole value"),
		at.RefuseIf(each.Oldest != "" && source != Lists, "each: oldest needs source: list"),
		at.RefuseIf(hasValuePattern && !strings.Contains(each.Value, "{"),
			`each: value must be json, or a pattern with placeholders such as "{status}:{time}"`),
		at.RefuseIf(each.Name != "" && source == Lists, "each: the elements of a list have no names: use value"),
	}
}

// isValidPath reports whether path is a valid Each.Path. A leading $ refers to the enclosing value, which only a
// column can read.
func isValidPath(path string) bool {
	if path == "." {
		return true
	}
	hasEmptySegment := slices.Contains(strings.Split(path, "."), "")
	return !hasEmptySegment && !strings.HasPrefix(path, "$")
}

// checkColumnOptions checks the column settings that depend on the rest of the mapping.
func (m *Mapping) checkColumnOptions() []error {
	var errs []error
	for _, c := range m.Columns {
		errs = append(errs,
			setting.OfColumn(c.Name, "merge").RefuseIf(c.Merge == Add && !m.Take,
				"merge: add would add the same value repeatedly: add take: true"),
			setting.OfColumn(c.Name, "merge").RefuseIf(c.Merge != "" && m.write() == Insert,
				"write: insert never updates rows, so it can't merge: remove write or merge"))
	}
	key, _ := m.rowColumns()
	for _, c := range slices.Concat(key, m.Values) {
		errs = append(errs, setting.OfColumn(c.Name, "merge", "absent").RefuseIf(c.Merge != "" || c.Absent != "",
			"merge and absent have no effect in key and values: remove them"))
	}
	for _, c := range key {
		if c.usesClock() && !m.Take {
			errs = append(errs, c.refuseAsKey("", "now would insert a new row every time the same value is flushed: add take: true"))
		}
	}
	return errs
}

// checkSourceOptions checks the settings that say how the worker finds changes, and what it leaves in Redis.
func (m *Mapping) checkSourceOptions() []error {
	hasDirtySet := m.Changed != ""
	changed := setting.Named("changed")
	return []error{
		setting.Named("keep_keys").RefuseIf(m.KeepKeys && !m.Take,
			"keep_keys needs take: true; without take, all keys stay as they are"),
		setting.Named("group").RefuseIf(m.Group != "" && (!m.Take || m.source() != Streams),
			"group needs source: stream and take: true"),
		setting.Named("group").RefuseIf(m.Group == "lockkeeper",
			"group: the consumer group lockkeeper is reserved for the worker's own position: remove the setting"),
		changed.RefuseIf(hasDirtySet && (m.Follow || m.Scan > 0),
			"changed can't be combined with follow or scan: choose one way to detect changes"),
		changed.RefuseIf(hasDirtySet && m.hasFixedKey(),
			"the worker already polls a key with a fixed name: remove changed"),
	}
}

// hasFixedKey reports whether Keys is a valid pattern without placeholders.
func (m *Mapping) hasFixedKey() bool {
	p, err := rows.ParsePattern(m.Keys)
	if err != nil {
		return false
	}
	return p.IsFixed()
}

// checkCounters checks that every value that KeepKeys resets to 0 is a counter that is added to its row.
func (m *Mapping) checkCounters(mapper *rows.Mapper) (errs []error) {
	key, others := m.rowColumns()
	hasCounter := false
	for i, c := range slices.Concat(key, others) {
		if !mapper.IsCounter(i) {
			continue
		}
		hasCounter = true
		isKeyColumn := i < len(key)
		isAdded := c.Merge == Add || m.isCustom() // custom code has no merge rule, and is assumed to add
		errs = append(errs,
			setting.OfColumn(c.Name, "merge").RefuseIf(isKeyColumn || !isAdded,
				"keep_keys leaves each value at 0, so it is only for counters: give the column merge: add, or remove it"),
			setting.OfColumn(c.Name, "type").RefuseIf(m.isCustom() && !c.tableType().Kind.IsNumber(),
				"keep_keys resets everything in values to 0, but this value is not a counter: move it to key"),
			setting.OfColumn(c.Name, "field").RefuseIf(m.source() == Hashes && m.Each == nil && strings.Contains(c.Field, "."),
				"keep_keys can't subtract inside JSON, and a dot may denote a JSON path: use a field name without dots"))
	}
	if !mapper.HasPlainValues() || !hasCounter {
		return []error{setting.Named("keep_keys").Errorf("keep_keys is for counters, but no column reads a plain number from a string, hash or zset: remove it")}
	}
	return errs
}

func (m *Mapping) checkNumbers() []error {
	scan := setting.Named("scan")
	isFraction := m.ScanDeletes >= 0 && m.ScanDeletes <= 1 // false for NaN
	return []error{
		setting.Named("limit").RefuseIf(m.Limit < 0 || m.Limit > MaxLimit,
			"limit of %d elements: it must be 1 to %d", m.Limit, MaxLimit),
		scan.RefuseIf(m.Scan != 0 && m.Scan < MinScan, "scan every %s: it must be at least %s", m.Scan, MinScan),
		scan.RefuseIf(!isFraction,
			"scan deletes is %v: it must be a fraction from 0 to 1", m.ScanDeletes),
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
			errs = append(errs, setting.OfColumn(c.Name).Wrap(fmt.Errorf("column %q is listed twice", c.Name)))
		}
		names[strings.ToLower(c.Name)] = true
	}
	return errs
}
