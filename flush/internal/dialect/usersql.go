package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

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
	used := findUsedParameters(texts, names)
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return used[name] })
}

// findUsedParameters returns the names that the statements use in the syntax of at least one database.
func findUsedParameters(texts, names []string) map[string]bool {
	used := make(map[string]bool)
	for _, known := range servers {
		statements, err := usersql.Parse(&known.server.facts().syntax, texts, names)
		if err != nil {
			continue // the statements may be written for another database
		}
		for _, s := range statements {
			for _, i := range s.Params {
				used[names[i]] = true
			}
		}
	}
	return used
}

// CheckStatements returns an error if the statements are invalid in every database's syntax. names lists the
// available parameters.
func CheckStatements(texts, names []string) error {
	hasBackticks := strings.Contains(strings.Join(texts, ""), "`")
	var reported error
	for _, known := range servers {
		syntax := &known.server.facts().syntax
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
}

// A binding is the user's statements in the form that is sent to the driver, which depends on the schema and the
// session.
type binding interface {
	probe(ctx context.Context, q preparer, i int) error // checks statement i without running it
	run(ctx context.Context, tx *sql.Tx, rows [][]any, locking Locking) error
}

// A timedBinding is a cached binding. It expires after maxPlanAge, because the schema may have changed.
type timedBinding struct {
	binding
	boundAt time.Time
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
		return nil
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
	return bound.run(ctx, tx, rows, locking)
}

// bindUnlessCached returns the cached binding, or a new one if it is missing or has expired.
func (s *Statements) bindUnlessCached(ctx context.Context, tx *sql.Tx) (binding, error) {
	cached := s.bound.Load()
	if cached != nil && time.Since(cached.boundAt) <= maxPlanAge {
		return cached.binding, nil
	}
	return s.bind(ctx, tx)
}

// bind rewrites the statements for the current schema and session, and caches the result. On PostgreSQL, which uses
// savepoints to do this, q must be a transaction.
func (s *Statements) bind(ctx context.Context, q preparer) (binding, error) {
	var last binding
	if b := s.bound.Load(); b != nil {
		last = b.binding
	}
	now := time.Now()
	b, err := s.db.server.bindStatements(ctx, q, s, last)
	if err != nil {
		return nil, err
	}
	s.bound.Store(&timedBinding{binding: b, boundAt: now})
	return b, nil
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
