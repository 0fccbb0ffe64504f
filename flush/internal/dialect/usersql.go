package dialect

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// The statements in a mapping's sql setting go through three stages:
//
//  1. ParseStatements finds their :name parameters, without querying the database.
//  2. bind rewrites them for the current schema and session. The resulting binding is cached.
//  3. Run prepares and executes them for the rows of one transaction, using a statementRun.

// UnusedValues returns the names that the statements don't use in any database's syntax. It returns nil if there
// are no statements.
func UnusedValues(texts, names []string) []string {
	if len(texts) == 0 {
		return nil
	}
	used := make(map[string]bool)
	for _, stmt := range slices.Concat(parseInEverySyntax(texts, names)...) {
		for _, i := range stmt.Params {
			used[names[i]] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return used[name] })
}

// CheckStatements returns an error if the statements are invalid in every database's syntax. names lists the
// available parameters.
func CheckStatements(texts, names []string) error {
	hasBackticks := strings.Contains(strings.Join(texts, ""), "`")
	var reported error
	for _, known := range servers {
		syntax := &known.newServer().facts().syntax
		_, err := usersql.Parse(syntax, texts, names)
		if err == nil {
			return nil
		}

		// The most useful error comes from the database that the statements were written for. If they contain
		// backticks, that is probably one that quotes names with them.
		mayBeIntended := !hasBackticks || syntax.BacktickQuotes
		if mayBeIntended && reported == nil {
			reported = err
		}
	}
	return reported
}

// Statements are the user's own SQL of one mapping. They are safe for concurrent use.
type Statements struct {
	db     *DB
	params []Column
	parsed []*usersql.Statement
	bound  atomic.Pointer[timedBinding]
	rowKey atomic.Pointer[timedRowKey]

	hasPassedPolicies atomic.Bool // the last Run wasn't stopped by row-level security
}

// A binding is the user's statements in the form that is sent to the driver, which depends on the schema and the
// session.
type binding interface {
	probe(ctx context.Context, q preparer, i int) error // checks statement i without running it
	run(ctx context.Context, tx *sql.Tx, rows [][]any, locking Locking) error
	narrow(ctx context.Context, search *missingRowSearch) error // removes the keys whose rows exist
}

// A timedBinding is a cached binding. It expires after maxPlanAge, because the schema may have changed.
type timedBinding struct {
	binding
	boundAt     time.Time
	offsetRules []OffsetRule
}

// ParseStatements parses statements in which :name refers to one of params. It doesn't query the database.
func (db *DB) ParseStatements(texts []string, params []Column) (*Statements, error) {
	parsed, err := usersql.Parse(&db.server.facts().syntax, texts, columnNames(params))
	if err != nil {
		return nil, err
	}
	return &Statements{db: db, params: params, parsed: parsed}, nil
}

// Probe returns why the database would reject a statement whatever its values are. It runs none of them.
func (s *Statements) Probe(ctx context.Context, pool *sql.DB) error {
	if cached := s.rowKey.Load(); cached != nil {
		s.rowKey.Store(&timedRowKey{key: cached.key}) // expire it, because a probe often follows a migration
	}
	return s.db.WithSettings(ctx, pool, func(q Queryer) error {
		session := q.(preparer) // the pool, or a transaction of it
		b, err := s.bind(ctx, session)
		if err != nil {
			return err
		}
		for i := range s.parsed {
			if err := b.probe(ctx, session, i); err != nil {
				return usersql.InStatement(i, err)
			}
		}
		return s.checkPolicies(ctx, q, securedTable.requireUpdate)
	})
}

// ReserveTables takes the metadata locks of the tables that the statements write to, and fails if another session has
// locked one of those tables. It only has an effect on MySQL, where the statements themselves would block.
func (s *Statements) ReserveTables(ctx context.Context, tx *sql.Tx) error {
	server := s.db.server
	for _, stmt := range s.parsed {
		for _, t := range server.writtenTables(stmt) {
			name := server.quote(t.Name)
			if t.Schema != "" {
				name = server.quote(t.Schema) + "." + name
			}
			if err := server.reserveTable(ctx, tx, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// Run runs all statements for the first row, then for the second, and so on. A row has a value for each of
// the params, as Convert returns it, or nil for NULL.
func (s *Statements) Run(ctx context.Context, tx *sql.Tx, rows [][]any, locking Locking) error {
	if len(rows) == 0 {
		return nil
	}
	for _, row := range rows {
		if len(row) != len(s.params) {
			return fmt.Errorf("flush: sql: row has %d values, expected %d", len(row), len(s.params))
		}
	}

	// Times are sent in the stored_in zone of their parameter.
	rows = replaceTimes(s.params, rows, toLocal)

	bound, err := s.bindUnlessCached(ctx, tx)
	if err != nil {
		return err
	}
	if err := checkOffsets(bound.offsetRules, rows); err != nil {
		return err
	}
	if !s.hasPassedPolicies.Load() {
		// Look for a visible row before the statements run too, because they may hide the rows that they update.
		if err := s.checkUpdatable(ctx, tx); err != nil {
			return err
		}
	}
	if err := bound.run(ctx, tx, rows, locking); err != nil {
		return err
	}

	// This comes last, because the statements' table locks now keep the policies from changing.
	err = s.checkUpdatable(ctx, tx)
	s.hasPassedPolicies.Store(err == nil)
	return err
}

// bindUnlessCached returns the cached binding, or a new one if it is missing or has expired.
func (s *Statements) bindUnlessCached(ctx context.Context, tx *sql.Tx) (*timedBinding, error) {
	cached := s.bound.Load()
	if cached != nil && time.Since(cached.boundAt) <= maxPlanAge {
		return cached, nil
	}
	return s.bind(ctx, tx)
}

// bind rewrites the statements for the current schema and session, and caches the result. On PostgreSQL, which uses
// savepoints to do this, q must be a transaction.
func (s *Statements) bind(ctx context.Context, q preparer) (*timedBinding, error) {
	var last binding
	if b := s.bound.Load(); b != nil {
		last = b.binding
	}
	now := time.Now()
	b, err := s.db.server.bindStatements(ctx, q, s, last)
	if err != nil {
		return nil, err
	}

	bound := &timedBinding{binding: b, boundAt: now}
	for i, stmt := range s.parsed {
		if err := s.checkNullParameters(ctx, q, stmt); err != nil {
			return nil, usersql.InStatement(i, err)
		}
		rules, err := s.readOffsetRules(ctx, q, stmt)
		if err != nil {
			return nil, err
		}
		bound.offsetRules = append(bound.offsetRules, rules...)
	}
	s.bound.Store(bound)
	return bound, nil
}

// bindEach calls rewrite for each statement, and returns the resulting SQL. On failure, it discards the cached
// binding, so that the next Run starts from scratch.
func (s *Statements) bindEach(rewrite func(i int, stmt *usersql.Statement) (string, error)) ([]string, error) {
	var texts []string
	for i, stmt := range s.parsed {
		text, err := rewrite(i, stmt)
		if err != nil {
			s.bound.Store(nil)
			return nil, usersql.InStatement(i, err)
		}
		texts = append(texts, text)
	}
	return texts, nil
}

// minCombinedRows is the number of rows from which their statements are combined into one request, such as a PL/pgSQL
// loop, instead of being sent one by one. A round trip costs several times as much as a simple statement.
const minCombinedRows = 20

// A tag is a SQL comment that controls statement caches, which identify a statement by its text:
//
//	UPDATE posts SET views = views + $1 /* tag */
//
// With a hash of the schema as its tag, a statement is reused until one of its tables is altered.
type tag string

// randomTag, the zero value, stands for a new random comment each time. It avoids name collisions: some drivers name
// a prepared statement after its text, and behind a connection pooler, a canceled transaction can leave that name in
// use on the server connection.
const randomTag tag = ""

func (t tag) appendTo(text string) string {
	comment := string(t)
	if t == randomTag {
		comment = rand.Text()
	}
	return text + " /* " + comment + " */"
}

// A statementRun holds the state of one call of Run. Each call prepares the statements again, because a statement
// from the driver's cache would keep its old parameter types after a column is altered.
type statementRun struct {
	*Statements
	tx       *sql.Tx
	tag      tag
	encode   func(v any) any // returns a value encoded for the driver
	prepared []*sql.Stmt
	sent     []string // the SQL of each prepared statement, including its tag
}

// runTexts prepares the SQL of each statement, and runs it row by row. encode converts a value for the driver.
func (s *Statements) runTexts(ctx context.Context, tx *sql.Tx, texts []string, rows [][]any, encode func(v any) any) error {
	r := &statementRun{Statements: s, tx: tx, encode: encode}
	return r.withPrepared(ctx, texts, func() error { return r.runRowByRow(ctx, rows, r.execStatement) })
}

// withPrepared prepares texts, calls run, and closes the prepared statements.
func (r *statementRun) withPrepared(ctx context.Context, texts []string, run func() error) error {
	defer r.closePrepared()
	for i, text := range texts {
		if err := r.prepare(ctx, text); err != nil {
			return usersql.InStatement(i, err)
		}
	}
	return run()
}

func (r *statementRun) prepare(ctx context.Context, text string) error {
	text = r.tag.appendTo(text)
	prepared, err := r.tx.PrepareContext(ctx, text)
	if err != nil {
		return err
	}
	r.prepared = append(r.prepared, prepared)
	r.sent = append(r.sent, text)
	return nil
}

func (r *statementRun) closePrepared() {
	for _, prepared := range r.prepared {
		_ = prepared.Close() // the transaction's end closes it too
	}
	r.prepared = nil
	r.sent = nil
}

// A rowExecutor runs statement i for one row. args are the row's values for the statement's placeholders, and must
// not be retained.
type rowExecutor func(ctx context.Context, i int, row, args []any) error

// runRowByRow runs all statements for the first row, then for the second, and so on.
func (r *statementRun) runRowByRow(ctx context.Context, rows [][]any, exec rowExecutor) error {
	var args []any
	for n, row := range rows {
		for i, stmt := range r.parsed {
			args = r.appendArguments(args[:0], stmt, row)
			err := usersql.InStatement(i, exec(ctx, i, row, args))
			if err == nil {
				continue
			}
			if len(rows) == 1 {
				return err // MySQL may send any one row of a batch by itself, so its index is unknown
			}
			return RowError{error: err, Row: n}
		}
	}
	return nil
}

// execStatement is the rowExecutor that simply runs the prepared statement.
func (r *statementRun) execStatement(ctx context.Context, i int, _, args []any) error {
	_, err := r.prepared[i].ExecContext(ctx, args...)
	return err
}

// appendArguments appends the row's value for each placeholder in the statement, encoded for the driver.
func (r *statementRun) appendArguments(args []any, stmt *usersql.Statement, row []any) []any {
	for _, param := range stmt.Params {
		args = append(args, r.encode(signedIfPossible(row[param])))
	}
	return args
}

// signedIfPossible converts a uint64, which might be sent as text. It can also make the arithmetic unsigned, so that
// stock - :n fails if the result is negative.
func signedIfPossible(v any) any {
	if n, ok := v.(uint64); ok && n <= math.MaxInt64 {
		return int64(n)
	}
	return v
}

var (
	// insertTarget matches the table in INSERT INTO t, REPLACE INTO t and MERGE INTO t. Its parts may be quoted.
	insertTarget = regexp.MustCompile(`(?i)\bINTO\b\s*((?:[\pL\d_$.]|"[^"]+"|\x60[^\x60]+\x60|\[[^\]]+\])+)`)
	unquoter     = strings.NewReplacer(`"`, "", "`", "", "[", "", "]", "")
)

// InsertTargets returns the tables into which SQL text appears to insert. It doesn't look inside called functions.
func InsertTargets(text string) (tables []string) {
	for _, match := range insertTarget.FindAllStringSubmatch(text, -1) {
		tables = append(tables, unquoter.Replace(match[1]))
	}
	return tables
}

// WriteTargets describes where the writes to a table end up. A name has no schema if it is found without one.
type WriteTargets struct {
	Tables    []string // the table itself, and the partitioned tables that contain it
	Triggered []string // the tables into which its visible triggers appear to insert
	IsView    bool     // the writes go to unknown tables
}

// ReadWriteTargets reads the targets of any table, whose name may be spelled as in a statement. It takes no lock on
// that table, so it doesn't wait for a migration.
func (db *DB) ReadWriteTargets(ctx context.Context, q Queryer, table string) (WriteTargets, error) {
	text, args := db.server.writeTargetsQuery(newTableInfo(db.server, &Table{Name: table}))
	details, err := queryDetails[string](ctx, q, text, args...)
	if err != nil {
		return WriteTargets{Tables: []string{withoutSchema(table)}}, db.ignoreIfPermanent(err)
	}

	tables := append([]string{table}, details["table"]...)
	var triggered []string
	for _, source := range details["trigger"] {
		triggered = append(triggered, InsertTargets(source)...)
	}

	defaultSchemas := lists.Map(details["schema"], strings.ToLower)
	trimDefaultSchema := func(name string) string {
		if schema, _, _ := strings.Cut(name, "."); slices.Contains(defaultSchemas, strings.ToLower(schema)) {
			return withoutSchema(name)
		}
		return name
	}
	return WriteTargets{
		Tables:    lists.Map(tables, trimDefaultSchema),
		Triggered: lists.Map(triggered, trimDefaultSchema),
		IsView:    len(details["view"]) > 0,
	}, nil
}
