package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Statements are the user's own SQL of one mapping. They are safe for concurrent use.
type Statements struct {
	db      *DB
	params  []Column
	parsed  []*statement
	binding atomic.Pointer[binding]
}

// A binding has the statements as the driver gets them. That depends on the database's tables and settings.
type binding struct {
	learned time.Time
	texts   []string
	casts   []castChoice // PostgreSQL's, for each statement
}

// ParseStatements reads statements in which :name stands for one of params. It sends nothing.
func (db *DB) ParseStatements(texts []string, params []Column) (*Statements, error) {
	names := make([]string, len(params))
	for i, c := range params {
		names[i] = c.Name
	}
	var l lexer
	_, l.isPostgres = db.server.(postgres)
	_, l.isMySQL = db.server.(mysql)
	_, l.isSQLite = db.server.(sqlite)
	parsed, err := l.parseAll(texts, names)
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
			switch s.db.server.(type) {
			case postgres:
				err = s.parsed[i].probePostgres(ctx, q, b.texts[i])
			case mysql: // it checks rights when it prepares, whereas EXPLAIN may call functions and lock rows
				err = tryPrepare(ctx, session, b.texts[i])
			case sqlite:
				err = query(ctx, q, ignoreRow, "EXPLAIN "+b.texts[i], make([]any, len(s.parsed[i].params))...)
			}
			err = inStatement(i, err)
		}
		return err
	})
}

type preparer interface {
	Queryer
	PrepareContext(ctx context.Context, query string) (*sql.Stmt, error)
}

func tryPrepare(ctx context.Context, q preparer, text string) error {
	prepared, err := q.PrepareContext(ctx, text)
	if err != nil {
		return err
	}
	return prepared.Close()
}

// bind makes a new binding, and keeps it. On PostgreSQL, q is a transaction.
func (s *Statements) bind(ctx context.Context, q preparer) (_ *binding, err error) {
	b := &binding{learned: time.Now(), texts: make([]string, len(s.parsed)), casts: make([]castChoice, len(s.parsed))}
	if last := s.binding.Load(); last != nil {
		copy(b.casts, last.casts)
	}
	for i, one := range s.parsed {
		switch server := s.db.server.(type) {
		case postgres:
			b.texts[i], b.casts[i], err = s.bindPostgres(ctx, q, one, b.casts[i])
		case mysql:
			b.texts[i], err = s.bindMySQL(ctx, q, server, one)
		case sqlite:
			b.texts[i] = s.bindSQLite(one)
		}
		if err != nil {
			s.binding.Store(nil)
			return nil, inStatement(i, err)
		}
	}
	s.binding.Store(b)
	return b, nil
}

// bindSQLite makes a number of a decimal where it is compared. It is sent as a text, which keeps all digits, but
// which SQLite takes as larger than any number.
func (s *Statements) bindSQLite(one *statement) string {
	return one.rewrite(func(i int, t token) string {
		if t.kind != paramToken {
			return t.text
		}
		isCompared := one.at(i+1).is("<", ">", "=", "!", "BETWEEN", "IN") || one.at(i-1).is("<", ">") ||
			(one.at(i-1).is("=") && one.at(i-2).is("<", ">")) || one.enclosingFunction(i).is("MAX", "MIN", "NULLIF")
		if isCompared && s.params[t.param].Type.Kind == value.Decimal {
			return " CAST(? AS NUMERIC)"
		}
		return "?"
	})
}

// Run runs all statements for the first row, then for the second, and so on. A row has a value for each of
// the params, as Convert returns it, or nil for NULL.
func (s *Statements) Run(ctx context.Context, tx *sql.Tx, rows [][]any) (err error) {
	if len(rows) == 0 {
		return nil
	}
	for _, row := range rows {
		if len(row) != len(s.params) {
			return fmt.Errorf("flush: sql: a row of %d values, not %d", len(row), len(s.params))
		}
	}
	b := s.binding.Load()
	if b == nil || time.Since(b.learned) > maxPlanAge {
		if b, err = s.bind(ctx, tx); err != nil {
			return err
		}
	}
	switch server := s.db.server.(type) {
	case mysql:
		return s.runPrepared(ctx, tx, b, rows, server.argument)
	case sqlite:
		return s.runPrepared(ctx, tx, b, rows, server.argument)
	}
	return s.runPostgres(ctx, tx, b, rows)
}

func (s *Statements) runPrepared(ctx context.Context, tx *sql.Tx, b *binding, rows [][]any, argument func(any) any) (err error) {
	prepared := make([]*sql.Stmt, len(b.texts))
	for i, text := range b.texts {
		if prepared[i], err = tx.PrepareContext(ctx, text); err != nil {
			return inStatement(i, err)
		}
		defer func() { _ = prepared[i].Close() }() // the transaction's end closes it too
	}
	var args []any
	for _, row := range rows {
		for i, one := range s.parsed {
			args = args[:0]
			for _, param := range one.params {
				v := row[param]
				if n, is := v.(uint64); is && n <= math.MaxInt64 {
					v = int64(n) // SQLite would get a text, and MySQL refuse a difference below zero
				}
				args = append(args, argument(v))
			}
			if _, err := prepared[i].ExecContext(ctx, args...); err != nil {
				return inStatement(i, err)
			}
		}
	}
	return nil
}
