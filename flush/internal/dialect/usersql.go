package dialect

import (
	"cmp"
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

// UnusedValues returns the names that no kind of database would find in the statements, if there are any.
func UnusedValues(texts, names []string) []string {
	if len(texts) == 0 {
		return nil
	}
	isUsed := make(map[string]bool)
	for _, known := range servers {
		statements, err := usersql.Parse(&known.server.facts().syntax, texts, names)
		if err != nil {
			continue
		}
		for _, s := range statements {
			for _, i := range s.Params {
				isUsed[names[i]] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return isUsed[name] })
}

// CheckStatements returns the mistakes of statements that no kind of database would accept. names are those of
// the values.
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

// A binding has the statements as the driver gets them. That depends on the database's tables and settings.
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

// Probe returns why the database would refuse a statement whatever its values are. It runs none of them.
func (s *Statements) Probe(ctx context.Context, pool *sql.DB) error {
	return s.db.WithSettings(ctx, pool, func(q Queryer) error {
		session := q.(preparer) // the pool, or a transaction of it
		b, err := s.bind(ctx, session)
		for i := 0; err == nil && i < len(s.parsed); i++ {
			err = usersql.InStatement(i, b.probe(ctx, session, i))
		}
		return err
	})
}

// ReserveTables is DB.ReserveTable for the tables that the statements write to, where a statement would wait for them.
func (s *Statements) ReserveTables(ctx context.Context, tx *sql.Tx) error {
	server := s.db.server
	for _, one := range s.parsed {
		for _, t := range server.writtenTables(one) {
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
			return fmt.Errorf("flush: sql: a row of %d values, not %d", len(row), len(s.params))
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
	s.bound.Store(&timedBinding{b, now})
	return b, nil
}

// bindEach returns the text of each statement. If one has none, the last binding is no longer used.
func (s *Statements) bindEach(bind func(i int, one *usersql.Statement) (string, error)) ([]string, error) {
	var texts []string
	for i, one := range s.parsed {
		text, err := bind(i, one)
		if err != nil {
			s.bound.Store(nil)
			return nil, usersql.InStatement(i, err)
		}
		texts = append(texts, text)
	}
	return texts, nil
}

// A tag is the comment after the text of a prepared statement. It decides when a statement counts as the same.
// A driver may name a statement by its text, and behind a pooler one that a cancelled transaction has left in a session
// would be in the way of all later ones. So the zero tag is random each time.
type tag string

func (t tag) appendTo(text string) string {
	return text + " /* " + cmp.Or(string(t), rand.Text()) + " */"
}

// blockRows is the fewest rows that a database gets in one request, if it gets several. A round trip costs several
// times as much as a simple statement.
const blockRows = 20

// A statementRun is one call of Run. It prepares the statements anew: one from a driver's cache would keep the types
// of its parameters when a column is altered.
type statementRun struct {
	*Statements
	tx       *sql.Tx
	tag      tag
	encode   func(v any) any // returns a value as the driver gets it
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
	if err == nil {
		r.prepared, r.sent = append(r.prepared, prepared), append(r.sent, text)
	}
	return err
}

// runSingly calls exec for each row and statement.
func (r *statementRun) runSingly(ctx context.Context, rows [][]any, exec func(ctx context.Context, i int, row, args []any) error) error {
	var args []any
	for _, row := range rows {
		for i, one := range r.parsed {
			args = r.appendArguments(args[:0], one, row)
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

func (r *statementRun) appendArguments(args []any, one *usersql.Statement, row []any) []any {
	for _, param := range one.Params {
		v := row[param]
		if n, is := v.(uint64); is && n <= math.MaxInt64 {
			v = int64(n) // a database might get a text, or refuse a difference below zero
		}
		args = append(args, r.encode(v))
	}
	return args
}
