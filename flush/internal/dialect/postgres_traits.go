package dialect

// traitsQuery selects (trait, detail) pairs. The branches of the UNION find, in order:
//
//   - auto-increment columns, which are 'closed' if this user can't both read and insert them
//   - enabled triggers on the table or its partitions
//   - any rule, since a rule can change a write as a trigger can
//   - rules on DELETE (ev_type 4)
//   - tables that inherit from this one
//   - columns whose sequence this user may not use
//   - row-level security that applies to this user
//
// A default that calls a volatile user-defined function is assumed to consume a sequence value, unless the function
// is written in C (probin). The bits of tgtype are 1 for ROW, 2 for BEFORE, 4 for INSERT, 8 for DELETE and 16 for UPDATE.
func (postgres) traitsQuery(info *tableInfo) (string, []any) {
	return `SELECT CASE WHEN has_column_privilege(a.attrelid, a.attnum, 'SELECT') AND has_column_privilege(a.attrelid, a.attnum, 'INSERT')
  THEN 'id' ELSE 'closed' END AS trait, a.attname::text
FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
WHERE a.attrelid = to_regclass($1::text) AND a.attgenerated = '' AND (a.attidentity <> '' OR coalesce(pg_get_expr(d.adbin, d.adrelid), t.typdefault) LIKE '%nextval(%'
  OR EXISTS (SELECT FROM pg_depend n JOIN pg_proc f ON f.oid = n.refobjid
    WHERE n.classid = 'pg_attrdef'::regclass AND n.objid = d.oid AND n.refclassid = 'pg_proc'::regclass AND f.provolatile = 'v' AND f.probin IS NULL))
UNION SELECT k.trait, k.text FROM pg_trigger g JOIN pg_proc f ON f.oid = g.tgfoid,
  LATERAL (VALUES ('update', f.prosrc, g.tgtype & 19 = 19), -- BEFORE UPDATE, FOR EACH ROW
    ('deletes', f.prosrc, g.tgtype & 11 = 11), -- BEFORE DELETE, FOR EACH ROW
    ('writes', f.prosrc, g.tgtype & 20 <> 0), -- INSERT or UPDATE
    ('trigger', '', g.tgtype & 3 = 3), -- BEFORE, FOR EACH ROW
    ('nextval', g.tgname::text, g.tgtype & 7 = 7 AND f.prosrc ILIKE '%nextval%')) AS k(trait, text, holds) -- BEFORE INSERT
WHERE k.holds AND g.tgenabled <> 'D' AND g.tgrelid IN (SELECT to_regclass($1::text) UNION SELECT relid FROM pg_partition_tree(to_regclass($1::text)))
UNION SELECT 'trigger', '' FROM pg_rewrite WHERE ev_class = to_regclass($1::text)
UNION SELECT 'deletes', pg_get_ruledef(oid) FROM pg_rewrite WHERE ev_class = to_regclass($1::text) AND ev_type = '4'
UNION SELECT 'children', '' FROM pg_class WHERE oid = to_regclass($1::text) AND relkind = 'r' AND relhassubclass
UNION SELECT 'sequence', a.attname::text FROM pg_attrdef d JOIN pg_attribute a ON a.attrelid = d.adrelid AND a.attnum = d.adnum
  JOIN pg_depend n ON n.classid = 'pg_attrdef'::regclass AND n.objid = d.oid AND n.refclassid = 'pg_class'::regclass JOIN pg_class s ON s.oid = n.refobjid
WHERE d.adrelid = to_regclass($1::text) AND CASE WHEN s.relkind = 'S' THEN NOT has_sequence_privilege(s.oid, 'USAGE, UPDATE') END
UNION SELECT 'policy', '' WHERE row_security_active(to_regclass($1::text)) ORDER BY 1, 2`, []any{info.quotedName}
}
