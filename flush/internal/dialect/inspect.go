package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// inspectOnce adds the table's indexes and other problems to f, unless it has them.
func (db *DB) inspectOnce(ctx context.Context, q Queryer, p *plan, f *found) error {
	if f.isInspected {
		return nil
	}
	f.isInspected = true
	return db.server.inspect(ctx, q, p, f)
}

// inspect reads the catalogs, which find a table along the search path.
func (postgres) inspect(ctx context.Context, q Queryer, p *plan, f *found) error {
	// ON CONFLICT can use only such an index.
	return query(ctx, q, f.scanIndexed, `SELECT c.relname::text, coalesce(a.attname::text, ''), i.indisprimary
FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
  CROSS JOIN LATERAL unnest(i.indkey::int2[]) WITH ORDINALITY AS k(attnum, n)
  LEFT JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum
WHERE i.indrelid = to_regclass($1::text) AND i.indisunique AND i.indisvalid AND i.indimmediate AND i.indpred IS NULL
  AND k.n <= i.indnkeyatts ORDER BY c.relname, k.n`, p.name)
}

func (f *found) scanIndexed(rows *sql.Rows) error {
	var index, column string
	var primary bool
	if err := rows.Scan(&index, &column, &primary); err != nil {
		return err
	}
	f.addIndexed(index, column, primary)
	return nil
}

// keyKind returns the kind of a key column, or 0 for other columns.
func keyKind(p *plan, s server, name string) value.Kind {
	for _, c := range p.table.Key {
		if s.sameName(c.Name, name) {
			return c.Type.Kind
		}
	}
	return 0
}

// inspect reads information_schema, for the table's database or the session's.
func (s mysql) inspect(ctx context.Context, q Queryer, p *plan, f *found) error {
	err := query(ctx, q, f.scanIndexed, `SELECT INDEX_NAME, concat(coalesce(COLUMN_NAME, 'an expression'), coalesce(concat('(', SUB_PART, ')'), '')), INDEX_NAME = 'PRIMARY'
FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ? AND NON_UNIQUE = 0
ORDER BY INDEX_NAME, SEQ_IN_INDEX`+allRows, p.place()...)
	if err != nil {
		return err
	}
	return s.checkEngine(ctx, q, p, f)
}

// exact reports whether a collation compares all bytes. A column of bytes has no collation.
func exact(collation string) bool {
	return collation == "" || collation == "binary" ||
		strings.HasSuffix(collation, "_nopad_bin") || strings.HasSuffix(collation, "_0900_bin")
}

// checkEngine refuses tables without transactions.
func (s mysql) checkEngine(ctx context.Context, q Queryer, p *plan, f *found) error {
	return query(ctx, q, func(rows *sql.Rows) error {
		var engine string
		if err := rows.Scan(&engine); err != nil {
			return err
		}
		if !strings.EqualFold(engine, "InnoDB") {
			f.others = append(f.others, fmt.Errorf("the table %q is of the engine %q, which has no transactions such as the fence needs: ALTER TABLE %s ENGINE=InnoDB",
				p.table.Name, engine, p.name))
		}
		return nil
	}, `SELECT coalesce(ENGINE, '') FROM information_schema.TABLES
WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ?`, p.place()...)
}

// columns reads a pragma as a table. It also returns the columns of a view, which have no place in a
// key. A primary key without an index is the rowid, which SQLite fills.
func (sqlite) columns(ctx context.Context, q Queryer, p *plan) ([]foundColumn, error) {
	var columns []foundColumn
	err := query(ctx, q, func(rows *sql.Rows) error {
		var c foundColumn
		err := rows.Scan(&c.name, &c.typ, &c.notNull, &c.computed, &c.place, &c.view, &c.filled)
		columns = append(columns, c)
		return err
	}, `SELECT name, type, "notnull" AND hidden = 0, hidden IN (2, 3), pk,
  EXISTS (SELECT 1 FROM sqlite_schema AS s WHERE s.type = 'view' AND lower(s.name) = lower(?1)),
  upper(coalesce(dflt_value, 'NULL')) <> 'NULL' OR (pk = 1 AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk'))
FROM pragma_table_xinfo(?1)`, p.table.Name)
	return columns, err
}

// fit returns nothing: a column takes every value, or a STRICT table refuses it by itself.
func (sqlite) fit(value.Type, *foundColumn, bool) (fit, string) { return fit{}, "" }

// vague finds the types of floats, which round large numbers. inspectIndexes checks collations.
func (sqlite) vague(_ *plan, t value.Type, c *foundColumn) (why, change string, isWritten bool) {
	if t.Kind == value.Int64 && hasRealAffinity(c.typ) {
		return "is of the type " + c.typ + ", for which keys that differ can be equal", "it must be INTEGER", true
	}
	return "", "", false
}

func (s sqlite) inspect(ctx context.Context, q Queryer, p *plan, f *found) error {
	f.primary = make([]string, len(f.columns))
	for _, c := range f.columns {
		if c.place > 0 {
			f.primary[c.place-1] = c.name
		}
	}
	f.primary = slices.DeleteFunc(f.primary, func(name string) bool { return name == "" })
	for _, c := range p.columns {
		has := f.column(s, c.Name)
		if has == nil || !numeric(has.typ) || !changesAsNumber(c.Type) || p.table.checksNumerals(c) {
			continue
		}
		f.others = append(f.others, fmt.Errorf("the column %q of the table %q is %s, which would make numbers of %s: write a type for numbers of up to 15 digits in the mapping, or map another column, which must be TEXT",
			c.Name, p.table.Name, has.typ, c.Type))
	}
	return s.inspectIndexes(ctx, q, p, f)
}

func (s sqlite) inspectIndexes(ctx context.Context, q Queryer, p *plan, f *found) error {
	vague := make(map[string]error) // why an index can take different keys as equal
	primary := ""
	collations := make(map[string][]string) // of the columns of each index
	err := query(ctx, q, func(rows *sql.Rows) error {
		var index, column, collation, origin string
		if err := rows.Scan(&index, &column, &collation, &origin); err != nil {
			return err
		}
		if keyKind(p, s, column) == value.Text && !strings.EqualFold(collation, "BINARY") {
			vague[index] = fmt.Errorf("the key column %q of the table %q has the collation %s in its index, for which keys that differ can be equal: %s",
				column, p.table.Name, collation, ownTable)
		}
		collations[index] = append(collations[index], collation)
		if origin == "pk" {
			primary = index
			return nil
		}
		f.addIndexed(index, column, false)
		return nil
	}, `SELECT l.name, coalesce(x.name, ''), x.coll, l.origin FROM pragma_index_list(?) AS l, pragma_index_xinfo(l.name) AS x
WHERE l."unique" AND NOT l.partial AND x.key ORDER BY l.seq, x.seqno`, p.table.Name)
	if err != nil {
		return err
	}
	if p.table.KeepsRows { // keys may share a row, and are compared as their index compares them
		for _, index := range slices.Concat(f.unique, []foundIndex{{primary, f.primary}}) {
			for i, collation := range collations[index.name] {
				if p.table.hasInKey(s, index.columns...) {
					f.column(s, index.columns[i]).collate = collation
				}
			}
		}
		return nil
	}
	if vague[primary] != nil {
		f.vague = append(f.vague, vague[primary])
	}
	// ON CONFLICT needs an index that tells all keys apart.
	f.unique = slices.DeleteFunc(f.unique, func(index foundIndex) bool { return vague[index.name] != nil })
	return nil
}

// changesAsNumber reports whether a column for numbers would change some values of the type. A
// date or a UUID is no number, and a number of up to 15 digits stays the same.
func changesAsNumber(t value.Type) bool {
	switch t.Kind {
	case value.Text, value.JSON, value.Uint64:
		return true
	case value.Decimal:
		return t.Precision > 15
	}
	return false
}

// numeric reports whether SQLite gives a column of this declared type an affinity to numbers.
func numeric(declared string) bool {
	upper := strings.ToUpper(declared)
	has := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(upper, part) })
	}
	switch {
	case has("INT"):
		return true
	case has("CHAR", "CLOB", "TEXT", "BLOB"), declared == "", upper == "ANY":
		return false
	}
	return true
}

// hasRealAffinity reports whether SQLite makes floats of the numbers in a column of this declared type.
func hasRealAffinity(declared string) bool {
	typ := strings.ToUpper(declared)
	isFloat := slices.ContainsFunc([]string{"REAL", "FLOA", "DOUB"}, func(part string) bool { return strings.Contains(typ, part) })
	return isFloat && numeric(typ) && !strings.Contains(typ, "INT")
}
