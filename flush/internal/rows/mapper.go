package rows

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// A Mapper converts each item to one row, or to several if Path is set. It is safe for concurrent use.
type Mapper struct {
	Layout

	// Fields lists the hash fields, stream fields or JSON paths to read, in three consecutive sections. If a hash's
	// columns read name and data.sku with "quoted: true", those are:
	//
	//	name, data.sku      the field of each column in fieldColumns
	//	"name", "data.sku"  the same in quotes; empty without "quoted: true"
	//	data, "data"        the fields that are only read as carriers, from carriersStart on
	Fields []string

	// ReadsAllFields says that a column reads all fields of a hash or of a stream entry, whatever their names.
	ReadsAllFields bool

	// A non-key column that defaults to the current time would make every row look changed. WithoutClock builds the
	// same rows with value.Absent instead of that time. It is nil if there is no such column, and for take mappings.
	WithoutClock *Mapper

	// The columns of a row.
	columns       []resolvedColumn // the primary key columns come first
	keyWidth      int              // number of primary key columns
	elementColumn int              // index of the element column, or noColumn
	quoting       Quoting

	// The structure of Fields.
	fieldColumns  []int    // for each field in the first section, the index of its column
	keyFieldCount int      // number of leading fields that belong to the primary key
	carriersStart int      // index of the third section
	paths         pathTree // with IsJSON, the fields parsed as JSON paths

	// Mappers that build part of a row.
	elements *Mapper // with Path, fills the columns that read the array's elements
	keysOnly *Mapper // with OwnsEntries, builds only the primary keys

	// hasReadCarrier is set once a column has been looked up in a carrier. Only the data shows whether "data.sku"
	// is a field of its own or a path into the field "data". WithoutClock shares the flag.
	hasReadCarrier *atomic.Bool
}

// noColumn is the index of a column that doesn't exist. It equals what slices.IndexFunc returns if nothing matches.
const noColumn = -1

// NewMapper resolves the origin of each column. A column with an empty Field is looked up by its name. On error, it
// also returns the incomplete mapper.
func NewMapper(l Layout, primaryKey, columns []Column) (*Mapper, error) {
	build := newMapper
	if l.expandsArray() {
		build = newPathMapper
	}

	m, err := build(l, primaryKey, columns)
	if err != nil {
		return m, err
	}
	if l.OwnsEntries {
		// The mapping deletes the rows of items that have left Redis. To tell which rows to keep, it needs the primary
		// keys of the remaining items, even if their other columns are invalid.
		var noOtherColumns []Column
		m.keysOnly, err = build(l, primaryKey, noOtherColumns)
	}
	return m, err
}

// newMapper returns a mapper that converts each item to one row. It continues after an error in a single column,
// because NewMapper returns the mapper along with the error.
func newMapper(l Layout, primaryKey, nonKey []Column) (*Mapper, error) {
	m := &Mapper{
		Layout:         l,
		keyWidth:       len(primaryKey),
		elementColumn:  noColumn,
		hasReadCarrier: new(atomic.Bool),
	}

	columns := slices.Concat(primaryKey, nonKey)
	valueColumn, err := l.guessValueColumn(columns, m.keyWidth)
	if err != nil {
		return m, err
	}

	resolved, columnsErr := l.resolveColumns(columns, m.keyWidth, valueColumn)
	m.setColumns(resolved)
	m.buildFields()
	if !l.IsTaken && slices.ContainsFunc(nonKey, defaultsToNow) {
		m.WithoutClock = m.cloneWithoutClock()
	}

	if err := m.checkReadsHashField(); err != nil {
		return m, errors.Join(columnsErr, err)
	}
	return m, columnsErr
}

// setColumns stores the columns, and the settings that follow from them.
func (m *Mapper) setColumns(columns []resolvedColumn) {
	m.columns = columns
	for i, c := range columns {
		m.quoting = c.Quoting                 // the same for all columns
		readsItemName := c.origin == fromName // such as a member, a list index or a stream entry ID
		if readsItemName && m.ExactKey {
			m.elementColumn = i
		}
	}
}

// buildFields builds the three sections of Fields. If the payload is JSON, only the first is needed.
func (m *Mapper) buildFields() {
	m.addColumnFields()
	if m.IsJSON {
		m.carriersStart = len(m.Fields)
		m.paths = newPathTree(m.Fields)
		return
	}

	if m.quoting == Quoted {
		// Read each name in both forms, because Redisson quotes field names, while Spring often quotes only values.
		quoted := lists.Map(m.Fields, quoteJSON)
		m.Fields = append(m.Fields, quoted...)
	}

	m.carriersStart = len(m.Fields)
	for _, column := range m.fieldColumns {
		m.addCarriersOf(&m.columns[column])
	}
}

// addColumnFields builds the first section of Fields, and links each field with its column.
func (m *Mapper) addColumnFields() {
	for i := range m.columns {
		c := &m.columns[i]
		if c.origin != fromField {
			continue
		}
		c.index = len(m.fieldColumns)
		if m.isAllFieldsColumn(c) {
			m.ReadsAllFields = true
		}
		m.fieldColumns = append(m.fieldColumns, i)
		m.Fields = append(m.Fields, c.Field)
		if i < m.keyWidth {
			m.keyFieldCount++
		}
	}
}

func defaultsToNow(c Column) bool { return c.Now != nil }

// cloneWithoutClock returns the mapper for m.WithoutClock.
func (m *Mapper) cloneWithoutClock() *Mapper {
	clone := *m
	clone.columns = slices.Clone(m.columns)

	nonKey := clone.columns[m.keyWidth:]
	for i := range nonKey {
		nonKey[i].omitsClock = defaultsToNow(nonKey[i].Column)
	}
	return &clone
}

// checkReadsHashField returns an error if a mapping of whole hashes has no exact key, and reads none of their fields.
func (m *Mapper) checkReadsHashField() error {
	if m.Kind() == Hash && !m.ExactKey && len(m.Fields) == 0 {
		return setting.Missing("columns").Errorf(
			"no column reads a field of the hash: add one, or use each to write one row per field")
	}
	return nil
}

// quotedField returns the index in Fields of the quoted form of Fields[i], which must be in the first section. ok is
// false if the mapper doesn't read quoted names.
func (m *Mapper) quotedField(i int) (index int, ok bool) {
	index = len(m.fieldColumns) + i
	return index, index < m.carriersStart
}

// hasCarrierOnlyFields reports whether any field is read only as a carrier.
func (m *Mapper) hasCarrierOnlyFields() bool { return m.carriersStart < len(m.Fields) }

// hasElementColumn reports whether the mapping has an exact key and writes one row per member, list element or stream
// entry. This is unrelated to m.elements, which handles the elements of a JSON array.
func (m *Mapper) hasElementColumn() bool { return m.elementColumn != noColumn }

// allGenerated reports whether the worker generates the values of all the given columns.
func (m *Mapper) allGenerated(columns []int) bool {
	return lists.Every(columns, func(i int) bool { return m.columns[i].IsGenerated })
}

// readsValue reports whether any column reads the item's value or score.
func (m *Mapper) readsValue() bool {
	for i := range m.columns {
		if m.isOfValue(m.columns[i].origin) {
			return true
		}
	}
	return false
}

// HasOnlyClock reports whether there are non-key columns, and all of them default to the current time.
func (m *Mapper) HasOnlyClock() bool {
	isClock := func(c resolvedColumn) bool { return c.Now != nil }
	return m.WithoutClock != nil && lists.Every(m.columns[m.keyWidth:], isClock)
}

// Width returns the number of values in a row.
func (m *Mapper) Width() int {
	if m.expandsArray() {
		return len(m.columns) - 1 // the last column holds the array at Path, and isn't part of the row
	}
	return len(m.columns)
}

// Column returns the i-th column of a row.
func (m *Mapper) Column(i int) *Column { return &m.resolved(i).Column }

// resolved returns the i-th column from the mapper that fills it.
func (m *Mapper) resolved(i int) *resolvedColumn {
	// If the mapping expands an array, m and m.elements each fill some of the columns, using the same indexes.
	if m.columns[i].isFilledByOther {
		return &m.elements.columns[i]
	}
	return &m.columns[i]
}
