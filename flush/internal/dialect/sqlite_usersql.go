package dialect

import (
	"context"
	"database/sql"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A sqliteBinding runs the user's statements on SQLite, one row at a time.
type sqliteBinding struct {
	sqlite
	user  *Statements
	texts []string // the SQL of each statement, with ? for its parameters
}

func (sqlite) bindStatements(_ context.Context, _ preparer, user *Statements, _ binding) (binding, error) {
	b := &sqliteBinding{user: user}
	b.texts = lists.Map(user.parsed, b.bindText)
	return b, nil
}

// bindText casts decimal parameters to numbers where they are compared. They are sent as text to keep all digits,
// but SQLite sorts text after every number.
func (b *sqliteBinding) bindText(stmt *usersql.Statement) string {
	return stmt.Rewrite(func(i int, t usersql.Token) string {
		if isCompared(stmt, i) && b.user.params[t.Param].Type.Kind == value.Decimal {
			return " CAST(? AS NUMERIC)"
		}
		return "?"
	})
}

// isCompared reports whether token i is an operand of a comparison.
func isCompared(stmt *usersql.Statement, i int) bool {
	// Each character of an operator is a token of its own, so "!" starts != and "=" may end <= or >=.
	if stmt.At(i+1).Is("<", ">", "=", "!", "BETWEEN", "IN") {
		return true
	}
	previous := stmt.At(i - 1)
	if previous.Is("<", ">") {
		return true
	}
	if previous.Is("=") && stmt.At(i-2).Is("<", ">") {
		return true
	}

	// These functions compare their arguments.
	return stmt.EnclosingFunction(i).Is("MAX", "MIN", "NULLIF")
}

func (b *sqliteBinding) probe(ctx context.Context, q preparer, i int) error {
	nulls := make([]any, len(b.user.parsed[i].Params))
	return query(ctx, q, ignoreRow, "EXPLAIN "+b.texts[i], nulls...)
}

func (b *sqliteBinding) run(ctx context.Context, tx *sql.Tx, rows [][]any, _ Locking) error {
	r := &statementRun{
		Statements: b.user,
		tx:         tx,
		encode:     b.encodeParameter,
	}
	return r.withPrepared(ctx, b.texts, func() error {
		return r.runRowByRow(ctx, rows, r.execStatement)
	})
}

// encodeParameter encodes a value for the driver. Times get the format of SQLite's datetime().
func (b *sqliteBinding) encodeParameter(v any) any {
	return b.encodeArgument(b.formatDatetime(v))
}
