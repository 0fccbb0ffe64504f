package dialect

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// sqliteColumnsQuery selects one row for each column of the table or view ?1. ?2 says whether it is a view.
const sqliteColumnsQuery = `SELECT name, type, ` + sqliteIsNotNull + `, ` + sqliteIsComputed + `, ` +
	sqliteNumberInKey + `,
  ?2,
  ` + sqliteHasDefault + `, coalesce(dflt_value, '')
FROM pragma_table_xinfo(?1)`

const (
	// hidden is 0 for an ordinary column, and 2 or 3 for a generated one.
	sqliteIsNotNull  = `"notnull" AND hidden = 0`
	sqliteIsComputed = `hidden IN (2, 3)`

	sqliteNumberInKey = `pk` // counts from 1, and is 0 outside the primary key

	// A primary key without an index is the rowid, which SQLite fills in.
	sqliteIsRowID    = `(pk = 1 AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk'))`
	sqliteHasDefault = `upper(coalesce(dflt_value, 'NULL')) <> 'NULL' OR ` + sqliteIsRowID
)

// readColumns reads the columns and the primary key of a table or view.
func (s sqlite) readColumns(ctx context.Context, q Queryer, info *tableInfo) error {
	traits, err := s.traitsOf(ctx, q, info.table.Name)
	if err != nil {
		return err
	}
	isView := len(traits[viewTrait]) > 0

	primaryByNumber := make(map[int]string)
	var c columnInfo
	var numberInKey int
	addColumn := func() {
		// An ordinary SQLite column accepts any value, so its declared type only suggests the closest mapping type.
		c.enforced.family = unenforcedFamily
		c.nearest = s.nearestType(c.typ)
		info.dbColumns = append(info.dbColumns, c)
		if numberInKey > 0 {
			primaryByNumber[numberInKey] = c.name
		}
	}
	scan := scanEach(addColumn, &c.name, &c.typ, &c.isNotNull, &c.isComputed, &numberInKey, &c.isView, &c.hasDefault, &c.defaultSQL)
	if err := query(ctx, q, scan, sqliteColumnsQuery, info.table.Name, isView); err != nil {
		return err
	}

	for number := 1; primaryByNumber[number] != ""; number++ {
		info.primary = append(info.primary, primaryByNumber[number])
	}
	return nil
}

func (s sqlite) readTraits(ctx context.Context, q Queryer, info *tableInfo) (map[trait][]string, error) {
	cached, err := s.traitsOf(ctx, q, info.table.Name)
	traits := make(map[trait][]string)
	maps.Copy(traits, cached)
	return traits, err
}

// writeTargetsQuery omits DELETE triggers.
func (sqlite) writeTargetsQuery(info *tableInfo) (string, []any) {
	const text = "SELECT 'schema', 'main' UNION ALL SELECT 'trigger', sql FROM sqlite_schema " +
		"WHERE type = 'trigger' AND lower(tbl_name) = lower(?1) AND NOT (" + sqliteIsDeleteTrigger + ")"
	return text, []any{withoutSchema(info.table.Name)}
}

// warningQueries select the tables that reference this one with ON DELETE CASCADE, and the first column of each index
// that covers all rows. The primary key is added separately, because a rowid has no entry in the index list.
func (sqlite) warningQueries(info *tableInfo) (cascades, indexed string, args []any) {
	cascades = `SELECT DISTINCT s.name FROM sqlite_schema AS s, pragma_foreign_key_list(s.name) AS k
WHERE s.rowid IN (` + commaList(info.traits[cascadingChild]) + `)
  AND lower(k."table") = lower(?) AND k.on_delete = 'CASCADE' ORDER BY 1`

	indexed = "SELECT coalesce(x.name, '') FROM pragma_index_list(?1) AS l, pragma_index_info(l.name) AS x " +
		"WHERE x.seqno = 0 AND NOT l.partial\n" +
		"UNION SELECT name FROM pragma_table_info(?1) WHERE pk = 1"
	return cascades, indexed, []any{info.table.Name}
}

func (sqlite) isPartitioned(context.Context, Queryer, *tableInfo) (bool, error) { return false, nil }

// readLocation identifies the database by its path, which stands in for the server, address and replication name that
// SQLite lacks. former is the job's previous path, or "". If that file is gone, it counts as moved rather than copied.
func (sqlite) readLocation(ctx context.Context, q Queryer, former string) (Location, error) {
	path, err := queryValue[string](ctx, q, "SELECT file FROM pragma_database_list WHERE name = 'main'")
	if err != nil {
		return Location{}, err
	}

	// If the host name is unavailable, equal paths on different hosts count as one file.
	host, _ := os.Hostname()
	location := Location{
		Server:   path,
		Instance: host + ":" + path,
		Address:  path,
		Lineage:  path,
	}

	if former == "" {
		return location, nil
	}
	if _, err := os.Stat(former); errors.Is(err, fs.ErrNotExist) {
		location.Ancestors = []string{former}
	}
	return location, nil
}

// referencesQuery selects (constraint number, column, parent schema, parent table, parent column) for the table's
// foreign keys. The schema is empty, because SQLite's foreign keys can't cross schemas.
func (sqlite) referencesQuery(info *tableInfo) (string, []any) {
	// A foreign key that names no columns refers to the parent's primary key. seq counts from 0, and pk from 1.
	const parentKeyColumn = `(SELECT name FROM pragma_table_info(f."table") WHERE pk = f.seq + 1)`

	const text = `SELECT f.id, f."from", '', f."table", coalesce(f."to", ` + parentKeyColumn + `, '')
FROM pragma_foreign_key_list(?1) AS f ORDER BY f.id, f.seq`
	return text, []any{info.table.Name}
}

// readIndexes loads the unique indexes, and records the problems that make the table unusable.
func (sqlite) readIndexes(ctx context.Context, q Queryer, info *tableInfo) error {
	info.problems = append(info.problems, checkAffinities(info)...)
	return readCollatedIndexes(ctx, q, info)
}

// checkAffinities returns an error for each column that would silently convert the mapping's values to numbers. An
// INTEGER column stores the text 007 as 7, for example.
func checkAffinities(info *tableInfo) (errs []error) {
	for _, c := range slices.Concat(info.table.Key, info.table.Columns) {
		dbColumn := info.findColumn(c.Name)
		if dbColumn == nil {
			continue
		}
		if allowsTextInNumericColumn(info.table, c) {
			continue // each value is checked when it is written
		}
		if affinityOf(dbColumn.typ).isNumber() && changesAsNumber(c.Type) {
			errs = append(errs, fmt.Errorf("column %q of table %q has type %s, "+
				"so SQLite would convert %s values to numbers: "+
				"use a TEXT column, or map it as a numeric type of at most 15 digits",
				c.Name, info.table.Name, dbColumn.typ, c.Type))
		}
	}
	return errs
}

// uniqueIndexColumnsQuery selects (index, column, collation, origin) for each column of each unique index, except
// partial indexes. The column is "" for an expression, and the origin is "pk" for the primary key's index.
const uniqueIndexColumnsQuery = "SELECT l.name, coalesce(x.name, ''), x.coll, l.origin " +
	"FROM pragma_index_list(?) AS l, pragma_index_xinfo(l.name) AS x\n" +
	`WHERE l."unique" AND NOT l.partial AND x.key ORDER BY l.seq, x.seqno`

// readCollatedIndexes reads the unique indexes into info. Each index can have collations of its own, such as NOCASE,
// under which Ann and ann are the same key.
func readCollatedIndexes(ctx context.Context, q Queryer, info *tableInfo) error {
	indexes := &collatedIndexes{
		info:       info,
		collations: make(map[string][]string),
		ambiguous:  make(map[string]error),
	}
	if err := query(ctx, q, indexes.addColumn, uniqueIndexColumnsQuery, info.table.Name); err != nil {
		return err
	}

	// With a NOCASE index, the Redis keys user:Ann and user:ann share a row. That is safe only if deleting a Redis
	// key deletes no rows (KeepsRows). Otherwise, deleting one of them would remove the other's data.
	if info.table.KeepsRows {
		indexes.applyToKeyColumns()
	} else {
		indexes.rejectAmbiguous()
	}
	return nil
}

// collatedIndexes collects the collations of a table's unique indexes. Its maps are keyed by index name.
type collatedIndexes struct {
	info *tableInfo

	primaryIndex string              // the name of the primary key's index, if it has one
	collations   map[string][]string // one collation for each column of the index
	ambiguous    map[string]error    // why the index can treat different keys as equal
}

// addColumn records one row of uniqueIndexColumnsQuery.
func (c *collatedIndexes) addColumn(rows *sql.Rows) error {
	var index, column, collation, origin string
	if err := rows.Scan(&index, &column, &collation, &origin); err != nil {
		return err
	}

	c.collations[index] = append(c.collations[index], collation)
	if c.isTextKey(column) && !strings.EqualFold(collation, "BINARY") {
		c.ambiguous[index] = fmt.Errorf(
			"key column %q of table %q is indexed with collation %s, which can treat different keys as equal: %s",
			column, c.info.table.Name, collation, dedicatedTableHint)
	}

	// readColumns has already recorded the columns of the primary key.
	isPrimary := origin == "pk"
	if isPrimary {
		c.primaryIndex = index
		return nil
	}
	c.info.addIndexColumn(index, column, isPrimary)
	return nil
}

// isTextKey reports whether a column is in the mapping's key, with the type text.
func (c *collatedIndexes) isTextKey(column string) bool {
	return slices.ContainsFunc(c.info.table.Key, func(key Column) bool {
		return key.Type.Kind == value.Text && c.info.server.isSameColumn(key.Name, column)
	})
}

// applyToKeyColumns gives each key column the collation that it has in a unique index on the key, so that lookups
// compare keys the same way as that index.
func (c *collatedIndexes) applyToKeyColumns() {
	primary := indexInfo{name: c.primaryIndex, columns: c.info.primary}
	indexes := append(slices.Clone(c.info.unique), primary)

	for _, index := range indexes {
		hasOnlyKeyColumns := c.info.hasInKey(index.columns...)
		if !hasOnlyKeyColumns {
			continue
		}
		for i, collation := range c.collations[index.name] {
			c.info.findColumn(index.columns[i]).collation = collation
		}
	}
}

// rejectAmbiguous records an error for an ambiguous primary key. It removes other ambiguous indexes from
// info.unique, because ON CONFLICT needs an index that tells all keys apart.
func (c *collatedIndexes) rejectAmbiguous() {
	if err := c.ambiguous[c.primaryIndex]; err != nil {
		c.info.ambiguousIndexes = append(c.info.ambiguousIndexes, err)
	}
	c.info.unique = slices.DeleteFunc(c.info.unique, func(index indexInfo) bool {
		return c.ambiguous[index.name] != nil
	})
}
