package flush

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// To replace or delete the rows of cart:7, the worker has to find them from that name alone: WHERE user_id = 7. This
// file checks that a mapping's primary key allows that.

// checkDeletes checks that a mapping that is configured to delete rows is able to.
func (m *Mapping) checkDeletes(errs *problems) {
	if !m.asksForDeletes() {
		return
	}
	if m.deletesEntries() || m.canOwnRows() {
		return // rows are deleted with their entry, or with their whole Redis key
	}

	// The mapping can't delete. Suggest "missing: delete" only if a copy with that setting could.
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

// checkOwnerColumns checks the primary key of a mapping that deletes the rows of removed entries. The hash
// "cart:{user_id}" needs two kinds of key column:
//
//	user_id       an owner column, which identifies the Redis key; one for each placeholder
//	product_id    identifies the entry; at least one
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
		readsPlaceholder := func(c Column) bool { return c.Constant == nil && c.field() == placeholder }
		if !slices.ContainsFunc(owners, readsPlaceholder) {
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
		if m.identifiesElement(&c) {
			elementColumns++
			c.checkAsKey(errs)
			if want, ok := elementTypes[m.source()]; ok && c.Type != want {
				errs.addf(c.at("type"), "the %s of a %s must have type %s", elementField, m.source(), want)
			}
		}
	}

	if len(m.Columns) == 0 {
		return // checkTableTarget reports it
	}
	if m.hasElements() && elementColumns != 1 {
		errs.addf(setting.Named("columns"),
			"columns: exactly one column must read the field %q of a %s, to distinguish the rows of one Redis key",
			elementField, m.source())
	}
}

// elementTypes are the types of element columns, for sources that allow only one type.
var elementTypes = map[Source]Type{Lists: Int64, Streams: Text}
