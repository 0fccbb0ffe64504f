package dialect

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Only SQLite has these traits. traitsQuery selects them with an empty detail.
const (
	namedCollation trait = "collate"  // the table or one of its indexes names a collation
	conflictClause trait = "conflict" // a constraint may have ON CONFLICT
)

// readColumns reads the columns and the primary key of a table or view. A primary key without an index is the
// rowid, which SQLite fills in, so it counts as having a default. In table_xinfo, hidden is 0 for an ordinary column,
// and 2 or 3 for a generated one.
func (s sqlite) readColumns(ctx context.Context, q Queryer, info *tableInfo) error {
	primary := make(map[int]string) // by position in the key, from 1; the other columns have position 0, which is ignored
	err := query(ctx, q, func(rows *sql.Rows) error {
		var c columnInfo
		var position int
		if err := rows.Scan(&c.name, &c.typ, &c.isNotNull, &c.isComputed, &position, &c.isView, &c.hasDefault); err != nil {
			return err
		}
		c.enforced.family = unenforcedFamily
		c.nearest = s.nearestType(c.typ)
		info.dbColumns = append(info.dbColumns, c)
		primary[position] = c.name
		return nil
	}, `SELECT name, type, "notnull" AND hidden = 0, hidden IN (2, 3), pk,
  EXISTS (SELECT 1 FROM sqlite_schema AS s WHERE s.type = 'view' AND lower(s.name) = lower(?1)),
  upper(coalesce(dflt_value, 'NULL')) <> 'NULL' OR (pk = 1 AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk'))
FROM pragma_table_xinfo(?1)`, info.table.Name)
	if err != nil {
		return err
	}
	for position := 1; primary[position] != ""; position++ {
		info.primary = append(info.primary, primary[position])
	}
	return nil
}

// readIndexes loads the unique indexes, and records the problems that make the table unusable.
func (s sqlite) readIndexes(ctx context.Context, q Queryer, info *tableInfo) error {
	info.problems = append(info.problems, checkAffinities(info)...)
	return s.readCollatedIndexes(ctx, q, info)
}

// checkAffinities returns an error for each column whose numeric affinity would alter the mapping's values, unless
// those values are checked one by one when they are written.
func checkAffinities(info *tableInfo) (errs []error) {
	for _, c := range slices.Concat(info.table.Key, info.table.Columns) {
		dbColumn := info.findColumn(c.Name)
		altersValues := dbColumn != nil && hasNumericAffinity(dbColumn.typ) && changesAsNumber(c.Type)
		if !altersValues || checksNumerals(info.table, c) {
			continue
		}
		errs = append(errs, fmt.Errorf("column %q of table %q has type %s, so SQLite would convert %s values to numbers: use a TEXT column, or map it as a numeric type of at most 15 digits",
			c.Name, info.table.Name, dbColumn.typ, c.Type))
	}
	return errs
}

// readCollatedIndexes reads the unique indexes, each of which can have collations of its own.
// The query returns one row per indexed column, with "" for an expression, and omits partial indexes.
func (s sqlite) readCollatedIndexes(ctx context.Context, q Queryer, info *tableInfo) error {
	ambiguous := make(map[string]error)     // why an index can treat different keys as equal
	primaryIndex := ""                      // the name of the primary key's index
	collations := make(map[string][]string) // by index name, one for each of its columns
	err := query(ctx, q, func(rows *sql.Rows) error {
		var index, column, collation, origin string
		if err := rows.Scan(&index, &column, &collation, &origin); err != nil {
			return err
		}
		isTextKey := slices.ContainsFunc(info.table.Key, func(c Column) bool {
			return c.Type.Kind == value.Text && s.isSameColumn(c.Name, column)
		})
		if isTextKey && !strings.EqualFold(collation, "BINARY") {
			ambiguous[index] = fmt.Errorf("key column %q of table %q is indexed with collation %s, which can treat different keys as equal: %s",
				column, info.table.Name, collation, dedicatedTableHint)
		}
		collations[index] = append(collations[index], collation)
		if origin == "pk" { // readColumns has already recorded its columns
			primaryIndex = index
			return nil
		}
		info.addIndexColumn(index, column, false)
		return nil
	}, `SELECT l.name, coalesce(x.name, ''), x.coll, l.origin FROM pragma_index_list(?) AS l, pragma_index_xinfo(l.name) AS x
WHERE l."unique" AND NOT l.partial AND x.key ORDER BY l.seq, x.seqno`, info.table.Name)
	if err != nil {
		return err
	}
	if info.table.KeepsRows { // deleting a Redis key deletes no rows, so different keys can safely share one
		indexes := slices.Concat(info.unique, []indexInfo{{name: primaryIndex, columns: info.primary}})
		useIndexCollations(info, indexes, collations)
		return nil
	}
	if ambiguous[primaryIndex] != nil {
		info.ambiguousIndexes = append(info.ambiguousIndexes, ambiguous[primaryIndex])
	}
	// ON CONFLICT needs an index that tells all keys apart.
	info.unique = slices.DeleteFunc(info.unique, func(index indexInfo) bool { return ambiguous[index.name] != nil })
	return nil
}

// useIndexCollations gives each key column the collation that it has in a unique index on the key, so that lookups
// compare keys the same way as that index.
func useIndexCollations(info *tableInfo, indexes []indexInfo, collations map[string][]string) {
	for _, index := range indexes {
		if !info.hasInKey(index.columns...) {
			continue
		}
		for i, collation := range collations[index.name] {
			info.findColumn(index.columns[i]).collation = collation
		}
	}
}

// traitsQuery selects (trait, detail) pairs for an AUTOINCREMENT key, collations, ON CONFLICT clauses and triggers.
// SQLite only records these in the text of CREATE statements, so the query matches patterns and can report too much.
// Every trigger counts as one that can change an update.
func (sqlite) traitsQuery(info *tableInfo) (string, []any) {
	return `SELECT 'id' AS trait, c.name FROM sqlite_schema AS s, pragma_table_info(?1) AS c
WHERE s.type = 'table' AND lower(s.name) = lower(?1) AND s.sql LIKE '%AUTOINCREMENT%' AND c.pk = 1 AND upper(c.type) = 'INTEGER'
UNION ALL SELECT 'collate', '' FROM sqlite_schema WHERE lower(tbl_name) = lower(?1) AND sql LIKE '%COLLATE%'
UNION ALL SELECT 'conflict', '' FROM sqlite_schema WHERE type = 'table' AND lower(name) = lower(?1) AND upper(sql) GLOB '*ON*[^A-Z_]CONFLICT[^A-Z_]*'
UNION ALL SELECT iif(upper(sql) GLOB '*[^A-Z_]DELETE*ON*BEGIN*', 'deletes', 'writes'), sql FROM sqlite_schema WHERE type = 'trigger' AND lower(tbl_name) = lower(?1)
UNION ALL SELECT 'update', sql FROM sqlite_schema WHERE type = 'trigger' AND lower(tbl_name) = lower(?1)`, []any{info.table.Name}
}

// warningQueries select the tables that reference this one with ON DELETE CASCADE, and the first column of each index
// that covers all rows. The primary key is added separately, because a rowid has no entry in the index list.
func (sqlite) warningQueries(info *tableInfo) (cascades, indexed string, args []any) {
	cascades = `SELECT DISTINCT s.name FROM sqlite_schema AS s, pragma_foreign_key_list(s.name) AS k
WHERE s.type = 'table' AND lower(k."table") = lower(?) AND k.on_delete = 'CASCADE' ORDER BY 1`
	indexed = `SELECT coalesce(x.name, '') FROM pragma_index_list(?1) AS l, pragma_index_info(l.name) AS x WHERE x.seqno = 0 AND NOT l.partial
UNION SELECT name FROM pragma_table_info(?1) WHERE pk = 1`
	return cascades, indexed, []any{info.table.Name}
}

// readLocation identifies the database by its path. If the former path is gone, the file was moved rather than
// copied.
func (sqlite) readLocation(ctx context.Context, q Queryer, former string) (Location, error) {
	var path string
	err := query(ctx, q, scanInto(&path), "SELECT file FROM pragma_database_list WHERE name = 'main'")
	if err != nil {
		return Location{}, err
	}
	host, _ := os.Hostname() // without it, equal paths count as one file
	location := Location{Server: path, Instance: host + ":" + path, Address: path, Lineage: path}
	if former == "" {
		return location, nil
	}
	if _, err := os.Stat(former); errors.Is(err, fs.ErrNotExist) {
		location.Ancestors = []string{former}
	}
	return location, nil
}

// referencesQuery selects (constraint number, column, "", parent table, parent column) for the table's foreign keys.
// It uses the parent's primary key if a foreign key names no columns. seq counts from 0, and pk from 1.
func (sqlite) referencesQuery(info *tableInfo) (string, []any) {
	return `SELECT f.id, f."from", '', f."table", coalesce(f."to", (SELECT name FROM pragma_table_info(f."table") WHERE pk = f.seq + 1), '')
FROM pragma_foreign_key_list(?1) AS f ORDER BY f.id, f.seq`, []any{info.table.Name}
}
