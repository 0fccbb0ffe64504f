package flush

import (
	"cmp"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// checkDeletes checks that a mapping that is configured to delete rows is able to.
func (m *Mapping) checkDeletes() []error {
	canDelete := m.deletesEntries() || (m.hasExactKey() && m.write() == Upsert)
	if canDelete || !m.asksForDeletes() {
		return nil
	}
	return []error{setting.Named("missing", "scan").Errorf("%s", m.whyNoDeletes())}
}

func (m *Mapping) asksForDeletes() bool { return m.Missing == Delete || m.ScanDeletes > 0 }

// whyNoDeletes explains why the mapping can't delete rows. It tests on a copy whether "missing: delete" would
// help.
func (m *Mapping) whyNoDeletes() string {
	deleting := *m
	deleting.Missing = Delete
	if deleting.deletesEntries() {
		return "a scan deletes the rows of entries only with missing: delete: add it, or remove deletes from scan"
	}
	return "this mapping never deletes rows, because of its take, write, sql, source or key setting: remove missing: delete and the scan's deletes setting"
}

// checkOwner checks that, if the mapping deletes entries, its key columns identify each row's Redis key.
func (m *Mapping) checkOwner() (errs []error) {
	p, err := rows.ParsePattern(m.Keys)
	if err != nil {
		return nil // checkSource reports it
	}
	if !m.deletesEntries() {
		return nil
	}
	key, _ := m.rowColumns()
	owners := m.ownerColumns()
	for _, placeholder := range p.Parts {
		hasColumn := slices.ContainsFunc(owners, func(c Column) bool { return c.Constant == nil && cmp.Or(c.Field, c.Name) == placeholder })
		errs = append(errs, setting.Named("missing").RefuseIf(!hasColumn,
			"missing: delete needs to know which Redis key owns each row: add the placeholder {%s} to key", placeholder))
	}
	for _, c := range key {
		if c.Constant == nil && m.isOwnerColumn(c) {
			errs = append(errs, c.checkAsKey()...)
		} else if c.Default != nil {
			errs = append(errs, c.refuseAsKey("default", "with missing: delete, a key column can't have a default: remove it, or use constant"))
		}
	}
	entriesShareOneRow := len(key) > 0 && len(key) == len(owners)
	return append(errs, setting.Named("missing").RefuseIf(entriesShareOneRow,
		"missing: delete needs a row for each entry: add a key column for the entry's name or part of it"))
}

// checkExactKey checks the key columns of a mapping with an exact key.
func (m *Mapping) checkExactKey(shape rows.Shape) (errs []error) {
	if !m.hasExactKey() {
		return nil
	}
	key, _ := m.rowColumns()
	for i := range key {
		c := &key[i]
		errs = append(errs, c.checkAsKey()...)
		isElementColumn := i >= len(m.Key) // rowColumns appends it to the columns of m.Key
		want := elementTypes[m.source()]
		if isElementColumn && want != "" && c.Type != want {
			errs = append(errs, setting.OfColumn(c.Name, "type").Errorf("the %s of a %s must have type %s", shape.ElementField, m.source(), want))
		}
	}
	elementColumns := len(key) - len(m.Key)
	if shape.ElementField != "" && elementColumns != 1 && len(m.Columns) > 0 {
		errs = append(errs, setting.Named("columns").Errorf("columns: exactly one column must read the field %q of a %s, to distinguish the rows of one Redis key", shape.ElementField, m.source()))
	}
	return errs
}

// elementTypes are the types of element columns, for sources that allow only one type.
var elementTypes = map[Source]Type{Lists: Int64, Streams: Text}
