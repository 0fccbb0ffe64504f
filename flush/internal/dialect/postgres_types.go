package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// columns reads the catalogs, which find a table along the search path. base is a type without its
// length, so a cast to it cuts nothing off, and the column itself refuses values that are too long.
func (postgres) columns(ctx context.Context, q Queryer, p *plan) ([]foundColumn, error) {
	var columns []foundColumn
	err := query(ctx, q, func(rows *sql.Rows) error {
		var c foundColumn
		err := rows.Scan(&c.name, &c.typ, &c.collate, &c.notNull, &c.computed, &c.identity, &c.view, &c.full, &c.base, &c.category, &c.custom, &c.filled)
		columns = append(columns, c)
		return err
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
WHERE a.attrelid = to_regclass($1::text) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum`, p.name)
	return columns, err
}

// alike returns the name of a table that differs in capital letters only, or "". Only on
// PostgreSQL are these two tables.
func alike(ctx context.Context, s server, q Queryer, p *plan) (name string) {
	if _, is := s.(postgres); !is || strings.Contains(p.table.Name, ".") {
		return ""
	}
	_ = query(ctx, q, func(rows *sql.Rows) error { return rows.Scan(&name) }, // only for a hint
		`SELECT relname::text FROM pg_class WHERE lower(relname) = lower($1::text) AND relkind IN ('r', 'p') AND pg_table_is_visible(oid)`, p.table.Name)
	return name
}

func (s postgres) fit(t value.Type, c *foundColumn, inKey bool) (f fit, instead string) {
	f, instead = s.conversion(t, c, inKey)
	f.money = c.base == "money" && isNumber(t.Kind)
	switch {
	case c.base == "character varying":
		_, f.max, _ = declared(c.full)
	case inKey && c.base == "bpchar": // char(n)
		f.trims = true
	}
	typ := c.base
	for _, rounds := range []string{"numeric", "time", "interval"} {
		if strings.HasPrefix(c.base, rounds) {
			typ = c.full
		}
	}
	column, want := "t."+s.quote(c.name), f.convert("u.want")
	switch {
	case c.base == "bpchar" && c.full != c.base: // the column cuts off spaces at the end
		f.same = column + "::text = " + want + "::" + c.full + "::text AND rtrim(" + column + "::text) = rtrim(" + want + "::text)"
	case c.base == "jsonb":
		f.same = column + " = " + want + "::jsonb"
	case typ != s.base(t): // compare texts, because some types can't be compared
		f.same = column + "::text = " + want + "::" + typ + "::text"
	}
	return f, instead
}

// conversion returns how values are sent and read. If the column accepts no value, it also returns the
// type that the mapping should have.
func (postgres) conversion(t value.Type, c *foundColumn, inKey bool) (f fit, instead string) {
	asText := fit{text: true, cast: c.base, read: c.base == "bpchar" || strings.Contains("BDN", c.category)}
	if inKey && c.category == "E" {
		asText.has = "v = ANY (enum_range(NULL::" + c.base + ")::text[])"
	}
	natural := naturalType(c.base)
	switch _, size, _ := declared(c.full); {
	case inKey && t.Kind == value.UUID && c.category == "S" && size == 32: // with its dashes, a UUID would find no row
		return asText, "text"
	case c.category == "S" && t.Kind != value.Bytes: // a text column accepts everything
		if t.Kind == value.Text && (c.base == "text" || c.base == "character varying") || t.Kind != value.Text && !inKey {
			return fit{}, ""
		}
		return asText, "" // a text equals no UUID and no number
	case t.Kind == value.Text && natural != "bytes":
		if inKey && (natural == "int64" || natural == "uuid" || natural == "date") {
			return asText, natural // 7 and 07 would be one row
		}
		return asText, ""
	case c.custom && t.Kind == value.Bytes: // a type of an extension may accept bytes
		return fit{}, ""
	case c.custom:
		return asText, ""
	}
	switch t.Kind {
	case value.Bool:
		if natural == "int64" || c.base == "numeric" {
			return fit{cast: "integer"}, ""
		}
	case value.Timestamp:
		switch c.base {
		case "timestamp without time zone", "date", "time without time zone":
			return fit{utc: true}, ""
		case "time with time zone":
			return fit{}, ""
		}
	case value.Date:
		if strings.HasPrefix(c.base, "timestamp ") {
			return fit{}, ""
		}
	case value.Int64, value.Uint64, value.Decimal, value.Float64:
		if inKey && t.Kind == value.Uint64 && natural == "int64" { // a numeric can't use an index on integers
			return fit{cast: "bigint", has: "v <= 9223372036854775807"}, ""
		}
		if c.category == "N" {
			return fit{}, ""
		}
		if natural == "json" {
			return asText, ""
		}
	}
	if natural == t.Kind.String() {
		return fit{}, ""
	}
	return fit{}, natural
}

// vague finds the types that have several spellings of a value, or ignore a part of it. It lists the
// few types that do not.
func (s postgres) vague(p *plan, t value.Type, c *foundColumn) (why, change string, isWritten bool) {
	column := s.quote(c.name)
	alter := "ALTER TABLE " + p.name + " ALTER COLUMN " + column + " TYPE "
	isText := t.Kind == value.Text
	switch {
	case isText && c.category != "E" && !slices.Contains([]string{"text", "character varying", "bpchar"}, c.base),
		isNumber(t.Kind) && (c.base == "real" || c.base == "double precision"):
		alter += s.columnType(t, true)
		if c.base == "inet" { // as a text, an address has /32 at its end
			alter += " USING abbrev(" + column + ")"
		}
		return fmt.Sprintf("is of the type %s, for which keys that differ can be equal", c.typ), alter, !isText || c.category == "S"
	case isText && c.collate != "":
		return fmt.Sprintf(`has the collation %q, for which texts that differ can be equal`, c.collate), alter + c.typ + ` COLLATE "C"`, false
	}
	return "", "", false
}

// naturalType returns the type that a mapping should have for a column.
func naturalType(base string) string {
	switch base {
	case "smallint", "integer", "bigint":
		return "int64"
	case "numeric", "money":
		return "decimal(p,s)"
	case "real", "double precision":
		return "float64"
	case "boolean":
		return "bool"
	case "bytea":
		return "bytes"
	case "json", "jsonb":
		return "json"
	case "timestamp with time zone", "timestamp without time zone":
		return "timestamp"
	case "date", "uuid":
		return base
	}
	return "text"
}
