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
