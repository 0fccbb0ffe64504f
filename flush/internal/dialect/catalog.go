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

// A tableInfo has the database's answers about a table.
type tableInfo struct {
	server server
	table  *Table
	name   string // in quotes

	readAt      time.Time    // zero while the table has not been found
	found       []columnInfo // none if there is no such table
	isVersioned bool         // the table has VersionColumn
	traits      map[trait][]string
	localZone   localZone
	limits      statementLimits
	references  []reference // only where writes wait

	lacksSkipLocked bool // the server is a MariaDB before 10.6, which only a Go program can pass to the flush

	// These are known after readIndexes.
	hasIndexes       bool
	primary          []string    // the columns of the primary key, in its order
	unique           []indexInfo // the other unique indexes
	searchable       []string    // on MariaDB, the names of the indexes that a statement may be told to use
	ambiguousIndexes []error     // why an index can take different keys as equal
	problems         []error     // what else is wrong
}

type columnInfo struct {
	name    string
	typ     string // as the database writes it
	collate string // "" for no collation, or a harmless one

	enforced sqlType    // the type to which the database converts values
	nearest  value.Type // as in OutlineColumn
	native   any        // what only the database's own files understand

	isNotNull  bool // it refuses NULL, also if it has a default
	hasDefault bool // the database fills it if a statement leaves it out
	isComputed bool // from other columns, so that nothing can be written to it
	isIdentity bool // the database numbers it, and accepts other numbers only in a special insert
	isBinary   bool // its values can't be read and sent back as texts
	isView     bool // of a view, or of a table on another server
}

// A reference is a foreign key of the table.
type reference struct {
	name                   string
	schema, parent         string // schema is "" if the name of the parent is enough to find it
	columns, parentColumns []string
}

// readReferences returns the foreign keys of the table.
func (info *tableInfo) readReferences(ctx context.Context, q Queryer) (found []reference, err error) {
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

// A trait is something that a table does besides storing what it is sent.
type trait string

// The traits, as the catalog queries name them. Each comes with a text.
const (
	idColumn       trait = "id"       // the name of a column whose default takes a number of a sequence
	closedID       trait = "closed"   // the name of such a column that this user may not read or insert
	updateTrigger  trait = "update"   // the source of a trigger that can change an update
	idTrigger      trait = "nextval"  // the name of a trigger that takes a number before an insert
	rowPolicy      trait = "policy"   // no text: policies limit the rows of this user
	otherTrigger   trait = "trigger"  // any text: another trigger or a rule can skip or change a write
	deleteCode     trait = "deletes"  // the source of a trigger or rule that can take the place of a delete
	writeCode      trait = "writes"   // the source of a trigger for inserts or updates; on MySQL, no text
	childTables    trait = "children" // no text: other tables inherit from this one, but not its unique indexes
	closedSequence trait = "sequence" // the name of a column whose sequence this user may not use
)

// A localZone is the time zone in which the application's statements run. The flush writes in it too, so that
// defaults and triggers read the same clock for both. The zero value is UTC.
type localZone struct {
	name   string
	offset time.Duration // how far the zone is ahead of UTC now, if a fit can be zoned
}

func newTableInfo(s server, t *Table) *tableInfo {
	info := &tableInfo{server: s, table: t, name: s.quote(t.Name)}
	if schema, name, hasSchema := strings.Cut(t.Name, "."); hasSchema {
		info.name = s.quote(schema) + "." + s.quote(name)
	}
	info.isVersioned = !t.KeepsRows // a guess, until the database is asked
	return info
}

// readCatalog asks for what writing needs. Without a table, statements later fail with the database's own error.
func (info *tableInfo) readCatalog(ctx context.Context, q Queryer) error {
	if err := info.server.readSession(ctx, q, info); err != nil {
		return err
	}
	if err := info.server.readColumns(ctx, q, info); err != nil || len(info.found) == 0 {
		return err
	}
	info.isVersioned = info.findColumn(VersionColumn) != nil
	err := info.readTraits(ctx, q)
	if err == nil && !info.table.IsMirror() {
		err = info.readIndexes(ctx, q)
	}
	if err == nil && info.server.writesWait() {
		info.references, err = info.readReferences(ctx, q)
	}
	if err == nil && info.followsApplication() {
		info.localZone, err = info.server.readZone(ctx, q)
	}
	if slices.Contains([]string{"UTC", "Etc/UTC", "GMT", "+00:00"}, info.localZone.name) {
		info.localZone = localZone{}
	}
	info.readAt = time.Now()
	return err
}

func (info *tableInfo) readTraits(ctx context.Context, q Queryer) error {
	info.traits = make(map[trait][]string)
	text, args := info.server.traitsQuery(info)
	return query(ctx, q, func(rows *sql.Rows) error {
		var name trait
		var text string
		err := rows.Scan(&name, &text)
		info.traits[name] = append(info.traits[name], text)
		return err
	}, text, args...)
}

// readIndexes adds the table's indexes and other problems, unless they are known.
func (info *tableInfo) readIndexes(ctx context.Context, q Queryer) error {
	if info.hasIndexes {
		return nil
	}
	info.hasIndexes = true
	return info.server.readIndexes(ctx, q, info)
}

// scanIndexed takes a row with the name of a unique index, one of its columns, and whether it is the primary key.
func (info *tableInfo) scanIndexed(rows *sql.Rows) error {
	var index, column string
	var primary bool
	if err := rows.Scan(&index, &column, &primary); err != nil {
		return err
	}
	info.addIndexed(index, column, primary)
	return nil
}

// addIndexed notes one column of a unique index. The columns come index by index, in order.
func (info *tableInfo) addIndexed(index, column string, primary bool) {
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
	for i := range info.found {
		if info.server.isSameColumn(info.found[i].name, name) {
			return &info.found[i]
		}
	}
	return nil
}

// hasColumn reports whether one of columns has the name.
func (info *tableInfo) hasColumn(columns []Column, name string) bool {
	return slices.ContainsFunc(columns, func(c Column) bool { return info.server.isSameColumn(c.Name, name) })
}

// hasInKey reports whether all names are those of key columns.
func (info *tableInfo) hasInKey(names ...string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !info.hasColumn(info.table.Key, name) })
}

// unmappedColumns returns the columns that hold data of others: neither the mapping sets them, nor are they computed.
func (info *tableInfo) unmappedColumns() []columnInfo {
	return slices.DeleteFunc(slices.Clone(info.found), func(c columnInfo) bool {
		return c.isComputed || info.server.isSameColumn(c.name, VersionColumn) || info.hasInKey(c.name) || info.hasColumn(info.table.Columns, c.name)
	})
}

// unsetColumns returns the columns that every new row has to set, but that are not mapped.
func (info *tableInfo) unsetColumns() []columnInfo {
	return slices.DeleteFunc(info.unmappedColumns(), func(c columnInfo) bool { return !c.isNotNull || c.hasDefault || info.table.Write == Update })
}

// keyIndex returns the columns of the longest unique index that has only columns of the key, or nil.
func (info *tableInfo) keyIndex() (columns []string) {
	for _, index := range slices.Concat([]indexInfo{{columns: info.primary}}, info.unique) {
		if len(index.columns) > len(columns) && info.hasInKey(index.columns...) {
			columns = index.columns
		}
	}
	return columns
}

func (info *tableInfo) hasTrait(name trait) bool { return len(info.traits[name]) > 0 }

// hasTriggers reports whether a trigger or a rule can skip or change a write.
func (info *tableInfo) hasTriggers() bool {
	return info.hasTrait(updateTrigger) || info.hasTrait(otherTrigger)
}

// mayReviveRows reports whether one trigger may mark a row as deleted, and another one take that back when the row is
// written again. Both name the same unmapped column then.
func (info *tableInfo) mayReviveRows() bool {
	deletes, writes := strings.Join(info.traits[deleteCode], ";"), strings.Join(info.traits[writeCode], ";")
	return deletes != "" && slices.ContainsFunc(info.unmappedColumns(), func(c columnInfo) bool {
		name := regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(c.name) + `(\W|$)`)
		return name.MatchString(deletes) && name.MatchString(writes)
	})
}

// followsApplication reports whether the flush keeps to the ways of the application in the table. A mirror with
// VersionColumn does not, because workers of all versions have to write it alike.
func (info *tableInfo) followsApplication() bool { return !info.table.IsMirror() || !info.isVersioned }

// usesApplicationFormat reports whether a column gets its values in the format in which frameworks write them. The
// keys of a mirror are also read without its columns, so these have no say in the format of a key.
func (info *tableInfo) usesApplicationFormat(inKey bool) bool {
	return info.followsApplication() && (!inKey || info.table.KeepsRows || !info.isVersioned)
}
