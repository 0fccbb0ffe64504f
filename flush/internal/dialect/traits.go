package dialect

import (
	"context"
	"database/sql"
	"regexp"
	"slices"
)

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
	childTables    trait = "children" // no text: other tables inherit from this one, but not its unique indexes
	collation      trait = "collate"  // no text: a table of SQLite or one of its indexes names a collation
	conflictClause trait = "conflict" // no text: a constraint of SQLite may have ON CONFLICT
	closedSequence trait = "sequence" // the name of a column whose sequence this user may not use
)

// traits takes a default that calls a volatile function of the application for one that takes a number.
func (postgres) traits(p *plan) (string, []any) {
	return `SELECT CASE WHEN has_column_privilege(a.attrelid, a.attnum, 'SELECT') AND has_column_privilege(a.attrelid, a.attnum, 'INSERT')
  THEN 'id' ELSE 'closed' END AS trait, a.attname::text
FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
WHERE a.attrelid = to_regclass($1::text) AND a.attgenerated = '' AND (a.attidentity <> '' OR coalesce(pg_get_expr(d.adbin, d.adrelid), t.typdefault) LIKE '%nextval(%'
  OR EXISTS (SELECT FROM pg_depend n JOIN pg_proc f ON f.oid = n.refobjid
    WHERE n.classid = 'pg_attrdef'::regclass AND n.objid = d.oid AND n.refclassid = 'pg_proc'::regclass AND f.provolatile = 'v' AND f.probin IS NULL))
UNION SELECT k.trait, k.text FROM pg_trigger g JOIN pg_proc f ON f.oid = g.tgfoid,
  LATERAL (VALUES ('update', f.prosrc, g.tgtype & 19 = 19), -- BEFORE UPDATE, FOR EACH ROW
    ('trigger', '', g.tgtype & 3 = 3), -- BEFORE, FOR EACH ROW
    ('nextval', g.tgname::text, g.tgtype & 7 = 7 AND f.prosrc ILIKE '%nextval%')) AS k(trait, text, holds) -- BEFORE INSERT
WHERE k.holds AND g.tgenabled <> 'D' AND g.tgrelid IN (SELECT to_regclass($1::text) UNION SELECT relid FROM pg_partition_tree(to_regclass($1::text)))
UNION SELECT 'trigger', '' FROM pg_rewrite WHERE ev_class = to_regclass($1::text)
UNION SELECT 'children', '' FROM pg_class WHERE oid = to_regclass($1::text) AND relkind = 'r' AND relhassubclass
UNION SELECT 'sequence', a.attname::text FROM pg_attrdef d JOIN pg_attribute a ON a.attrelid = d.adrelid AND a.attnum = d.adnum
  JOIN pg_depend n ON n.classid = 'pg_attrdef'::regclass AND n.objid = d.oid AND n.refclassid = 'pg_class'::regclass JOIN pg_class s ON s.oid = n.refobjid
WHERE d.adrelid = to_regclass($1::text) AND CASE WHEN s.relkind = 'S' THEN NOT has_sequence_privilege(s.oid, 'USAGE, UPDATE') END
UNION SELECT 'policy', '' WHERE row_security_active(to_regclass($1::text)) ORDER BY 1, 2`, []any{p.name}
}

// traits finds the source of triggers only if the user has the right TRIGGER. Without it, MySQL does not even
// show that there is one, so a table of taken values is assumed to have one.
func (s mysql) traits(p *plan) (string, []any) {
	text := `SELECT IF(PRIVILEGES LIKE '%select%insert%', 'id', 'closed') AS trait, CAST(COLUMN_NAME AS CHAR) FROM information_schema.COLUMNS
WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ? AND (EXTRA LIKE '%auto_increment%' OR COLUMN_DEFAULT LIKE '%nextval(%')
UNION ALL SELECT IF(EVENT_MANIPULATION = 'UPDATE', 'update', 'trigger'), CAST(coalesce(ACTION_STATEMENT, '') AS CHAR) FROM information_schema.TRIGGERS
WHERE EVENT_OBJECT_SCHEMA = coalesce(?, DATABASE()) AND EVENT_OBJECT_TABLE = ? AND EVENT_MANIPULATION <> 'DELETE' AND ACTION_TIMING = 'BEFORE'`
	if s.mariadb || !p.table.IsTaken {
		return text + allRows, slices.Repeat(p.place(), 2)
	}
	return text + `
UNION ALL SELECT 'trigger', '' FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM (SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.USER_PRIVILEGES
  UNION ALL SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.TABLE_PRIVILEGES WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ?
  UNION ALL SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.SCHEMA_PRIVILEGES WHERE TABLE_SCHEMA = coalesce(?, DATABASE())) AS granted
  WHERE PRIVILEGE_TYPE = 'TRIGGER' AND HEX(REPLACE(GRANTEE, CHAR(39 USING ascii), '')) = HEX(CURRENT_USER()))` + allRows,
		append(slices.Repeat(p.place(), 3), p.place()[0])
}

// allRows overrides the sql_select_limit of a session in a query of MySQL's catalog.
const allRows = " LIMIT 1000000"

func (sqlite) traits(p *plan) (string, []any) {
	return `SELECT 'id' AS trait, c.name FROM sqlite_schema AS s, pragma_table_info(?1) AS c
WHERE s.type = 'table' AND lower(s.name) = lower(?1) AND s.sql LIKE '%AUTOINCREMENT%' AND c.pk = 1 AND upper(c.type) = 'INTEGER'
UNION ALL SELECT 'collate', '' FROM sqlite_schema WHERE lower(tbl_name) = lower(?1) AND sql LIKE '%COLLATE%'
UNION ALL SELECT 'conflict', '' FROM sqlite_schema WHERE type = 'table' AND lower(name) = lower(?1) AND upper(sql) GLOB '*ON*[^A-Z_]CONFLICT[^A-Z_]*'
UNION ALL SELECT 'update', sql FROM sqlite_schema WHERE type = 'trigger' AND lower(tbl_name) = lower(?1)`, []any{p.table.Name}
}

func (postgres) cascades(p *plan) (string, []any) {
	return `SELECT DISTINCT conrelid::regclass::text FROM pg_constraint WHERE confrelid = to_regclass($1::text) AND confdeltype = 'c' AND conparentid = 0 ORDER BY 1`, []any{p.name}
}

func (mysql) cascades(p *plan) (string, []any) {
	return `SELECT DISTINCT TABLE_NAME FROM information_schema.REFERENTIAL_CONSTRAINTS
WHERE CONSTRAINT_SCHEMA = coalesce(?, DATABASE()) AND REFERENCED_TABLE_NAME = ? AND DELETE_RULE = 'CASCADE' ORDER BY 1`, p.place()
}

func (sqlite) cascades(p *plan) (string, []any) {
	return `SELECT DISTINCT s.name FROM sqlite_schema AS s, pragma_foreign_key_list(s.name) AS k
WHERE s.type = 'table' AND lower(k."table") = lower(?) AND k.on_delete = 'CASCADE' ORDER BY 1`, []any{p.table.Name}
}

func (postgres) indexed(p *plan) (string, []any) {
	return `SELECT a.attname::text FROM pg_index i JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
WHERE i.indrelid = to_regclass($1::text) AND i.indisvalid AND i.indpred IS NULL`, []any{p.name}
}

func (mysql) indexed(p *plan) (string, []any) {
	return `SELECT coalesce(COLUMN_NAME, '') FROM information_schema.STATISTICS
WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ? AND SEQ_IN_INDEX = 1 AND INDEX_TYPE = 'BTREE'` + allRows, p.place()
}

func (sqlite) indexed(p *plan) (string, []any) {
	return `SELECT coalesce(x.name, '') FROM pragma_index_list(?1) AS l, pragma_index_info(l.name) AS x WHERE x.seqno = 0 AND NOT l.partial
UNION SELECT name FROM pragma_table_info(?1) WHERE pk = 1`, []any{p.table.Name}
}

func (db *DB) readTraits(ctx context.Context, q Queryer, p *plan) (map[trait][]string, error) {
	traits := make(map[trait][]string)
	text, args := db.server.traits(p)
	return traits, query(ctx, q, func(rows *sql.Rows) error {
		var name trait
		var text string
		err := rows.Scan(&name, &text)
		traits[name] = append(traits[name], text)
		return err
	}, text, args...)
}

// wholeOldRow matches the source of a trigger that uses the old row as a whole, as RETURN OLD does.
var wholeOldRow = regexp.MustCompile(`(?i)\bOLD[^.\w]`)

// restoresColumn reports whether the source of a trigger sets a column from its old value. The rows can't show
// that: a value also stays as it was if a trigger only tidies it up, for example to small letters.
func restoresColumn(source, column string) bool {
	name := "[\"`]?" + regexp.QuoteMeta(column)
	return source != "" && regexp.MustCompile(`(?i)(\b(SET|THEN|ELSE|BEGIN)\b|[;,\n])\s*(NEW\.)?`+name+"[\"`]?"+`\s*:?=[^;]*\bOLD\.`+name+`(\W|$)`).MatchString(source)
}

// ownTable is the remedy for a table whose rules do not suit a mapping. The application may depend on them.
const ownTable = "give the mapping a table of its own"

// unmapped returns the columns that hold data of others: neither the mapping sets them, nor are they computed.
func (db *DB) unmapped(p *plan, f *found) []foundColumn {
	return slices.DeleteFunc(slices.Clone(f.columns), func(c foundColumn) bool {
		return c.computed || db.server.sameName(c.name, VersionColumn) ||
			slices.ContainsFunc(p.columns, func(m Column) bool { return db.server.sameName(m.Name, c.name) })
	})
}
