package dialect

import (
	"context"
	"database/sql"
	"strings"
	"time"
)

// The table sqlite_schema has no index, so looking up one table costs as much as reading all of it. To keep a job with
// many tables from doing that for each of them, this file reads the traits of all tables at once, and caches them.

// Only SQLite has these traits.
const (
	conflictClause trait = "conflict" // no detail: a constraint may have ON CONFLICT
	viewTrait      trait = "view"     // no detail: the name belongs to a view
	cascadingChild trait = "cascade"  // the rowid in sqlite_schema of a table to which deletes cascade
)

// sqliteTraitsQuery selects (table, trait, detail). SQLite only records most traits in the text of CREATE statements,
// so the query matches patterns and can report too much.
//
//	In SQL       In Go            Selected for
//	'id'         idColumn         an INTEGER PRIMARY KEY AUTOINCREMENT
//	'collate'    namedCollation   any COLLATE
//	'conflict'   conflictClause   any ON CONFLICT
//	'deletes'    deleteTrigger    a DELETE trigger
//	'writes'     writeTrigger     an INSERT or UPDATE trigger
//	'update'     updateTrigger    every trigger, since each is assumed to be able to change an update
//	'view'       viewTrait        a view
//	'cascade'    cascadingChild   the parent of a foreign key with ON DELETE CASCADE
//
// [^A-Z_] is a word boundary, so the pattern matches "UNIQUE ON CONFLICT IGNORE" but not a column on_conflict.
const sqliteTraitsQuery = `SELECT s.name, 'id' AS trait, c.name FROM sqlite_schema AS s, pragma_table_info(s.name) AS c
  WHERE s.type = 'table' AND s.sql LIKE 'CREATE TABLE%AUTOINCREMENT%' AND c.pk = 1 AND upper(c.type) = 'INTEGER'
UNION ALL SELECT tbl_name, 'collate', '' FROM sqlite_schema WHERE sql LIKE '%COLLATE%'
UNION ALL SELECT name, 'conflict', '' FROM sqlite_schema
  WHERE type = 'table' AND upper(sql) GLOB '*ON*[^A-Z_]CONFLICT[^A-Z_]*'
UNION ALL SELECT tbl_name, iif(` + sqliteIsDeleteTrigger + `, 'deletes', 'writes'), sql FROM sqlite_schema
  WHERE type = 'trigger'
UNION ALL SELECT tbl_name, 'update', sql FROM sqlite_schema WHERE type = 'trigger'
UNION ALL SELECT name, 'view', '' FROM sqlite_schema WHERE type = 'view'
UNION ALL SELECT k."table", 'cascade', s.rowid FROM sqlite_schema AS s, pragma_foreign_key_list(s.name) AS k
  WHERE s.type = 'table' AND upper(s.sql) LIKE '%CASCADE%' AND k.on_delete = 'CASCADE'`

// The pattern matches "CREATE TRIGGER t AFTER DELETE ON users BEGIN ...".
const sqliteIsDeleteTrigger = "upper(sql) GLOB '*[^A-Z_]DELETE*ON*BEGIN*'"

// A sqliteSchema holds the traits of all tables in one version of the schema. It is immutable.
type sqliteSchema struct {
	version int64
	readAt  time.Time
	traits  map[string]map[trait][]string // by the result of foldSQLiteName
}

// traitsOf returns the current traits of a table or view. The caller must not modify them.
func (s sqlite) traitsOf(ctx context.Context, q Queryer, table string) (map[trait][]string, error) {
	// The version is read first, so that a concurrent migration can only make the traits seem older than they are.
	var version int64
	if err := query(ctx, q, scanInto(&version), "PRAGMA schema_version"); err != nil {
		return nil, err
	}

	// The age matters too, because a version can recur after a rollback, or if the file is replaced.
	cached := s.schema.Load()
	if cached != nil && cached.version == version && time.Since(cached.readAt) <= maxPlanAge {
		return cached.traits[foldSQLiteName(table)], nil
	}

	fresh := &sqliteSchema{version: version, readAt: time.Now(), traits: make(map[string]map[trait][]string)}
	if err := query(ctx, q, fresh.scanTrait, sqliteTraitsQuery); err != nil {
		return nil, err
	}
	s.schema.Store(fresh)
	return fresh.traits[foldSQLiteName(table)], nil
}

// scanTrait adds a row of sqliteTraitsQuery.
func (schema *sqliteSchema) scanTrait(rows *sql.Rows) error {
	var table, detail string
	var name trait
	if err := rows.Scan(&table, &name, &detail); err != nil {
		return err
	}

	table = foldSQLiteName(table)
	if schema.traits[table] == nil {
		schema.traits[table] = make(map[trait][]string)
	}
	schema.traits[table][name] = append(schema.traits[table][name], detail)
	return nil
}

// foldSQLiteName returns the same text for all spellings of a name. SQLite ignores case only in ASCII letters.
func foldSQLiteName(name string) string {
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r - 'A' + 'a'
		}
		return r
	}, name)
}
