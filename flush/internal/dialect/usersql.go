package dialect

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// UnusedValues returns the names that the statements don't use in any database's syntax. It returns nil if there
// are no statements.
func UnusedValues(texts, names []string) []string {
	if len(texts) == 0 {
		return nil
	}
	used := make(map[string]bool)
	for _, known := range servers {
		statements, err := usersql.Parse(&known.server.facts().syntax, texts, names)
		if err != nil {
			continue
		}
		for _, s := range statements {
			for _, i := range s.Params {
				used[names[i]] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return used[name] })
}

// CheckStatements returns an error if the statements are invalid in every database's syntax. names lists the
// available parameters.
func CheckStatements(texts, names []string) error {
	hasBackticks := strings.Contains(strings.Join(texts, ""), "`")
	var mistakes error
	for _, known := range servers {
		syntax := &known.server.facts().syntax
		_, err := usersql.Parse(syntax, texts, names)
		if err == nil {
			return nil
		}
		if mistakes == nil && (syntax.BacktickQuotes || !hasBackticks) {
			mistakes = err
		}
	}
	return mistakes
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
	probe(ctx context.Context, q preparer, i int) error // for the i-th statement
	run(ctx context.Context, tx *sql.Tx, rows [][]any, locking Locking) error
}

type timedBinding struct {
	binding
	boundAt time.Time
}

// ParseStatements reads statements in which :name stands for one of params. It sends nothing.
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

// ReserveTables is DB.ReserveTable for the tables that the statements write to, where a statement would wait for them.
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
	rows = replaceTimes(s.params, rows, toLocal)
	if b := s.bound.Load(); b != nil && time.Since(b.boundAt) <= maxPlanAge {
		return b.run(ctx, tx, rows, locking)
	}
	b, err := s.bind(ctx, tx)
	if err != nil {
		return err
	}
	return b.run(ctx, tx, rows, locking)
}

// bind makes a new binding, and keeps it. q is a transaction if the database has facts.applySettings.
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

// bindEach calls bind for each statement, and returns the resulting SQL. On failure, it discards the cached
// binding.
func (s *Statements) bindEach(bind func(i int, stmt *usersql.Statement) (string, error)) ([]string, error) {
	var texts []string
	for i, stmt := range s.parsed {
		text, err := bind(i, stmt)
		if err != nil {
			s.bound.Store(nil)
			return nil, usersql.InStatement(i, err)
		}
		texts = append(texts, text)
	}
	return texts, nil
}

// A tag is a comment appended to a prepared statement, which controls whether caches treat it as the same
// statement.
//
// The zero tag is random each time. Some drivers name statements by their text, so behind a pooler, one left over
// from a canceled transaction would conflict with all later ones.
type tag string

func (t tag) appendTo(text string) string {
	comment := string(t)
	if comment == "" {
		comment = rand.Text()
	}
	return text + " /* " + comment + " */"
}

// minBlockRows is the smallest batch that is sent as one block instead of row by row. A round trip costs several
// times as much as a simple statement.
const minBlockRows = 20

// A statementRun is one call of Run. It prepares the statements anew: one from a driver's cache would keep the types
// of its parameters when a column is altered.
type statementRun struct {
	*Statements
	tx       *sql.Tx
	tag      tag
	encode   func(v any) any // returns a value encoded for the driver
	prepared []*sql.Stmt
	sent     []string // the texts of prepared
}

// withPrepared prepares a text for each statement, and calls run.
func (r *statementRun) withPrepared(ctx context.Context, texts []string, run func() error) error {
	defer r.closePrepared()
	for i, text := range texts {
		if err := r.prepare(ctx, text); err != nil {
			return usersql.InStatement(i, err)
		}
	}
	return run()
}

func (r *statementRun) closePrepared() {
	for _, prepared := range r.prepared {
		_ = prepared.Close() // the transaction's end closes it too
	}
	r.prepared = nil
	r.sent = nil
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

// runRowByRow calls exec for each row and statement.
func (r *statementRun) runRowByRow(ctx context.Context, rows [][]any, exec func(ctx context.Context, i int, row, args []any) error) error {
	var args []any
	for _, row := range rows {
		for i, stmt := range r.parsed {
			args = r.appendArguments(args[:0], stmt, row)
			if err := exec(ctx, i, row, args); err != nil {
				return usersql.InStatement(i, err)
			}
		}
	}
	return nil
}

// execStatement runs the i-th prepared statement.
func (r *statementRun) execStatement(ctx context.Context, i int, _, args []any) error {
	_, err := r.prepared[i].ExecContext(ctx, args...)
	return err
}

func (r *statementRun) appendArguments(args []any, stmt *usersql.Statement, row []any) []any {
	for _, param := range stmt.Params {
		v := row[param]
		if n, ok := v.(uint64); ok && n <= math.MaxInt64 {
			v = int64(n) // a uint64 might be sent as text, or make a negative difference an error
		}
		args = append(args, r.encode(v))
	}
	return args
}
