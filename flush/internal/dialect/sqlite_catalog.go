package dialect

import (
	"context"
	"database/sql"
	"errors"
	"io/fs"
	"os"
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
