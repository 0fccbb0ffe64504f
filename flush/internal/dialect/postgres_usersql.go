package dialect

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A postgresBinding has the user's statements with a cast for each parameter.
type postgresBinding struct {
	postgres
	user  *Statements
	tag   tag
	texts []string
	casts []castChoice

	// loop is the last result of writeLoop, if each parameter has a cast. Its types then do not depend on the tables.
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
	b.texts, err = user.bindEach(func(i int, _ *usersql.Statement) (string, error) { return b.findCasts(ctx, tx, i) })
	return b, err
}

// findCasts returns the text of the i-th statement, with casts with which it prepares. It begins with the last choice,
// if there is one, because the server logs each failed attempt.
func (b *postgresBinding) findCasts(ctx context.Context, tx preparer, i int) (string, error) {
	one := b.user.parsed[i]
	search := castSearch{tx: tx, tag: b.tag, statement: one, seen: make(map[string]bool)}
	for n, param := range one.Params {
		search.possible = append(search.possible, possibleCasts(b.user.params[param]))
		search.casts = append(search.casts, search.possible[n][0])
	}
	copy(search.casts, b.casts[i])
	if _, err := tx.ExecContext(ctx, "SAVEPOINT lockkeeper_casts"); err != nil {
		return "", err
	}
	if err := search.tryCasts(ctx); err != nil {
		return "", err
	}
	b.casts[i] = search.casts
	_, err := tx.ExecContext(ctx, "RELEASE lockkeeper_casts")
	return writeCasts(one, "$", search.casts, 0), err
}

// possibleCasts returns the casts that a parameter can have, the best first. PostgreSQL needs one type for each, and
// no choice suits every statement: a date can be added to an integer but not to a bigint, for example.
//
// Without a cast, the server takes the type from the context, as for a literal in quotes. So a text fits an enum, and
// a time stays in UTC for a column without a zone. Numbers always have one, or 1.5 * 2 would be read as integers.
func possibleCasts(param Column) []string {
	own := "::" + postgresSentTypes[param.Type.Kind]
	switch param.Type.Kind {
	case value.Text:
		return []string{"", own}
	case value.Timestamp:
		if param.StoredIn != nil {
			return []string{"", "::timestamp", own}
		}
		return []string{"", own, "::timestamp"}
	case value.Int64, value.Uint64: // a numeric can't use an index on integers
		return []string{"::bigint", "::integer", "::smallint", "::text"}
	case value.Float64:
		return []string{own, "::numeric", "::real"}
	case value.Decimal:
		return []string{own, own + "::money"}
	case value.Bool:
		return []string{own, own + "::integer"}
	case value.JSON:
		return []string{own, "::jsonb", "::text"}
	case value.Date, value.UUID:
		return []string{own, "::text"}
	}
	return []string{own}
}

// A castChoice has a cast for each parameter of a statement.
type castChoice []string

// writeCasts returns the text for PostgreSQL, in which a parameter is prefix and its number. It pads the casts to a width.
func writeCasts(s *usersql.Statement, prefix string, casts castChoice, width int) string {
	n := 0
	return s.Rewrite(func(int, usersql.Token) string {
		n++
		return fmt.Sprintf("(%s%d%-*s)", prefix, n, width, casts[n-1])
	})
}

// A castSearch changes one cast at a time, and goes on from each change that leads to a new error about types.
type castSearch struct {
	tx        preparer
	tag       tag
	statement *usersql.Statement
	possible  [][]string
	casts     castChoice
	seen      map[string]bool // errors, with their positions
}

var namedParameter = regexp.MustCompile(`\B\$\d+`)

// tryCasts returns nil with the casts that it has found, or the error for those that it was called with.
func (c *castSearch) tryCasts(ctx context.Context) error {
	const castWidth = 20 // keeps the position of an error the same with any casts
	refusal := tryPrepare(ctx, c.tx, c.tag.appendTo(writeCasts(c.statement, "$", c.casts, castWidth)))
	if !isAboutTypes(refusal) {
		return refusal
	}
	if _, err := c.tx.ExecContext(ctx, "ROLLBACK TO lockkeeper_casts"); err != nil {
		return err
	}
	identity := refusal.Error() + errorField(refusal, "Position")
	if c.seen[identity] || len(c.seen) > 64+2*len(c.casts) {
		return refusal
	}
	c.seen[identity] = true
	named := namedParameter.FindString(refusal.Error())
	for i, current := range c.casts {
		if named != "" && named != fmt.Sprint("$", i+1) {
			continue
		}
		for _, cast := range c.possible[i][slices.Index(c.possible[i], current)+1:] {
			c.casts[i] = cast
			if err := c.tryCasts(ctx); !isAboutTypes(err) {
				return err
			}
		}
		c.casts[i] = current
	}
	return refusal
}

func isAboutTypes(err error) bool {
	return slices.Contains([]string{
		"42P18", "42P08", // indeterminate_datatype, ambiguous_parameter
		"42883", "42725", // undefined_function, ambiguous_function: also for operators
		"42804", "42846", // datatype_mismatch, cannot_coerce
	}, postgres{}.guessCode(err))
}

// What a plan says about the default of a serial column, and about a write through postgres_fdw.
var (
	plannedSequence = regexp.MustCompile(`nextval\('((?:[^']|'')+)'::regclass\)`)
	plannedRemote   = regexp.MustCompile(`Remote SQL: (INSERT|UPDATE|DELETE) `)
)

// probe checks the rights for a statement that prepares. The server checks those on tables and functions when
// it explains a statement, but those on sequences and procedures only when it runs one.
func (b *postgresBinding) probe(ctx context.Context, tx preparer, i int) error {
	one := b.user.parsed[i]
	if one.At(one.Verb).Is("CALL") {
		name := one.QualifiedName(one.Verb + 1).Name
		denied := fmt.Errorf("the procedure %s %w by this user: GRANT EXECUTE ON PROCEDURE %[1]s", name, errUnusable)
		return query(ctx, tx, failWith(denied), "SELECT 1 FROM pg_proc WHERE lower(proname) = lower($1::text) HAVING NOT bool_or(has_function_privilege(oid, 'EXECUTE'))", name)
	}
	plan, err := b.readPlan(ctx, tx, i)
	if err != nil {
		return err
	}
	if plannedRemote.MatchString(plan) {
		return fmt.Errorf("a table of another server %w, because it commits by itself: write to a table of this database", errUnusable)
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

// readPlan returns the plan for parameters that are NULL, or "" if a domain or a function refuses that.
func (b *postgresBinding) readPlan(ctx context.Context, tx Queryer, i int) (string, error) {
	if _, err := tx.ExecContext(ctx, "SAVEPOINT lockkeeper_plan"); err != nil {
		return "", err
	}
	lines, err := queryColumn[string](ctx, tx, "EXPLAIN (VERBOSE) "+b.tag.appendTo(b.texts[i]), make([]any, len(b.casts[i]))...)
	if err != nil && b.classify(err, b.guessCode(err)) == BadRow {
		_, err = tx.ExecContext(ctx, "ROLLBACK TO lockkeeper_plan")
	}
	return strings.Join(lines, "\n"), err
}

func (b *postgresBinding) run(ctx context.Context, tx *sql.Tx, rows [][]any, _ Locking) (err error) {
	r := &postgresRun{statementRun{Statements: b.user, tx: tx, encode: b.encodeArgument}, b.casts}
	mayLoop := len(rows) >= blockRows && len(r.params) > 0 && !slices.ContainsFunc(rows, exceedsBigint)
	if loop := b.loop.Load(); loop != nil && mayLoop {
		err := r.runLoops(ctx, *loop, rows)
		if err != nil {
			b.loop.Store(nil)
		}
		return err
	}
	if b.tag != "" { // that of the binding may be outdated
		r.tag, err = readSchemaTag(ctx, tx, r.parsed)
		if err != nil {
			return err
		}
	}
	return r.withPrepared(ctx, b.texts, func() error {
		if !mayLoop {
			return r.runRows(ctx, rows)
		}
		loop, err := r.writeLoop(ctx)
		switch {
		case err != nil:
			return err
		case loop == "":
			return r.runRows(ctx, rows)
		}
		if err := r.runLoops(ctx, loop, rows); err != nil {
			return err
		}
		if !slices.Contains(slices.Concat(b.casts...), "") {
			b.loop.Store(&loop)
		}
		return r.checkSchema(ctx)
	})
}

type postgresRun struct {
	statementRun
	casts []castChoice
}

// runRows sends each statement by itself. They run in the database's own time zone, as the application's do.
func (r *postgresRun) runRows(ctx context.Context, rows [][]any) error {
	if !r.staysInUTC() {
		if _, err := r.tx.ExecContext(ctx, postgresFacts.useLocalZone); err != nil {
			return err
		}
	}
	if err := r.runSingly(ctx, rows, r.execWithNumerics); err != nil {
		return err
	}
	if err := r.checkSchema(ctx); err != nil {
		return err
	}
	return r.db.ApplySettings(ctx, r.tx)
}

// checkSchema returns an error unless the tag is still right. The statements may have waited for a migration. The error
// is transient, since it has no code.
func (r *postgresRun) checkSchema(ctx context.Context) error {
	if r.tag == "" {
		return nil
	}
	now, err := readSchemaTag(ctx, r.tx, r.parsed)
	if err == nil && now != r.tag {
		return errors.New("a table, function or type was changed while the statements of sql ran")
	}
	return err
}

// staysInUTC reports whether another time zone would shift a parameter on its way into a column without a zone,
// while no statement reads the clock.
func (r *postgresRun) staysInUTC() bool {
	return slices.Contains(slices.Concat(r.casts...), "::timestamptz") && !slices.ContainsFunc(r.parsed, func(one *usersql.Statement) bool {
		return one.Has("NOW", "CURRENT_DATE", "CURRENT_TIME", "CURRENT_TIMESTAMP", "LOCALTIME", "LOCALTIMESTAMP",
			"CLOCK_TIMESTAMP", "STATEMENT_TIMESTAMP", "TRANSACTION_TIMESTAMP")
	})
}

// execWithNumerics is execStatement, with other casts for the numbers that a bigint can't hold.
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
	_, err := execPrepared(ctx, r.tx, r.tag.appendTo(writeCasts(r.parsed[i], "$", casts, 0)), args)
	if isAboutTypes(err) {
		return fmt.Errorf("%w: a number is too large for a bigint: %w", errValue, err)
	}
	return err
}

// writeLoop returns a DO block that runs the statements for many rows, or "" if PL/pgSQL can't do that. Each parameter
// becomes a variable of the same type. A block takes no arguments, so it reads them from settings of the transaction.
// It changes the time zone and restores the settings as runRows does.
func (r *postgresRun) writeLoop(ctx context.Context) (string, error) {
	var body strings.Builder
	for i, one := range r.parsed {
		types, canLoop, err := r.readParameterTypes(ctx, i)
		if err != nil || !canLoop || one.Has("LOOP") {
			return "", err
		}
		body.WriteString("DECLARE ")
		for n, param := range one.Params {
			fmt.Fprintf(&body, "lockkeeper_%d %s := lockkeeper_row.v%d; ", n+1, types[n], param)
		}
		text := writeCasts(one, "lockkeeper_", r.casts[i], 0)
		if one.At(one.Verb).Is("SELECT") || slices.ContainsFunc(one.Tokens, func(t usersql.Token) bool { return t.Depth == 0 && t.Is("RETURNING") }) {
			text = "FOR lockkeeper_result IN " + text + " LOOP END LOOP"
		}
		body.WriteString("BEGIN " + text + "; END;\n")
	}
	columns := make([]string, len(r.params))
	for i := range columns {
		columns[i] = fmt.Sprintf("unnest(current_setting('lockkeeper.v%d')::text[]) AS v%[1]d", i)
	}
	quote := "$loop$"
	if strings.Contains(body.String(), quote) {
		quote = "$loop" + rand.Text() + "$"
	}
	zone := ""
	if !r.staysInUTC() {
		zone = postgresFacts.useLocalZone + ";\n"
	}
	return "DO " + quote + "\n#variable_conflict use_column\nDECLARE lockkeeper_row record; lockkeeper_result record;\n" +
		"BEGIN " + zone + "FOR lockkeeper_row IN SELECT " + list(columns) + " LOOP\n" + body.String() + "END LOOP;\n" +
		"PERFORM" + strings.TrimPrefix(postgresSettings, "SELECT") + "; END " + quote, nil
}

// readParameterTypes asks about the i-th prepared statement. It can't be in a loop if the user may not use PL/pgSQL,
// or if it calls a procedure with output parameters.
func (r *postgresRun) readParameterTypes(ctx context.Context, i int) (types []string, canLoop bool, err error) {
	one, procedure := r.parsed[i], ""
	if one.At(one.Verb).Is("CALL") {
		procedure = one.QualifiedName(one.Verb + 1).Name
	}
	names, err := queryColumn[sql.NullString](ctx, r.tx, `SELECT format_type(p.type, -1) FROM pg_prepared_statements LEFT JOIN unnest(parameter_types) WITH ORDINALITY AS p(type, n) ON true
WHERE statement = $1::text AND EXISTS (SELECT FROM pg_language WHERE lanname = 'plpgsql' AND has_language_privilege(oid, 'USAGE'))
  AND NOT EXISTS (SELECT FROM pg_proc WHERE proname IN ($2::text::name, lower($2::text)::name) AND prorettype <> 'void'::regtype)
ORDER BY p.n`, r.sent[i], procedure)
	types = lists.Map(names, func(name sql.NullString) string { return name.String })
	return types, len(types) == max(1, len(one.Params)), err
}

func (r *postgresRun) runLoops(ctx context.Context, loop string, rows [][]any) error {
	return forEachGroup(rows, len(rows), maxArrayBytes, func(rows [][]any) error { return r.runLoop(ctx, loop, rows) })
}

// runLoop binds an array of each value to its setting, and runs the block.
func (r *postgresRun) runLoop(ctx context.Context, loop string, rows [][]any) error {
	settings, args := make([]string, len(r.params)), make([]any, len(r.params))
	var array []byte
	for i := range r.params {
		isUsed := slices.ContainsFunc(r.parsed, func(one *usersql.Statement) bool { return slices.Contains(one.Params, i) })
		array = array[:0]
		for _, row := range rows {
			if text, is := r.encode(row[i]).(string); is && isUsed {
				array = appendQuoted(append(array, ','), text)
			} else {
				array = append(array, ",NULL"...)
			}
		}
		settings[i], args[i] = fmt.Sprintf("set_config('lockkeeper.v%d', $%d::text, true) IS NULL", i, i+1), "{"+string(array[1:])+"}"
	}
	_, err := r.tx.ExecContext(ctx, "SELECT "+list(settings), args...)
	if err == nil {
		_, err = r.tx.ExecContext(ctx, loop)
	}
	return err
}

const schemaTagPrefix = "lockkeeper schema "

// chooseTag returns the tag for a new binding. Since 1.21, PgBouncer can keep each text prepared after it is closed, in a
// cache that it shares with the application. There, the tag has to stay the same. A prepared statement keeps the types of
// its parameters when a column is altered, so the tag is a hash of what these types depend on.
func chooseTag(ctx context.Context, tx preparer, statements []*usersql.Statement) (tag, error) {
	isKept, err := keepsClosedStatements(ctx, tx)
	if err != nil || !isKept {
		return "", err
	}
	return readSchemaTag(ctx, tx, statements)
}

// keepsClosedStatements reports whether a pooler keeps closed statements. Its trial stays in such a session, so it first
// looks for the statements that a worker has left there.
func keepsClosedStatements(ctx context.Context, tx preparer) (bool, error) {
	isKept, err := isPrepared(ctx, tx, "/* "+schemaTagPrefix)
	if err != nil || isKept {
		return isKept, err
	}
	trial := tag(rand.Text())
	if err := tryPrepare(ctx, tx, trial.appendTo("SELECT 1")); err != nil {
		return false, err
	}
	return isPrepared(ctx, tx, string(trial))
}

// isPrepared reports whether the session has a statement with a part in its text.
func isPrepared(ctx context.Context, tx Queryer, part string) (found bool, err error) {
	err = query(ctx, tx, scanInto(&found), "SELECT EXISTS (SELECT FROM pg_prepared_statements WHERE strpos(statement, $1::text) > 0)", part)
	return found, err
}

// namedObjects lists the columns, functions and types that a statement with some names can mean.
const namedObjects = `WITH named AS (SELECT unnest($1::text::name[]) AS name),
  schemas AS (SELECT oid FROM pg_namespace WHERE nspname = ANY (current_schemas(true)) OR nspname IN (SELECT name FROM named))
SELECT concat_ws(' ', attrelid, attname, atttypid) FROM named JOIN pg_class c ON relname = name JOIN pg_attribute ON attrelid = c.oid
  WHERE relnamespace IN (SELECT oid FROM schemas) AND attnum > 0
UNION SELECT p.oid::text FROM named JOIN pg_proc p ON proname = name WHERE pronamespace IN (SELECT oid FROM schemas)
UNION SELECT t.oid::text FROM named JOIN pg_type t ON typname = name WHERE typnamespace IN (SELECT oid FROM schemas)
ORDER BY 1`

// readSchemaTag returns the tag for a pooler that keeps statements.
func readSchemaTag(ctx context.Context, tx Queryer, statements []*usersql.Statement) (tag, error) {
	names := []byte("{NULL")
	for _, one := range statements {
		for _, t := range one.Tokens {
			if t.Kind == usersql.Word {
				names = appendQuoted(append(names, ','), strings.ToLower(t.Text))
			} else if t.Text[0] == '"' {
				names = appendQuoted(append(names, ','), t.Name())
			}
		}
	}
	objects, err := queryColumn[string](ctx, tx, namedObjects, string(names)+"}")
	hash := sha256.New()
	for _, object := range objects {
		fmt.Fprintln(hash, object)
	}
	return tag(fmt.Sprintf("%s%x", schemaTagPrefix, hash.Sum(nil)[:12])), err
}
