package dialect

import (
	"context"
	"crypto/rand"
	"database/sql"
	"math"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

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

// execStatement is the rowExecutor that simply runs the prepared statement.
func (r *statementRun) execStatement(ctx context.Context, i int, _, args []any) error {
	_, err := r.prepared[i].ExecContext(ctx, args...)
	return err
}

// appendArguments appends the row's value for each placeholder in the statement, encoded for the driver.
func (r *statementRun) appendArguments(args []any, stmt *usersql.Statement, row []any) []any {
	for _, param := range stmt.Params {
		v := row[param]
		if n, ok := v.(uint64); ok && n <= math.MaxInt64 {
			// A uint64 might be sent as text. It can also make the arithmetic unsigned, so that stock - :n fails if
			// the result is negative.
			v = int64(n)
		}
		args = append(args, r.encode(v))
	}
	return args
}
