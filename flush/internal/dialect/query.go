package dialect

import (
	"context"
	"database/sql"
	"math"
	"slices"
	"strings"
)

// A Queryer is a *sql.DB, or a *sql.Tx after ApplySettings.
type Queryer interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// A preparer is a Queryer that can prepare statements.
type preparer interface {
	Queryer
	PrepareContext(ctx context.Context, query string) (*sql.Stmt, error)
}

// Either of these ends a query, and overrides a session's limit on the rows of a result.
const (
	allRows   = " LIMIT 1000000"
	unlimited = " LIMIT 9223372036854775807"
)

// query calls take for each row.
func query(ctx context.Context, q Queryer, take func(*sql.Rows) error, text string, args ...any) error {
	rows, err := q.QueryContext(ctx, text, args...)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		if err := take(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

func ignoreRow(*sql.Rows) error { return nil }

// scanInto returns a take for a query that has at most one row.
func scanInto(fields ...any) func(*sql.Rows) error {
	return func(rows *sql.Rows) error { return rows.Scan(fields...) }
}

// failWith returns a take for a query that has a row only if something is wrong.
func failWith(err error) func(*sql.Rows) error {
	return func(*sql.Rows) error { return err }
}

// queryColumn returns the values of a query that has one column.
func queryColumn[T any](ctx context.Context, q Queryer, text string, args ...any) (values []T, err error) {
	err = query(ctx, q, func(rows *sql.Rows) error {
		var v T
		err := rows.Scan(&v)
		values = append(values, v)
		return err
	}, text, args...)
	return values, err
}

// queryMap returns the values of a query that has two columns, by those of the first.
func queryMap[K comparable, V any](ctx context.Context, q Queryer, text string, args ...any) (map[K]V, error) {
	values := make(map[K]V)
	return values, query(ctx, q, func(rows *sql.Rows) error {
		var k K
		var v V
		err := rows.Scan(&k, &v)
		values[k] = v
		return err
	}, text, args...)
}

func tryPrepare(ctx context.Context, q preparer, text string) error {
	prepared, err := q.PrepareContext(ctx, text)
	if err != nil {
		return err
	}
	return prepared.Close()
}

func execPrepared(ctx context.Context, tx *sql.Tx, text string, args []any) (sql.Result, error) {
	prepared, err := tx.PrepareContext(ctx, text)
	if err != nil {
		return nil, err
	}
	defer func() { _ = prepared.Close() }()
	return prepared.ExecContext(ctx, args...)
}

// InTransaction calls f in a new transaction, and commits that unless f fails.
func InTransaction(ctx context.Context, pool *sql.DB, f func(tx *sql.Tx) error) error {
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // it has no effect after the commit
	if err := f(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// maxStatementBytes limits the values of a statement with a parameter for each. Servers accept 16 MiB by default, and
// arguments in the text of a statement can grow to twice their length. One row can have more.
const maxStatementBytes = 4 << 20

// A capacity is what the server takes in one statement of many rows.
type capacity struct {
	arguments int
	bytes     int // as sizeOf counts them
}

// rows returns how many rows fit into a statement that has so many arguments for each, and at least one.
func (c capacity) rows(arguments int) int { return max(1, c.arguments/max(1, arguments)) }

// forEachGroup calls f with groups of the items, in order. A group has at most maxItems items and
// maxBytes bytes, or a single item that is larger.
func forEachGroup(items [][]any, maxItems, maxBytes int, f func(group [][]any) error) error {
	if len(items) == 0 {
		return nil
	}
	// MariaDB uses no index for a list with keys on both sides of 2^63. Keys are sorted, so one more group avoids that.
	firstLarge := slices.IndexFunc(items, func(item []any) bool { return exceedsBigint(item[:min(1, len(item))]) })
	start, total := 0, 0
	for i, item := range items {
		n := sizeOf(item)
		if i > start && (i-start >= maxItems || total+n > maxBytes || i == firstLarge) {
			if err := f(items[start:i]); err != nil {
				return err
			}
			start, total = i, 0
		}
		total += n
	}
	return f(items[start:])
}

// sumGroups is forEachGroup for statements that write. It adds up their counts of rows.
func sumGroups(items [][]any, maxItems, maxBytes int, exec func(group [][]any) (sql.Result, error)) (count int64, err error) {
	err = forEachGroup(items, maxItems, maxBytes, func(group [][]any) error {
		result, err := exec(group)
		if err == nil {
			n, _ := result.RowsAffected() // without a count, the rows are read back
			count += n
		}
		return err
	})
	return count, err
}

// ReadHalves reads the two halves of items separately, and joins the results.
func ReadHalves(items [][]any, read func(half [][]any) ([][]any, error)) ([][]any, error) {
	first, err := read(items[:len(items)/2])
	if err != nil {
		return nil, err
	}
	second, err := read(items[len(items)/2:])
	return append(first, second...), err
}

// sizeOf returns about how many bytes the values take in a message.
func sizeOf(values []any) int {
	n := 0
	for _, v := range values {
		switch v := v.(type) {
		case string:
			n += len(v) + 4
		case []byte:
			n += len(v) + 4
		case Unreadable:
			n += sizeOf([]any{v.raw})
		default:
			n += 12
		}
	}
	return n
}

// list joins names.
func list(names []string) string { return strings.Join(names, ", ") }

// repeated returns "item, item, ..., item".
func repeated(item string, n int) string {
	return strings.TrimSuffix(strings.Repeat(item+", ", n), ", ")
}

func exceedsBigint(values []any) bool {
	return slices.ContainsFunc(values, func(v any) bool {
		n, _ := v.(uint64)
		return n > math.MaxInt64
	})
}
