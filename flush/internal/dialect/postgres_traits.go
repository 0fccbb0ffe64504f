package dialect

import (
	"strings"
)

// traitsQuery finds the properties of table $1 that affect writes. Each row is a trait from catalog_traits.go and its
// detail, such as ('id', 'order_no') for a serial column order_no.
func (postgres) traitsQuery(info *tableInfo) (string, []any) {
	queries := []string{
		postgresIDTraits,
		postgresTriggerTraits,
		postgresRuleTraits,
		postgresDeleteRuleTraits,
		postgresInheritanceTraits,
		postgresSequenceTraits,
		postgresPolicyTraits,
	}
	return strings.Join(queries, "\nUNION ") + " ORDER BY 1, 2", []any{info.quotedName}
}

// postgresIDTraits lists each auto-increment column: as 'id' if this user may read and insert it, or else as 'closed'.
const postgresIDTraits = "SELECT CASE WHEN has_column_privilege(a.attrelid, a.attnum, 'SELECT') " +
	"AND has_column_privilege(a.attrelid, a.attnum, 'INSERT')\n" +
	"  THEN 'id' ELSE 'closed' END AS trait, a.attname::text\n" +
	"FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid " +
	"LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum\n" +
	"WHERE a.attrelid = to_regclass($1::text) AND a.attgenerated = '' " +
	// The column is an identity, or its default calls nextval.
	"AND (a.attidentity <> '' OR coalesce(pg_get_expr(d.adbin, d.adrelid), t.typdefault) LIKE '%nextval(%'\n" +
	// A default that calls a volatile user-defined function is also assumed to consume a sequence value, unless the
	// function is written in C (probin).
	"  OR EXISTS (SELECT FROM pg_depend n JOIN pg_proc f ON f.oid = n.refobjid\n" +
	"    WHERE n.classid = 'pg_attrdef'::regclass AND n.objid = d.oid AND n.refclassid = 'pg_proc'::regclass " +
	"AND f.provolatile = 'v' AND f.probin IS NULL))"

// postgresTriggerTraits selects, for each trigger, the (trait, detail, condition) rows whose condition holds.
// prosrc is the source of the trigger's function, and tgtype is a bit mask:
//
//	1 ROW, 2 BEFORE, 4 INSERT, 8 DELETE, 16 UPDATE
const postgresTriggerTraits = "SELECT k.trait, k.text FROM pg_trigger g JOIN pg_proc f ON f.oid = g.tgfoid,\n" +
	"  LATERAL (VALUES ('update', f.prosrc, g.tgtype & 19 = 19), -- BEFORE UPDATE, FOR EACH ROW\n" +
	"    ('deletes', f.prosrc, g.tgtype & 11 = 11), -- BEFORE DELETE, FOR EACH ROW\n" +
	"    ('writes', f.prosrc, g.tgtype & 20 <> 0), -- INSERT or UPDATE\n" +
	"    ('trigger', '', g.tgtype & 3 = 3), -- BEFORE, FOR EACH ROW\n" +
	"    ('nextval', g.tgname::text, g.tgtype & 7 = 7 AND f.prosrc ILIKE '%nextval%')) " +
	"AS k(trait, text, holds) -- BEFORE INSERT\n" +
	// Keep the enabled triggers on the table and its partitions.
	"WHERE k.holds AND g.tgenabled <> 'D' AND g.tgrelid IN " +
	"(SELECT to_regclass($1::text) UNION SELECT relid FROM pg_partition_tree(to_regclass($1::text)))"

// postgresRuleTraits finds any rule, since a rule can change a write as a trigger can.
const postgresRuleTraits = "SELECT 'trigger', '' FROM pg_rewrite WHERE ev_class = to_regclass($1::text)"

// postgresDeleteRuleTraits finds the rules on DELETE (ev_type 4).
const postgresDeleteRuleTraits = "SELECT 'deletes', pg_get_ruledef(oid) FROM pg_rewrite " +
	"WHERE ev_class = to_regclass($1::text) AND ev_type = '4'"

// postgresInheritanceTraits has a row if other tables inherit from this one.
const postgresInheritanceTraits = "SELECT 'children', '' FROM pg_class " +
	"WHERE oid = to_regclass($1::text) AND relkind = 'r' AND relhassubclass"

// postgresSequenceTraits finds the columns whose default depends on a sequence s that this user may not use.
const postgresSequenceTraits = "SELECT 'sequence', a.attname::text " +
	"FROM pg_attrdef d JOIN pg_attribute a ON a.attrelid = d.adrelid AND a.attnum = d.adnum\n" +
	"  JOIN pg_depend n ON n.classid = 'pg_attrdef'::regclass AND n.objid = d.oid " +
	"AND n.refclassid = 'pg_class'::regclass " +
	"JOIN pg_class s ON s.oid = n.refobjid\n" +
	"WHERE d.adrelid = to_regclass($1::text) " +
	"AND CASE WHEN s.relkind = 'S' THEN NOT has_sequence_privilege(s.oid, 'USAGE, UPDATE') END"

// postgresPolicyTraits has a row if row-level security applies to this user.
const postgresPolicyTraits = "SELECT 'policy', '' WHERE row_security_active(to_regclass($1::text))"

// writeTargetsQuery ignores the case of the name, because PostgreSQL folds it unless a statement quotes it.
func (postgres) writeTargetsQuery(info *tableInfo) (string, []any) {
	const text = `WITH written AS (
  SELECT c.oid, c.relkind FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE c.relname IN ($2::name, lower($2::text)::name)
    AND CASE WHEN $1::text = '' THEN pg_table_is_visible(c.oid) ELSE lower(n.nspname) = lower($1::text) END)
SELECT 'schema', unnest(current_schemas(false))::text
UNION SELECT 'table', n.nspname || '.' || c.relname FROM written w, pg_partition_ancestors(w.oid) a
  JOIN pg_class c ON c.oid = a.relid JOIN pg_namespace n ON n.oid = c.relnamespace
UNION SELECT 'view', '' FROM written WHERE relkind = 'v'
UNION SELECT 'trigger', f.prosrc FROM written w JOIN pg_trigger g ON g.tgrelid = w.oid JOIN pg_proc f ON f.oid = g.tgfoid
  WHERE g.tgenabled <> 'D' AND g.tgtype & 20 <> 0`
	name := withoutSchema(info.table.Name)
	schema := strings.TrimSuffix(strings.TrimSuffix(info.table.Name, name), ".")
	return text, []any{schema, name}
}
