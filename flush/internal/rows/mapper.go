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

	// Fields lists the hash fields, stream fields or JSON paths to read, in three consecutive sections:
	//
	//  1. The field of each column in fieldColumns.
	//  2. With Quoted, the same field names in quotes. This section ends at carriersStart.
	//  3. The fields that are only read as carriers.
	Fields []string

	// ReadsAllFields says that a column reads all fields of a hash or of a stream entry, whatever their names.
	ReadsAllFields bool

	// WithoutClock builds the same rows, but with value.Absent instead of the current time in non-key columns. It is nil
	// if there is no such column, and for take mappings.
	WithoutClock *Mapper

	// The columns of a row.
	columns       []resolvedColumn // the primary key columns come first
	keyWidth      int              // number of primary key columns
	elementColumn int              // with ExactKey, the column that distinguishes the rows of one Redis key; otherwise noColumn
	quoting       Quoting

	// The structure of Fields.
	fieldColumns  []int    // for each field in the first section, the index of its column
	keyFieldCount int      // number of leading fields that belong to the primary key
	carriersStart int      // index of the third section
	paths         pathTree // with IsJSON, the fields parsed as JSON paths

	// Mappers that build part of a row.
	elements *Mapper // with Path, fills the columns that read the array's elements
	keysOnly *Mapper // with OwnsEntries, builds only the primary keys

	hasReadCarrier *atomic.Bool // a column was looked up in a carrier; shared with WithoutClock
}

// noColumn is the index of a column that doesn't exist. It equals what slices.IndexFunc returns if nothing matches.
const noColumn = -1

// NewMapper resolves the origin of each column. A column with an empty Field is looked up by its name. On error, it
// also returns the incomplete mapper.
func NewMapper(l Layout, key, columns []Column) (*Mapper, error) {
	build := newMapper
	if l.expandsArray() {
		build = newPathMapper
	}
	m, err := build(l, key, columns)
	if err != nil {
		return m, err
	}
	if !l.OwnsEntries {
		return m, nil
	}
	m.keysOnly, err = build(l, key, nil)
	return m, err
}

func newMapper(l Layout, key, columns []Column) (*Mapper, error) {
	m := &Mapper{Layout: l, keyWidth: len(key), elementColumn: noColumn, hasReadCarrier: new(atomic.Bool)}
	var err error
	m.columns, err = l.resolveColumns(slices.Concat(key, columns), len(key))
	if m.columns == nil && err != nil {
		return m, err
	}
	// err may still report individual columns. Continue anyway, because NewMapper returns the mapper with the error.
	for i, c := range m.columns {
		m.quoting = c.Quoting // the same for all columns
		if c.origin == fromName && l.ExactKey {
			m.elementColumn = i
		}
	}
	m.addColumnFields()
	if m.quoting == Quoted && !l.IsJSON {
		// Read each name in both forms, because Redisson quotes field names, while Spring often quotes only values.
		m.Fields = append(m.Fields, lists.Map(m.Fields, quoteJSON)...)
	}
	m.carriersStart = len(m.Fields)
	if l.IsJSON {
		m.paths = newPathTree(m.Fields)
	} else {
		m.addCarriers()
	}
	if l.Kind() == Hash && len(m.Fields) == 0 && !l.ExactKey {
		err = errors.Join(err, setting.Lacking("columns").Errorf("no column reads a field of the hash: add one, or use each to write one row per field"))
	}
	if !l.IsTaken && slices.ContainsFunc(columns, func(c Column) bool { return c.Now != nil }) {
		m.WithoutClock = m.cloneWithoutClock()
	}
	return m, err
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

// quotedField returns the index in Fields of the quoted form of Fields[i], which must be in the first section. ok is
// false if the mapper doesn't read quoted names.
func (m *Mapper) quotedField(i int) (index int, ok bool) {
	index = len(m.fieldColumns) + i
	return index, index < m.carriersStart
}

// hasCarrierOnlyFields reports whether any field is read only as a carrier.
func (m *Mapper) hasCarrierOnlyFields() bool { return m.carriersStart < len(m.Fields) }

func (m *Mapper) cloneWithoutClock() *Mapper {
	clone := *m
	clone.columns = slices.Clone(m.columns)
	for i := m.keyWidth; i < len(clone.columns); i++ {
		clone.columns[i].omitsClock = clone.columns[i].Now != nil
	}
	return &clone
}

// hasElementColumn reports whether the mapping has an exact key and writes one row per member, list element or stream
// entry. This is unrelated to m.elements, which handles the elements of a JSON array.
func (m *Mapper) hasElementColumn() bool { return m.elementColumn != noColumn }

// allGenerated reports whether the worker generates the values of all the given columns.
func (m *Mapper) allGenerated(columns []int) bool {
	return lists.Every(columns, func(i int) bool { return m.columns[i].IsGenerated })
}

// readsValue reports whether any column reads the item's value or score.
func (m *Mapper) readsValue() bool {
	return slices.ContainsFunc(m.columns, func(c resolvedColumn) bool { return m.isOfValue(c.origin) })
}

// HasOnlyClock reports whether there are non-key columns, and all of them default to the current time.
func (m *Mapper) HasOnlyClock() bool {
	return m.WithoutClock != nil && !slices.ContainsFunc(m.columns[m.keyWidth:], func(c resolvedColumn) bool { return c.Now == nil })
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
	if m.columns[i].isFilledByOther {
		return &m.elements.columns[i]
	}
	return &m.columns[i]
}
