package dialect

import (
	"context"
	"database/sql"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

type sqliteBinding struct {
	sqlite
	user  *Statements
	texts []string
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
	leftOperand := stmt.At(i+1).Is("<", ">", "=", "!", "BETWEEN", "IN")
	rightOperand := stmt.At(i-1).Is("<", ">") || (stmt.At(i-1).Is("=") && stmt.At(i-2).Is("<", ">"))
	return leftOperand || rightOperand || stmt.EnclosingFunction(i).Is("MAX", "MIN", "NULLIF")
}

func (b *sqliteBinding) probe(ctx context.Context, q preparer, i int) error {
	return query(ctx, q, ignoreRow, "EXPLAIN "+b.texts[i], make([]any, len(b.user.parsed[i].Params))...)
}

func (b *sqliteBinding) run(ctx context.Context, tx *sql.Tx, rows [][]any, _ Locking) error {
	r := &statementRun{Statements: b.user, tx: tx, encode: func(v any) any { return b.encodeArgument(b.formatDatetime(v)) }}
	return r.withPrepared(ctx, b.texts, func() error { return r.runRowByRow(ctx, rows, r.execStatement) })
}
