package dialect

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A tableInfo is what the catalog says about a table.
type tableInfo struct {
	server     server
	table      *Table
	quotedName string
	limits     statementLimits // set by plan.withLimits

	// These are known after readCatalog.
	readAt      time.Time          // zero while the table has not been found
	dbColumns   []columnInfo       // empty if there is no such table
	isVersioned bool               // the table has VersionColumn
	traits      map[trait][]string // the details of each trait, such as the name of the auto-increment column
	localZone   localZone
	references  []reference // the foreign keys; only loaded if the flush must lock their parent rows itself

	lacksSkipLocked bool // the server is a MariaDB before 10.6, which has no SKIP LOCKED

	// These are known after readIndexes.
	indexesRead      bool
	primary          []string    // the columns of the primary key, in its order
	unique           []indexInfo // the other unique indexes
	searchable       []string    // on MariaDB, the indexes that FORCE INDEX may name
	ambiguousIndexes []error     // why an index can treat different keys as equal
	problems         []error     // other reasons why the table is unusable
}

// A columnInfo is what the catalog says about a column.
type columnInfo struct {
	name      string
	typ       string // the declared type, such as varchar(20)
	collation string // the collation; "" if there is none, or on PostgreSQL if it is deterministic

	enforced sqlType    // the type to which the database converts values
	nearest  value.Type // the closest mapping type, or the zero Type if the column accepts any
	native   any        // database-specific details

	isNotNull  bool // it rejects NULL, even if it has a default
	hasDefault bool // the database fills it if a statement leaves it out
	isComputed bool // a generated column, which can't be written
	isIdentity bool // GENERATED ALWAYS AS IDENTITY
	isBinary   bool // its values can't be read and sent back as text
	isView     bool // it belongs to a view or a foreign table
}

// isOptional reports whether an INSERT may leave the column out.
func (c columnInfo) isOptional() bool { return !c.isNotNull || c.hasDefault }

// A localZone is the time zone in which the application's statements run. The flush writes in it too, so that
// defaults and triggers read the same clock for both. The zero value is UTC.
type localZone struct {
	name   string
	offset time.Duration // the current UTC offset; only read if columns can interpret times in the session's zone
}

func (z localZone) isUTC() bool { return z.name == "" }

// newTableInfo returns what can be assumed from the mapping alone. readCatalog fills in the rest.
func newTableInfo(s server, t *Table) *tableInfo {
	info := &tableInfo{server: s, table: t, quotedName: s.quote(t.Name)}
	if schema, name, hasSchema := strings.Cut(t.Name, "."); hasSchema {
		info.quotedName = s.quote(schema) + "." + s.quote(name)
	}

	// Until the catalog is read, assume that a table has VersionColumn if its rows are deleted with their Redis keys.
	info.isVersioned = !t.KeepsRows
	return info
}

// exists reports whether the table was found in the catalog.
func (info *tableInfo) exists() bool { return len(info.dbColumns) > 0 }

// isView reports whether the table is a view or a foreign table.
func (info *tableInfo) isView() bool { return info.exists() && info.dbColumns[0].isView }

// readCatalog loads what a write needs to know. A missing table is not an error here, so that later statements
// fail with the database's own error.
func (info *tableInfo) readCatalog(ctx context.Context, q Queryer) error {
	if err := info.server.readSession(ctx, q, info); err != nil {
		return err
	}
	if err := info.server.readColumns(ctx, q, info); err != nil {
		return err
	}
	if !info.exists() {
		return nil
	}
	info.isVersioned = info.findColumn(VersionColumn) != nil

	if err := info.readTraits(ctx, q); err != nil {
		return err
	}
	if err := info.readConstraintsForWrites(ctx, q); err != nil {
		return err
	}
	if err := info.readLocalZone(ctx, q); err != nil {
		return err
	}

	info.readAt = time.Now()
	return nil
}

// readConstraintsForWrites loads the unique indexes and the foreign keys, each only if writes depend on them.
func (info *tableInfo) readConstraintsForWrites(ctx context.Context, q Queryer) error {
	// The indexes determine the write strategy. A mirror has none to choose, because it always uses an upsert.
	if !info.table.IsMirror() {
		if err := info.readIndexes(ctx, q); err != nil {
			return err
		}
	}

	// On some servers, a write always waits for the application's row locks. To avoid that, the flush first locks
	// the rows with a nonblocking SELECT. It needs the foreign keys to lock the referenced rows too.
	if info.server.writesWait() {
		references, err := info.readReferences(ctx, q)
		if err != nil {
			return err
		}
		info.references = references
	}
	return nil
}

var utcNames = []string{"UTC", "Etc/UTC", "GMT", "+00:00"}

// readLocalZone loads the application's time zone, if writes follow it.
func (info *tableInfo) readLocalZone(ctx context.Context, q Queryer) error {
	if !info.followsApplication() {
		return nil
	}
	zone, err := info.server.readZone(ctx, q)
	if err != nil {
		return err
	}
	if !slices.Contains(utcNames, zone.name) {
		info.localZone = zone
	}
	return nil
}

// readCatalogAndIndexes is like readCatalog, but also loads the indexes of a mirror.
func (info *tableInfo) readCatalogAndIndexes(ctx context.Context, q Queryer) error {
	if err := info.readCatalog(ctx, q); err != nil {
		return err
	}
	if !info.exists() || info.isView() {
		return nil
	}
	return info.readIndexes(ctx, q)
}

// findColumn returns the column with this name, or nil.
func (info *tableInfo) findColumn(name string) *columnInfo {
	for i := range info.dbColumns {
		if info.server.isSameColumn(info.dbColumns[i].name, name) {
			return &info.dbColumns[i]
		}
	}
	return nil
}

// hasColumn reports whether one of columns has the name.
func (info *tableInfo) hasColumn(columns []Column, name string) bool {
	return slices.ContainsFunc(columns, func(c Column) bool { return info.server.isSameColumn(c.Name, name) })
}

// hasInKey reports whether every one of the named columns is part of the mapping's key.
func (info *tableInfo) hasInKey(names ...string) bool {
	for _, name := range names {
		if !info.hasColumn(info.table.Key, name) {
			return false
		}
	}
	return true
}

// unmappedColumns returns the columns that are neither written by the mapping nor generated.
func (info *tableInfo) unmappedColumns() []columnInfo {
	unmapped := make([]columnInfo, 0, len(info.dbColumns))
	for _, c := range info.dbColumns {
		if !info.isWrittenOrGenerated(c) {
			unmapped = append(unmapped, c)
		}
	}
	return unmapped
}

func (info *tableInfo) isWrittenOrGenerated(c columnInfo) bool {
	isMapped := info.hasInKey(c.name) || info.hasColumn(info.table.Columns, c.name)
	return isMapped || c.isComputed || info.server.isSameColumn(c.name, VersionColumn)
}

// unmappedRequiredColumns returns the columns that every new row has to set, but that are not mapped.
func (info *tableInfo) unmappedRequiredColumns() []columnInfo {
	if info.table.Write == Update { // the mapping never inserts rows
		return nil
	}
	return slices.DeleteFunc(info.unmappedColumns(), columnInfo.isOptional)
}

// followsApplication reports whether writes follow the application's conventions, such as its time zone.
func (info *tableInfo) followsApplication() bool {
	// Older releases may write the same versioned mirror, and all workers must write it identically.
	isVersionedMirror := info.table.IsMirror() && info.isVersioned
	return !isVersionedMirror
}

// usesApplicationFormat reports whether a column's values are written in the format that web frameworks use, such
// as a UUID as 32 hex digits. inKey says whether the column is part of the mapping's key.
func (info *tableInfo) usesApplicationFormat(inKey bool) bool {
	if inKey {
		// A key must have one format, whether it is read alone or with the other columns. IsMirror depends on those
		// columns, so decide without it.
		mayBeVersionedMirror := info.isVersioned && !info.table.KeepsRows
		return !mayBeVersionedMirror
	}
	return info.followsApplication()
}
