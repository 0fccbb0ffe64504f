package dialect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// ProbeClaim checks that the database user may update the fencing claims in lockkeeper_fence.
func (db *DB) ProbeClaim(ctx context.Context, q Queryer) error {
	// If the database allows only one writer, the UPDATE would block on the active worker's transaction.
	if db.server.facts().hasOneWriter {
		return nil
	}
	_, err := q.ExecContext(ctx, "UPDATE lockkeeper_fence SET epoch = epoch WHERE 1 = 0")
	return err
}

// Probe checks that the table can be written, and returns each problem with a hint. It detects missing tables and
// columns, required columns that aren't mapped, column types that can't store or merge the mapping's values, and
// tables without transactions.
//
// A mirror also needs a unique index on exactly the key columns. A key column that ignores case, spaces or the
// format is writable, so Losses reports it instead.
func (db *DB) Probe(ctx context.Context, q Queryer, t *Table) error {
	p, err := db.refreshPlanWithIndexes(ctx, q, t)
	if err != nil {
		return err
	}
	return db.WithSettings(ctx, q, func(q Queryer) error { return db.probeTable(ctx, q, p) })
}

func (db *DB) probeTable(ctx context.Context, q Queryer, p *plan) error {
	if !p.exists() {
		return db.explainMissingTable(ctx, q, p)
	}
	if p.isView() {
		return fmt.Errorf("%q is a view or a foreign table: use the underlying table in the mapping", p.table.Name)
	}
	if err := checkTableSchema(p); err != nil {
		return err
	}
	return probeRead(ctx, q, p)
}

// explainMissingTable returns an ErrNoTable that suggests either a similar name or a CREATE TABLE statement.
func (db *DB) explainMissingTable(ctx context.Context, q Queryer, p *plan) error {
	name := p.table.Name
	if similar := p.server.findSimilarTable(ctx, q, name); similar != "" {
		return fmt.Errorf("%w %q: did you mean %q? Names are case-sensitive", ErrNoTable, name, similar)
	}
	existing, _ := db.ListTables(ctx, q) // on error, there is no suggestion
	if p.table.Write == Update {
		return explainMissingUpdateTable(name, existing)
	}
	if similar := setting.Similar(name, existing); similar != "" && similar != name {
		return fmt.Errorf("%w %q; if you meant %q, write table: %q in the mapping; otherwise, create the table",
			ErrNoTable, name, similar, similar)
	}
	return fmt.Errorf("%w %q visible to this database user: check its name and the database URL; if it is new, create it with\n%s",
		ErrNoTable, name, db.CreateTable(p.table))
}

// explainMissingUpdateTable never suggests creating the table. A new table would have no rows to update, so the mapping
// would drop or park every value.
func explainMissingUpdateTable(name string, existing []string) error {
	const reason = "write: update needs the table that already has the rows"

	// Frameworks add prefixes, as in wp_posts and blog_article.
	candidates := lists.Filter(existing, func(table string) bool {
		return strings.HasSuffix(strings.ToLower(table), "_"+strings.ToLower(name))
	})
	if similar := setting.Similar(name, existing); len(candidates) == 0 && similar != "" && similar != name {
		candidates = []string{similar}
	}
	if len(candidates) == 0 {
		return fmt.Errorf("%w %q visible to this database user; %s: check its name, any prefix and the database URL",
			ErrNoTable, name, reason)
	}

	const maxCandidates = 3
	quoted := lists.Map(lists.Head(candidates, maxCandidates), strconv.Quote)
	return fmt.Errorf("%w %q; %s: if you meant %s, use that name in the mapping",
		ErrNoTable, name, reason, strings.Join(quoted, " or "))
}

// ProbeKeys returns an error if different Redis keys could share a row, as user:Ann and user:ann do if the key
// column ignores case. Deleting the row for one of them would then affect both.
func (db *DB) ProbeKeys(ctx context.Context, q Queryer, t *Table) error {
	p, err := db.refreshPlanWithIndexes(ctx, q, t)
	if err != nil {
		return err
	}

	// Either a key column or an index on it may treat different values as equal.
	errs := checkColumnTypes(p, len(t.Key))
	errs = append(errs, p.ambiguousIndexes...)
	return errors.Join(errs...)
}

// ProbeWrite returns an error if the database would reject every row, because of a missing privilege or a rule on
// the table. It only runs EXPLAIN.
func (db *DB) ProbeWrite(ctx context.Context, q Queryer, t *Table) error {
	if _, err := db.refreshPlan(ctx, q, t); err != nil {
		return err
	}

	return db.withPlan(ctx, q, t, "write to", func(q Queryer, p *plan) error {
		if t.IsMirror() {
			// A mirror's DELETE isn't checked, because it never runs if nothing is removed from Redis.
			upsert := writeStatements(p)[0]
			return p.server.checkPrivileges(ctx, q, upsert)
		}

		if err := probeWritePrivileges(ctx, q, p, t); err != nil {
			return err
		}
		if err := checkSequenceAccess(p, t); err != nil {
			return err
		}
		return p.schemaErr // nil unless the table's definition rules out every write
	})
}

// probeWritePrivileges checks the privileges for each statement that a write runs, including its lookup.
func probeWritePrivileges(ctx context.Context, q Queryer, p *plan, t *Table) error {
	texts := writeStatements(p)
	if len(t.Key) > 0 {
		lookUpOneKey := p.server.lookUpSQL(p.lookupPlan(), 1, p.lookupLock())
		texts = append(texts, lookUpOneKey)
	}

	for _, text := range texts {
		if err := p.server.checkPrivileges(ctx, q, text); err != nil {
			return fmt.Errorf("%w (the mapping requires the privileges %s)", err, commaList(t.requiredPrivileges()))
		}
	}
	return nil
}

// checkSequenceAccess checks that the user may use the sequences that fill the unmapped columns of a new row.
func checkSequenceAccess(p *plan, t *Table) error {
	if t.Write == Update {
		return nil
	}

	for _, c := range p.unmappedColumns() {
		if slices.Contains(p.traits[inaccessibleSequence], c.name) {
			return schemaError{fmt.Errorf("the database user can't generate values for column %q: "+
				"grant it USAGE on the column's sequence", c.name)}
		}
	}
	return nil
}

// probeRead checks that this user may read the columns, which the catalogs don't show reliably. It reads no rows.
// It selects count(*) because drivers cache prepared statements, which fail if a migration changes their result types.
func probeRead(ctx context.Context, q Queryer, p *plan) error {
	names := p.insertedNames()
	if p.table.KeepsRows {
		// Such a mapping only needs to read the columns of its lookup, which are just the key if it only inserts.
		names = p.lookupPlan().quotedColumns
	}
	if len(names) == 0 {
		return nil
	}

	text := "SELECT count(*) FROM (SELECT " + commaList(names) + " FROM " + p.quotedName + " LIMIT 0) AS probe"
	err := query(ctx, q, ignoreRow, text)
	return wrapError(fmt.Sprintf("read the table %q", p.table.Name), err)
}
