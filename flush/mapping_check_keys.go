package flush

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// To replace or delete the rows of a Redis key, the worker has to find them from the key's name alone. This
// file checks that a mapping's primary key allows that. In particular, checkAsKey rejects the column types and settings
// that would give two names the same row, as float64 would for price:1 and price:1.0.

// checkDeletes checks that a mapping that is configured to delete rows is able to.
func (m *Mapping) checkDeletes(errs *problems) {
	// Rows are deleted either along with a single entry, or along with the whole Redis key that owns them.
	canDelete := m.deletesEntries() || m.canOwnRows()
	if canDelete || !m.asksForDeletes() {
		return
	}

	// The advice depends on whether "missing: delete" would help.
	at := setting.Named("missing", "scan")
	withDelete := *m
	withDelete.Missing = Delete
	if withDelete.deletesEntries() {
		errs.addf(at,
			"a scan deletes the rows of entries only with missing: delete: add it, or remove deletes from scan")
		return
	}
	errs.addf(at, "this mapping never deletes rows, because of its take, write, sql, source or key setting: "+
		"remove missing: delete and the scan's deletes setting")
}

func (m *Mapping) asksForDeletes() bool { return m.Missing == Delete || m.ScanDeletes > 0 }

// checkOwnerColumns checks the primary key of a mapping that deletes the rows of removed entries. For the hash
// "cart:{user_id}", it needs the owner column user_id, which identifies the Redis key, and another column such
// as product_id, which identifies the entry.
func (m *Mapping) checkOwnerColumns(errs *problems) {
	pattern, err := rows.ParsePattern(m.Keys)
	if err != nil {
		return // checkSource reports it
	}
	if !m.deletesEntries() {
		return
	}

	owners := m.ownerColumns()
	for _, placeholder := range pattern.Parts {
		if !anyColumnReads(owners, placeholder) {
			errs.addf(setting.Named("missing"),
				"missing: delete needs to know which Redis key owns each row: add the placeholder {%s} to key",
				placeholder)
		}
	}

	primaryKey, _ := m.rowColumns()
	for _, c := range primaryKey {
		readsPlaceholder := c.Constant == nil && m.isOwnerColumn(c)
		if readsPlaceholder {
			c.checkAsKey(errs)
		} else if c.Default != nil {
			errs.add(c.keyError("default",
				"with missing: delete, a key column can't have a default: remove it, or use constant"))
		}
	}

	hasOnlyOwners := len(primaryKey) > 0 && len(primaryKey) == len(owners)
	if hasOnlyOwners {
		errs.addf(setting.Named("missing"),
			"missing: delete needs a row for each entry: add a key column for the entry's name or part of it")
	}
}

func anyColumnReads(columns []Column, field string) bool {
	for _, c := range columns {
		if c.Constant == nil && c.field() == field {
			return true
		}
	}
	return false
}

// checkExactKey checks the primary key of a mapping whose Key consists of exactly its placeholders. For the set
// "tags:{id}", the primary key is id, followed by one element column, which reads the field "member".
func (m *Mapping) checkExactKey(errs *problems) {
	if !m.hasExactKey() {
		return
	}
	for _, c := range m.Key {
		c.checkAsKey(errs)
	}

	elementField := m.shape().ElementField
	elementColumns := 0
	for _, c := range m.Columns {
		if !m.identifiesElement(&c) {
			continue
		}
		elementColumns++
		c.checkAsKey(errs)
		if want, ok := elementTypes[m.source()]; ok && c.Type != want {
			errs.addf(c.at("type"), "the %s of a %s must have type %s", elementField, m.source(), want)
		}
	}

	// checkTableTarget reports a mapping that has no columns at all.
	if m.hasElements() && elementColumns != 1 && len(m.Columns) > 0 {
		errs.addf(setting.Named("columns"),
			"columns: exactly one column must read the field %q of a %s, to distinguish the rows of one Redis key",
			elementField, m.source())
	}
}

// elementTypes are the types of element columns, for sources that allow only one type.
var elementTypes = map[Source]Type{Lists: Int64, Streams: Text}
