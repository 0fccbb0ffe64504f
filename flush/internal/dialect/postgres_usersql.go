package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// User SQL runs on PostgreSQL in two stages. bindStatements finds a cast for each parameter with which the server
// accepts the statements. run then sends them row by row, or wraps them in a PL/pgSQL loop for a large batch.

// A postgresBinding has the user's statements with a cast for each parameter.
type postgresBinding struct {
	postgres
	user  *Statements
	tag   tag          // the SQL comment that identifies the statements to caches: random, or a hash of the schema
	texts []string     // the SQL of each statement, including its casts
	casts []castChoice // by statement

	// loop caches the result of buildLoop. It is only set if every parameter has a cast, because an inferred type
	// can change when a table is altered.
	loop atomic.Pointer[string]
}

func (s postgres) bindStatements(ctx context.Context, tx preparer, user *Statements, last binding) (_ binding, err error) {
	b := &postgresBinding{user: user, casts: make([]castChoice, len(user.parsed))}
	if last != nil {
		copy(b.casts, last.(*postgresBinding).casts)
	}
	b.tag, err = chooseTag(ctx, tx, user.parsed)
	if err != nil {
		return nil, err
	}
	b.texts, err = user.bindEach(func(i int, _ *usersql.Statement) (string, error) { return b.bindCasts(ctx, tx, i) })
	if err != nil {
		return nil, err
	}
	return b, nil
}

// These match the output of EXPLAIN for a serial column's default, and for a write through postgres_fdw.
var (
	plannedSequence = regexp.MustCompile(`nextval\('((?:[^']|'')+)'::regclass\)`)
	plannedRemote   = regexp.MustCompile(`Remote SQL: (INSERT|UPDATE|DELETE) `)
)

// probe checks the privileges for statement i. EXPLAIN checks those on tables and functions. Those on sequences
// and procedures are only enforced at run time, so they are queried separately.
func (b *postgresBinding) probe(ctx context.Context, tx preparer, i int) error {
	stmt := b.user.parsed[i]
	if stmt.At(stmt.Verb).Is("CALL") {
		name := stmt.QualifiedName(stmt.Verb + 1).Name
		denied := fmt.Errorf("the procedure %s %w by this user: GRANT EXECUTE ON PROCEDURE %[1]s", name, errUnusable)
		// The name may be overloaded, so the query returns a row only if the user can execute none of its procedures.
		const text = "SELECT 1 FROM pg_proc WHERE lower(proname) = lower($1::text) HAVING NOT bool_or(has_function_privilege(oid, 'EXECUTE'))"
		return query(ctx, tx, failWith(denied), text, name)
	}
	plan, err := b.readPlan(ctx, tx, i)
	if err != nil {
		return err
	}
	if plannedRemote.MatchString(plan) {
		return fmt.Errorf("a foreign table %w, because it commits separately: write to a local table", errUnusable)
	}
	for _, match := range plannedSequence.FindAllStringSubmatch(plan, -1) {
		name := strings.ReplaceAll(match[1], "''", "'")
		denied := fmt.Errorf("the sequence %s %w by this user: GRANT USAGE ON SEQUENCE %[1]s", name, errUnusable)
		err := query(ctx, tx, failWith(denied), "SELECT 1 WHERE NOT has_sequence_privilege($1::text, 'USAGE, UPDATE')", name)
		if err != nil {
			return err
		}
	}
	return nil
}

// readPlan returns the output of EXPLAIN for statement i, with NULL for every parameter. It returns "" if a domain or
// a function rejects NULL.
func (b *postgresBinding) readPlan(ctx context.Context, tx Queryer, i int) (string, error) {
	if _, err := tx.ExecContext(ctx, "SAVEPOINT lockkeeper_plan"); err != nil {
		return "", err
	}
	lines, err := queryColumn[string](ctx, tx, "EXPLAIN (VERBOSE) "+b.tag.appendTo(b.texts[i]), make([]any, len(b.casts[i]))...)
	if err == nil {
		return strings.Join(lines, "\n"), nil
	}
	if b.classify(err, b.guessCode(err)) != BadRow {
		return "", err
	}
	_, err = tx.ExecContext(ctx, "ROLLBACK TO lockkeeper_plan")
	return "", err
}

// run executes the statements for each row. A large batch runs in a PL/pgSQL loop if possible, to save round trips.
func (b *postgresBinding) run(ctx context.Context, tx *sql.Tx, rows [][]any, _ Locking) (err error) {
	r := &postgresRun{
		statementRun: statementRun{Statements: b.user, tx: tx, encode: b.encodeArgument},
		casts:        b.casts,
	}
	// The loop iterates over arrays of parameter values, so it needs at least one parameter. Its types are fixed, so
	// it can't switch to numeric for a number that exceeds a bigint.
	mayLoop := len(rows) >= minCombinedRows && len(r.params) > 0 && !slices.ContainsFunc(rows, exceedsBigint)
	if loop := b.loop.Load(); loop != nil && mayLoop {
		if err := r.runLoops(ctx, *loop, rows); err != nil {
			b.loop.Store(nil) // the next batch builds a new loop
			return err
		}
		return nil
	}
	if b.tag != randomTag { // the tag is a hash of the schema, which may have changed since the statements were bound
		r.tag, err = readSchemaTag(ctx, tx, r.parsed)
		if err != nil {
			return err
		}
	}
	return r.withPrepared(ctx, b.texts, func() error {
		if !mayLoop {
			return r.runRows(ctx, rows)
		}
		return b.runNewLoop(ctx, r, rows)
	})
}

// runNewLoop builds a PL/pgSQL loop from the prepared statements, runs it, and caches it if possible. If the
// statements can't run in a loop, it sends them row by row.
func (b *postgresBinding) runNewLoop(ctx context.Context, r *postgresRun, rows [][]any) error {
	loop, ok, err := r.buildLoop(ctx)
	if err != nil {
		return err
	}
	if !ok {
		return r.runRows(ctx, rows)
	}
	if err := r.runLoops(ctx, loop, rows); err != nil {
		return err
	}
	hasInferredType := slices.Contains(slices.Concat(b.casts...), noCast)
	if !hasInferredType {
		b.loop.Store(&loop)
	}
	return r.checkSchema(ctx)
}

// A postgresRun executes a binding's statements in one transaction.
type postgresRun struct {
	statementRun
	casts []castChoice
}

// runRows sends each statement by itself. They run in the database's own time zone, as the application's do.
func (r *postgresRun) runRows(ctx context.Context, rows [][]any) error {
	if !r.staysInUTC() {
		if _, err := r.tx.ExecContext(ctx, postgresFacts.localZoneSQL); err != nil {
			return err
		}
	}
	if err := r.runRowByRow(ctx, rows, r.execWithNumerics); err != nil {
		return err
	}
	if err := r.checkSchema(ctx); err != nil {
		return err
	}
	return r.db.ApplySettings(ctx, r.tx) // restore the settings for the rest of the transaction
}

// staysInUTC reports whether the statements run in UTC instead of the database's time zone. Any other zone would
// shift a timestamptz parameter that is stored in a column without a time zone. If a statement reads the clock, however,
// the database's zone takes priority, so that it sees the same local time as the application.
func (r *postgresRun) staysInUTC() bool {
	if !slices.Contains(slices.Concat(r.casts...), "::timestamptz") {
		return false
	}
	return !slices.ContainsFunc(r.parsed, func(stmt *usersql.Statement) bool {
		return stmt.Has("NOW", "CURRENT_DATE", "CURRENT_TIME", "CURRENT_TIMESTAMP", "LOCALTIME", "LOCALTIMESTAMP",
			"CLOCK_TIMESTAMP", "STATEMENT_TIMESTAMP", "TRANSACTION_TIMESTAMP")
	})
}

// execWithNumerics runs statement i for one row. If the row has a number that is too large for a bigint, it prepares
// a separate statement that casts this parameter to numeric.
func (r *postgresRun) execWithNumerics(ctx context.Context, i int, row, args []any) error {
	if !exceedsBigint(row) {
		return r.execStatement(ctx, i, row, args)
	}
	casts := slices.Clone(r.casts[i])
	for n, param := range r.parsed[i].Params {
		if casts[n] == "::bigint" && exceedsBigint(row[param:param+1]) {
			casts[n] = "::numeric"
		}
	}
	_, err := execPrepared(ctx, r.tx, r.tag.appendTo(renderWithCasts(r.parsed[i], "$", casts, 0)), args)
	if isTypeError(err) {
		return fmt.Errorf("%w: a number is too large for a bigint: %w", errValue, err)
	}
	return err
}
