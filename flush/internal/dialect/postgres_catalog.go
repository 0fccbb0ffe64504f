package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// readColumns loads the table's columns, resolving its name through the search path. The recursive subquery follows
// domains down to their base type.
//
// A collation is only reported if it is nondeterministic, because no other kind treats different strings as equal.
// Materialized views and foreign tables count as views, and only GENERATED ALWAYS counts as an identity.
func (postgres) readColumns(ctx context.Context, q Queryer, info *tableInfo) error {
	return query(ctx, q, func(rows *sql.Rows) error {
		var c columnInfo
		var t postgresType
		err := rows.Scan(&c.name, &c.typ, &c.collation, &c.isNotNull, &c.isComputed, &c.isIdentity, &c.isView,
			&t.full, &t.base, &t.category, &t.isCustom, &c.hasDefault)
		if err != nil {
			return err
		}
		c.native = t
		c.isBinary = t.base == "bytea"
		c.enforced = parseType(postgresTypes, t.full)
		c.nearest = c.enforced.nearestType()
		if t.naturalKind() == value.Text { // such as an array of numbers
			c.nearest = value.Type{Kind: value.Text}
		}
		info.dbColumns = append(info.dbColumns, c)
		return nil
	}, `SELECT a.attname::text, format_type(a.atttypid, a.atttypmod), CASE WHEN c.collisdeterministic THEN '' ELSE coalesce(c.collname::text, '') END,
  (a.attnotnull OR t.typnotnull) AND a.attgenerated = '',
  a.attgenerated <> '', a.attidentity = 'a', r.relkind IN ('v', 'm', 'f'),
  format_type(b.oid, greatest(a.atttypmod, d.mod)), format_type(b.oid, -1), b.typcategory::text,
  b.typtype = 'e' OR b.typtype = 'b' AND b.typcategory = 'U' AND b.typnamespace <> 'pg_catalog'::regnamespace,
  a.atthasdef OR t.typdefault IS NOT NULL OR a.attidentity <> ''
FROM pg_attribute a JOIN pg_class r ON r.oid = a.attrelid JOIN pg_type t ON t.oid = a.atttypid
  CROSS JOIN LATERAL (WITH RECURSIVE behind AS (SELECT t.oid, t.typbasetype, t.typtypmod
    UNION ALL SELECT n.oid, n.typbasetype, n.typtypmod FROM behind JOIN pg_type n ON n.oid = behind.typbasetype)
    SELECT max(oid) FILTER (WHERE typbasetype = 0) AS base, max(typtypmod) AS mod FROM behind) d JOIN pg_type b ON b.oid = d.base
  LEFT JOIN pg_collation c ON c.oid = a.attcollation
WHERE a.attrelid = to_regclass($1::text) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum`, info.quotedName)
}

// readIndexes loads the unique indexes that ON CONFLICT can use, which excludes invalid, deferrable and partial ones.
// The query returns (index, column, is primary) for each indexed column, with "" for an expression. It omits INCLUDE
// columns, which have no effect on uniqueness.
func (postgres) readIndexes(ctx context.Context, q Queryer, info *tableInfo) error {
	return query(ctx, q, info.scanIndexColumn, `SELECT c.relname::text, coalesce(a.attname::text, ''), i.indisprimary
FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
  CROSS JOIN LATERAL unnest(i.indkey::int2[]) WITH ORDINALITY AS k(attnum, n)
  LEFT JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum
WHERE i.indrelid = to_regclass($1::text) AND i.indisunique AND i.indisvalid AND i.indimmediate AND i.indpred IS NULL
  AND k.n <= i.indnkeyatts ORDER BY c.relname, k.n`, info.quotedName)
}

// referencesQuery selects (constraint, column, parent schema, parent table, parent column) for the table's foreign
// keys. The schema is "" if the search path finds the parent. The query omits the constraints that PostgreSQL derives
// from a foreign key, one for each partition of the parent.
func (postgres) referencesQuery(info *tableInfo) (string, []any) {
	return `SELECT c.conname::text, a.attname::text, CASE WHEN pg_table_is_visible(r.oid) THEN '' ELSE n.nspname::text END, r.relname::text, b.attname::text
FROM pg_constraint c JOIN pg_class r ON r.oid = c.confrelid JOIN pg_namespace n ON n.oid = r.relnamespace
  CROSS JOIN LATERAL unnest(c.conkey, c.confkey) WITH ORDINALITY AS k(own, theirs, n)
  JOIN pg_attribute a ON a.attrelid = c.conrelid AND a.attnum = k.own JOIN pg_attribute b ON b.attrelid = r.oid AND b.attnum = k.theirs
WHERE c.conrelid = to_regclass($1::text) AND c.contype = 'f'
  AND NOT EXISTS (SELECT FROM pg_constraint o WHERE o.oid = c.conparentid AND o.conrelid = c.conrelid) ORDER BY c.conname, k.n`, []any{info.quotedName}
}

// readZone returns the session's default time zone. It resets the zone by setting it to NULL, which returns the
// default, and then switches back to UTC. q must be a transaction.
func (postgres) readZone(ctx context.Context, q Queryer) (zone localZone, err error) {
	err = query(ctx, q, scanInto(&zone.name, new(string)), "SELECT set_config('TimeZone', NULL, true), set_config('TimeZone', 'UTC', true)")
	return zone, err
}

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

// warningQueries select the tables that reference this one with ON DELETE CASCADE, without their partitions, and the
// first column of each valid index that covers all rows.
func (postgres) warningQueries(info *tableInfo) (cascades, indexed string, args []any) {
	cascades = `SELECT DISTINCT conrelid::regclass::text FROM pg_constraint WHERE confrelid = to_regclass($1::text) AND confdeltype = 'c' AND conparentid = 0 ORDER BY 1`
	indexed = `SELECT a.attname::text FROM pg_index i JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
WHERE i.indrelid = to_regclass($1::text) AND i.indisvalid AND i.indpred IS NULL`
	return cascades, indexed, []any{info.quotedName}
}

// findSimilarTable returns a table on the search path whose name differs only in case, or "". It makes no suggestion
// for a schema-qualified name.
func (postgres) findSimilarTable(ctx context.Context, q Queryer, name string) (similar string) {
	if strings.Contains(name, ".") {
		return ""
	}
	_ = query(ctx, q, scanInto(&similar), // only for a hint
		`SELECT relname::text FROM pg_class WHERE lower(relname) = lower($1::text) AND relkind IN ('r', 'p') AND pg_table_is_visible(oid)`, name)
	return similar
}

func (postgres) checkTransactional(ctx context.Context, q Queryer, t usersql.TableName) error {
	unlogged := fmt.Errorf("table %s %w, because it is unlogged and a crash would empty it: ALTER TABLE %[1]s SET LOGGED", t.Name, errUnusable)
	return query(ctx, q, failWith(unlogged), "SELECT 1 FROM pg_class WHERE oid = to_regclass($1::text) AND relpersistence <> 'p'", t.Name)
}

// checkPrivileges runs EXPLAIN on a generated statement, with NULL for each parameter. The parameters can be counted
// by their text, because they are numbered consecutively and each has a cast, as in $1::bigint.
func (postgres) checkPrivileges(ctx context.Context, q Queryer, text string) error {
	parameters := 0
	for strings.Contains(text, "$"+strconv.Itoa(parameters+1)+"::") {
		parameters++
	}
	return query(ctx, q, ignoreRow, "EXPLAIN "+text, make([]any, parameters)...)
}

// readLocation identifies the server by its system identifier and timeline. A replica shares the identifier, and
// starts a new timeline when promoted:
// https://www.postgresql.org/docs/current/continuous-archiving.html#BACKUP-TIMELINES
//
// Neither is read on Aurora, during recovery, or if the user may not call pg_control_system and pg_current_wal_lsn,
// as on some managed services. The server is then identified by its start time and port.
func (postgres) readLocation(ctx context.Context, q Queryer, _ string) (location Location, err error) {
	const basics = `SELECT current_database(), has_table_privilege('pg_catalog.pg_database', 'SELECT'),
  current_setting('port'), extract(epoch FROM pg_postmaster_start_time())::text,
  coalesce((SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = to_regclass('lockkeeper_fence')), ''),
  (SELECT count(*) = 2 FROM pg_proc WHERE proname IN ('pg_control_system', 'pg_current_wal_lsn') AND has_function_privilege(oid, 'EXECUTE'))
    AND NOT pg_is_in_recovery() AND to_regproc('aurora_version') IS NULL`
	var port, started, system, walFile string
	var canReadID, canReadTimeline bool
	err = query(ctx, q, scanInto(&location.Name, &canReadID, &port, &started, &location.Schema, &canReadTimeline), basics)
	if err != nil {
		return location, err
	}
	if canReadID { // a shared server may hide the list of its databases; then a new name counts as another database
		err = query(ctx, q, scanInto(&location.ID), "SELECT oid::text FROM pg_catalog.pg_database WHERE datname = current_database()")
		if err != nil {
			return location, err
		}
	}
	location.Instance = started + ":" + port
	location.Server = location.Instance
	if !canReadTimeline {
		return location, nil
	}
	err = query(ctx, q, scanInto(&system, &walFile), "SELECT system_identifier::text, pg_walfile_name(pg_current_wal_lsn()) FROM pg_control_system()")
	if err != nil {
		return location, ctx.Err() // the timeline is optional, so only cancellation is an error
	}
	location.Lineage, location.Ancestors = timelineLineage(system, walFile)
	location.Server = location.Lineage + ":" + port
	return location, nil
}

// timelineLineage names the timeline of a WAL file, and the most recent timelines that precede it.
func timelineLineage(system, walFile string) (lineage string, ancestors []string) {
	const timelineDigits = 8 // at the start of a WAL file's name
	timeline, _ := strconv.ParseInt(walFile[:min(timelineDigits, len(walFile))], 16, 64)
	lineage = fmt.Sprint(system, "/", timeline)
	const longestChain = 16 // each promotion starts a timeline, so this covers the last 16 failovers
	for earlier := max(1, timeline-longestChain); earlier < timeline; earlier++ {
		ancestors = append(ancestors, fmt.Sprint(system, "/", earlier))
	}
	return lineage, ancestors
}
