package dialect

import (
	"context"
	"database/sql"
	"regexp"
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

	readAt      time.Time    // zero while the table has not been found
	dbColumns   []columnInfo // empty if there is no such table
	isVersioned bool         // the table has VersionColumn
	traits      map[trait][]string
	localZone   localZone
	limits      statementLimits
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

// A reference is a foreign key of the table.
type reference struct {
	name                   string
	schema, parent         string // schema is "" if the name of the parent is enough to find it
	columns, parentColumns []string
}

// readReferences returns the foreign keys of the table.
func (info *tableInfo) readReferences(ctx context.Context, q Queryer) (found []reference, err error) {
	// The query returns one row for each column of a foreign key, and the rows of one foreign key are consecutive.
	text, args := info.server.referencesQuery(info)
	err = query(ctx, q, func(rows *sql.Rows) error {
		var ref reference
		var column, parentColumn string
		if err := rows.Scan(&ref.name, &column, &ref.schema, &ref.parent, &parentColumn); err != nil {
			return err
		}
		if len(found) == 0 || found[len(found)-1].name != ref.name {
			found = append(found, ref)
		}
		last := &found[len(found)-1]
		last.columns = append(last.columns, column)
		last.parentColumns = append(last.parentColumns, parentColumn)
		return nil
	}, text, args...)
	return found, err
}

type indexInfo struct {
	name    string
	columns []string
}

// A trait is a property of a table that affects writes, such as a trigger. Each occurrence comes with a string of
// details, such as the trigger's source, which tableInfo.traits collects.
type trait string

// The traits, as the catalog queries name them. The comments describe the detail that is selected with each.
const (
	idColumn             trait = "id"       // the name of an auto-increment column
	inaccessibleID       trait = "closed"   // the name of such a column that this user may not read or insert
	updateTrigger        trait = "update"   // the source of a trigger that can change an update
	idTrigger            trait = "nextval"  // the name of a BEFORE INSERT trigger that calls nextval
	rowPolicy            trait = "policy"   // no detail: policies limit the rows of this user
	otherTrigger         trait = "trigger"  // any detail: another trigger or a rule can skip or change a write
	deleteTrigger        trait = "deletes"  // the source of a trigger or rule that can take the place of a delete
	writeTrigger         trait = "writes"   // the source of a trigger for inserts or updates; on MySQL, no detail
	childTables          trait = "children" // no detail: other tables inherit from this one, but not its unique indexes
	inaccessibleSequence trait = "sequence" // the name of a column whose sequence this user may not use
)

// A localZone is the time zone in which the application's statements run. The flush writes in it too, so that
// defaults and triggers read the same clock for both. The zero value is UTC.
type localZone struct {
	name   string
	offset time.Duration // the current UTC offset; only read if columns can interpret times in the session's zone
}

func (z localZone) isUTC() bool { return z.name == "" }

func newTableInfo(s server, t *Table) *tableInfo {
	info := &tableInfo{server: s, table: t, quotedName: s.quote(t.Name)}
	if schema, name, hasSchema := strings.Cut(t.Name, "."); hasSchema {
		info.quotedName = s.quote(schema) + "." + s.quote(name)
	}
	info.isVersioned = !t.KeepsRows // a guess, until the database is asked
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
	// The indexes determine the write strategy. A mirror has none to choose, because it always uses an upsert.
	if !info.table.IsMirror() {
		if err := info.readIndexes(ctx, q); err != nil {
			return err
		}
	}
	// If writes always wait for locks, the rows that they need are first locked with a SELECT. That includes the parent
	// rows of foreign keys.
	if info.server.writesWait() {
		references, err := info.readReferences(ctx, q)
		if err != nil {
			return err
		}
		info.references = references
	}
	if info.followsApplication() {
		zone, err := info.server.readZone(ctx, q)
		if err != nil {
			return err
		}
		if !slices.Contains(utcNames, zone.name) {
			info.localZone = zone
		}
	}
	info.readAt = time.Now()
	return nil
}

func (info *tableInfo) readCatalogAndIndexes(ctx context.Context, q Queryer) error {
	if err := info.readCatalog(ctx, q); err != nil {
		return err
	}
	if !info.exists() || info.isView() {
		return nil
	}
	return info.readIndexes(ctx, q)
}

var utcNames = []string{"UTC", "Etc/UTC", "GMT", "+00:00"}

func (info *tableInfo) readTraits(ctx context.Context, q Queryer) error {
	info.traits = make(map[trait][]string)
	text, args := info.server.traitsQuery(info)
	return query(ctx, q, func(rows *sql.Rows) error {
		var name trait
		var detail string
		if err := rows.Scan(&name, &detail); err != nil {
			return err
		}
		info.traits[name] = append(info.traits[name], detail)
		return nil
	}, text, args...)
}

// readIndexes loads the table's unique indexes, and any problems that make it unusable. Only the first call queries
// the database.
func (info *tableInfo) readIndexes(ctx context.Context, q Queryer) error {
	if info.indexesRead {
		return nil
	}
	info.indexesRead = true
	return info.server.readIndexes(ctx, q, info)
}

// scanIndexColumn scans a row of (index name, column, is primary key).
func (info *tableInfo) scanIndexColumn(rows *sql.Rows) error {
	var index, column string
	var primary bool
	if err := rows.Scan(&index, &column, &primary); err != nil {
		return err
	}
	info.addIndexColumn(index, column, primary)
	return nil
}

// addIndexColumn notes one column of a unique index. The columns come index by index, in order.
func (info *tableInfo) addIndexColumn(index, column string, primary bool) {
	if primary {
		info.primary = append(info.primary, column)
		return
	}
	if n := len(info.unique); n == 0 || info.unique[n-1].name != index {
		info.unique = append(info.unique, indexInfo{name: index})
	}
	last := &info.unique[len(info.unique)-1]
	last.columns = append(last.columns, column)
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
	return slices.DeleteFunc(slices.Clone(info.dbColumns), func(c columnInfo) bool {
		mapped := info.hasInKey(c.name) || info.hasColumn(info.table.Columns, c.name)
		return mapped || c.isComputed || info.server.isSameColumn(c.name, VersionColumn)
	})
}

// unmappedRequiredColumns returns the columns that every new row has to set, but that are not mapped.
func (info *tableInfo) unmappedRequiredColumns() []columnInfo {
	if info.table.Write == Update { // the mapping never inserts rows
		return nil
	}
	return slices.DeleteFunc(info.unmappedColumns(), func(c columnInfo) bool { return !c.isNotNull || c.hasDefault })
}

// keyIndexColumns returns the columns of the longest unique index that has only columns of the key, or nil.
func (info *tableInfo) keyIndexColumns() (columns []string) {
	for _, index := range slices.Concat([]indexInfo{{columns: info.primary}}, info.unique) {
		if len(index.columns) > len(columns) && info.hasInKey(index.columns...) {
			columns = index.columns
		}
	}
	return columns
}

// hasKeyIndex reports whether a unique index consists only of key columns.
func (info *tableInfo) hasKeyIndex() bool { return info.keyIndexColumns() != nil }

// isAutoIncrement reports whether each insert consumes a generated value for the column.
func (info *tableInfo) isAutoIncrement(c columnInfo) bool {
	return slices.Contains(info.traits[idColumn], c.name) || slices.Contains(info.traits[inaccessibleID], c.name)
}

func (info *tableInfo) hasTrait(name trait) bool { return len(info.traits[name]) > 0 }

// hasTriggers reports whether a trigger or a rule can skip or change a write.
func (info *tableInfo) hasTriggers() bool {
	return info.hasTrait(updateTrigger) || info.hasTrait(otherTrigger)
}

// mayReviveRows reports whether triggers appear to implement soft deletes: a delete trigger and a write trigger
// mention the same unmapped column. Rewriting an unchanged row may then undelete it.
func (info *tableInfo) mayReviveRows() bool {
	deletes := strings.Join(info.traits[deleteTrigger], ";")
	writes := strings.Join(info.traits[writeTrigger], ";")
	if deletes == "" {
		return false
	}
	return slices.ContainsFunc(info.unmappedColumns(), func(c columnInfo) bool {
		name := regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(c.name) + `(\W|$)`)
		return name.MatchString(deletes) && name.MatchString(writes)
	})
}

// followsApplication reports whether writes follow the application's conventions, such as its time zone. A mirror
// with VersionColumn doesn't, because workers of all releases must write it identically.
func (info *tableInfo) followsApplication() bool { return !info.table.IsMirror() || !info.isVersioned }

// usesApplicationFormat reports whether a column's values are written in the format that web frameworks use. A
// mirror's keys are also read without the other columns, so their format must not depend on those.
func (info *tableInfo) usesApplicationFormat(inKey bool) bool {
	mayBeVersionedMirror := info.isVersioned && !info.table.KeepsRows
	if inKey && mayBeVersionedMirror {
		return false
	}
	return info.followsApplication()
}
