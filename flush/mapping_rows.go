package flush

import (
	"cmp"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// hasExactKey reports whether Redis key names and values of Mapping.Key correspond one to one, so that each can be
// derived from the other. For example, "player:{id}" with the key column id pairs player:7 with the row whose id is 7.
func (m *Mapping) hasExactKey() bool {
	p, err := rows.ParsePattern(m.Keys)
	if err != nil {
		return false
	}
	if p.IsFixed() || m.Each != nil || m.Take || m.isCustom() {
		return false
	}
	shape, _ := rows.ShapeOf(string(m.source()))
	overwritesRows := m.write() == Upsert && !slices.ContainsFunc(m.Columns, m.keepsValue)
	hasRowPerElement := shape.ElementField != ""
	if hasRowPerElement && !overwritesRows {
		return false
	}
	// The key columns must read every placeholder, and nothing else.
	parts := lists.Map(m.Key, func(c Column) string { return cmp.Or(c.Field, c.Name) })
	slices.Sort(parts)
	slices.Sort(p.Parts)
	return slices.Equal(slices.Compact(parts), p.Parts)
}

// keepsValue reports whether a write can leave the stored value in a column.
func (m *Mapping) keepsValue(c Column) bool {
	return c.Merge != "" || cmp.Or(c.Absent, m.absent()) == AbsentKeep
}

// isPlain reports whether the mapping only mirrors whole keys verbatim, which every release supports.
func (m *Mapping) isPlain() bool {
	usesNewerSettings := m.Name != "" || m.Write != "" || m.Absent != "" || m.Quoted
	if usesNewerSettings || !m.hasExactKey() {
		return false
	}
	altersValue := func(c Column) bool {
		return c.Merge != "" || c.Absent != "" || c.Zone != "" || c.StoredIn != "" || c.Constant != nil || c.usesClock()
	}
	return !slices.ContainsFunc(m.Columns, altersValue)
}

// hasEntries reports whether each field, member or element is a separate entry. An exact key overrides this.
func (m *Mapping) hasEntries() bool {
	if m.source() == Hashes {
		return m.Each != nil && (m.Each.Path == "" || m.Each.Value == EachJSON)
	}
	shape, _ := rows.ShapeOf(string(m.source()))
	return shape.IsCollection()
}

// deletesEntries reports whether the mapping is configured to delete the rows of individual entries. Check decides
// whether its key columns allow that.
func (m *Mapping) deletesEntries() bool {
	if m.Missing != Delete || m.write() != Upsert || m.Take || m.isCustom() {
		return false
	}
	hasSeveralRows := m.hasEntries() || (m.Each != nil && m.source() != Streams)
	return hasSeveralRows && !m.hasExactKey()
}

// rowColumns returns the columns that identify a row, and the rest. Without Each, the column that holds an element's
// member, position or ID comes last in key. If the mapping deletes entries, ownerColumns come first.
func (m *Mapping) rowColumns() (key, others []Column) {
	key = slices.Clone(m.Key)
	others = slices.Clone(m.Values)
	for _, c := range m.Columns {
		if m.Each == nil && m.identifiesElement(&c) {
			key = append(key, c)
		} else {
			others = append(others, c)
		}
	}
	if m.deletesEntries() {
		key = append(m.ownerColumns(), slices.DeleteFunc(key, m.isOwnerColumn)...)
	}
	return key, others
}

// identifiesElement reports whether c holds an element's member, position or ID.
func (m *Mapping) identifiesElement(c *Column) bool {
	shape, _ := rows.ShapeOf(string(m.source()))
	return c.Constant == nil && cmp.Or(c.Field, c.Name) == shape.ElementField
}

// ownerColumns returns the key columns that have the same value in all rows of one Redis key: constants, and those that
// read a placeholder of Keys. For "cart:{user_id}" with the key (user_id, product_id), it returns user_id.
func (m *Mapping) ownerColumns() []Column {
	return slices.DeleteFunc(slices.Clone(m.Key), func(c Column) bool { return !m.isOwnerColumn(c) })
}

func (m *Mapping) isOwnerColumn(c Column) bool {
	if c.Constant != nil {
		return true
	}
	p, err := rows.ParsePattern(m.Keys)
	if err != nil {
		return false
	}
	return slices.Contains(p.Parts, cmp.Or(c.Field, c.Name))
}

// columnNames returns the names of rowColumns.
func (m *Mapping) columnNames() []string {
	return lists.Map(slices.Concat(m.rowColumns()), func(c Column) string { return c.Name })
}
