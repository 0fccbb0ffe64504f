package dialect

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// found has the database's answers about a table.
type found struct {
	columns []foundColumn // none if there is no such table
	traits  map[trait][]string
	session mysqlSession
	primary []string     // the columns of the primary key, in its order
	unique  []foundIndex // the other unique indexes
	vague   []error      // why an index can take different keys as equal
	others  []error      // other problems
}

type foundIndex struct {
	name    string
	columns []string
}

// Probe returns why rows can't be written to the table, and the remedy: the table or a column is
// missing; a column that is not mapped has to be set; a column accepts no value, or none of the mapping's
// type; the primary key is not exactly Key; or different keys would have one row, because a key column
// ignores case, spaces or the spelling. On MySQL and MariaDB, a second unique index is also a reason,
// because an upsert reacts to any of them.
func (db *DB) Probe(ctx context.Context, q Queryer, t *Table) error {
	p, f, err := db.look(ctx, q, t)
	if err != nil {
		return err
	}
	return db.WithSettings(ctx, q, func(q Queryer) error { return db.probeFound(ctx, q, p, f) })
}

func (db *DB) probeFound(ctx context.Context, q Queryer, p *plan, f *found) error {
	t := p.table
	if len(f.columns) == 0 {
		if other := alike(ctx, db.server, q, p); other != "" {
			return fmt.Errorf("there is no table %q, but %q: names differ in capital letters; write it like that in the mapping", t.Name, other)
		}
		return fmt.Errorf("there is no table %q that this user may see; it can be made with\n%s", t.Name, db.CreateTable(t))
	}
	if f.columns[0].view {
		return fmt.Errorf("%q is a view, or a table of another server: name the table behind it in the mapping", t.Name)
	}
	if err := db.server.inspect(ctx, q, p, f); err != nil {
		return fmt.Errorf("look at the table %q: %w", t.Name, err)
	}
	unfit := slices.DeleteFunc(db.unfit(p, f, len(p.columns)), isVagueKey) // Losses reports these
	errs := slices.Concat(db.missing(p, f), unfit, f.vague, f.others, db.unset(p, f))
	errs = append(errs, db.checkVersion(p, f), db.checkIndexes(t, f))
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return db.try(ctx, q, p)
}

// ProbeKeys returns why the table can't tell all keys apart: different keys would have one row, whose key
// may be read in another spelling than on Redis.
func (db *DB) ProbeKeys(ctx context.Context, q Queryer, t *Table) error {
	p, f, err := db.look(ctx, q, t)
	if err != nil {
		return err
	}
	if err := db.server.inspect(ctx, q, p, f); err != nil {
		return fmt.Errorf("look at the table %q: %w", t.Name, err)
	}
	return errors.Join(slices.Concat(db.unfit(p, f, len(t.Key)), f.vague)...)
}

// try checks that this user may read the columns, which the catalogs do not show reliably. It
// reads no rows. Its result always has the same column, so no driver's cached plan becomes
// invalid when the table changes.
func (db *DB) try(ctx context.Context, q Queryer, p *plan) error {
	rows, err := q.QueryContext(ctx, "SELECT count(*) FROM (SELECT "+list(p.names)+", "+db.server.quote(VersionColumn)+
		" FROM "+p.name+" LIMIT 0) AS probe")
	if err != nil {
		return fmt.Errorf("read the table %q: %w", p.table.Name, err)
	}
	return each(rows, func(*sql.Rows) error { return nil })
}

// ProbeWrite returns the database's error if it would refuse every row of this user: a right is
// missing, or the table has rules. It asks for the plan of the statement, and writes nothing.
func (db *DB) ProbeWrite(ctx context.Context, q Queryer, t *Table) error {
	return db.withPlan(ctx, q, t, "write to", func(q Queryer, p *plan) error {
		text, args := "", make([]any, p.width)
		switch s := db.server.(type) {
		case postgres:
			text = "EXPLAIN " + s.upsertText(p)
			for i := range p.columns {
				args[i] = "{}"
			}
			args[p.width-1] = int64(0)
		case mysql:
			text = s.upsertText(p, "EXPLAIN INSERT", 1)
		default:
			return nil
		}
		return query(ctx, q, func(*sql.Rows) error { return nil }, text, args...)
	})
}

// missing returns an error for each column that the table lacks.
func (db *DB) missing(p *plan, f *found) []error {
	var errs []error
	for i, c := range p.columns {
		alike := slices.IndexFunc(f.columns, func(has foundColumn) bool { return strings.EqualFold(has.name, c.Name) })
		switch {
		case f.column(db.server, c.Name) != nil:
		case alike >= 0:
			errs = append(errs, fmt.Errorf("the table %q has no column %q, but %q: names differ in capital letters; write it like that in the mapping",
				p.table.Name, c.Name, f.columns[alike].name))
		case i < len(p.table.Key):
			errs = append(errs, fmt.Errorf("the table %q has no column %q, which is in the mapping's key", p.table.Name, c.Name))
		default:
			c.NotNull = false // the table may have rows
			errs = append(errs, db.lacks(p, c.Name, db.definition(c, false)))
		}
	}
	if f.column(db.server, VersionColumn) == nil {
		errs = append(errs, db.lacks(p, VersionColumn, db.versionDefinition()))
	}
	return errs
}

func (db *DB) lacks(p *plan, column, definition string) error {
	return fmt.Errorf("the table %q has no column %q: ALTER TABLE %s ADD COLUMN %s", p.table.Name, column, p.name, definition)
}

// checkVersion checks that a version fits into its column: even the first one needs more than 32
// bits. SQLite's integers all have 64.
func (db *DB) checkVersion(p *plan, f *found) error {
	c := f.column(db.server, VersionColumn)
	if _, is := db.server.(sqlite); is || c == nil {
		return nil
	}
	typ := strings.ToLower(c.typ)
	for _, wide := range []string{"bigint", "numeric", "decimal"} {
		if strings.HasPrefix(typ, wide) {
			return nil
		}
	}
	return fmt.Errorf("the column %q of the table %q is of the type %s, and has to be BIGINT", c.name, p.table.Name, c.typ)
}

// unset returns an error for each column that every new row has to set, but that is not mapped.
func (db *DB) unset(p *plan, f *found) []error {
	var errs []error
	for _, c := range db.unmapped(p, f) {
		if c.notNull && !c.filled {
			errs = append(errs, fmt.Errorf("the column %q of the table %q is NOT NULL, has no default and is not mapped: the flush makes and deletes whole rows, and could write none; map the column if Redis has its value, or %s",
				c.name, p.table.Name, ownTable))
		}
	}
	return errs
}

// checkIndexes checks that a unique index has exactly the key's columns, in the same order. In
// another order, a walk through the table by key would sort all of it for each page.
func (db *DB) checkIndexes(t *Table, f *found) error {
	var key []string
	for _, c := range t.Key {
		key = append(key, c.Name)
	}
	if slices.EqualFunc(f.primary, key, db.server.sameName) {
		return nil
	}
	// On other databases, an upsert names the columns of its index, which need not be the primary key.
	if _, first := db.server.(mysql); !first {
		for _, index := range f.unique {
			if slices.EqualFunc(index.columns, key, db.server.sameName) {
				return nil
			}
		}
	}
	has := "no primary key"
	if len(f.primary) > 0 {
		has = "the primary key (" + strings.Join(f.primary, ", ") + ")"
	}
	return fmt.Errorf("the table %q has %s, and the mapping has the key (%s): they must be the same, in the same order; change the key of the mapping, or %s",
		t.Name, has, strings.Join(key, ", "), ownTable)
}

// column returns the column with this name, or nil.
func (f *found) column(s server, name string) *foundColumn {
	for i := range f.columns {
		if s.sameName(f.columns[i].name, name) {
			return &f.columns[i]
		}
	}
	return nil
}

// addIndexed notes one column of a unique index. The columns come index by index, in order.
func (f *found) addIndexed(index, column string, primary bool) {
	if primary {
		f.primary = append(f.primary, column)
		return
	}
	if n := len(f.unique); n == 0 || f.unique[n-1].name != index {
		f.unique = append(f.unique, foundIndex{name: index})
	}
	last := &f.unique[len(f.unique)-1]
	last.columns = append(last.columns, column)
}
