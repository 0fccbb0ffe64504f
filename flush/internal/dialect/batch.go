package dialect

import (
	"context"
	"database/sql"
)

// cut calls f with groups of the items, in order. A group has at most most items and at most
// bytes bytes, or a single item that is larger.
func cut(items [][]any, most, bytes int, f func(group [][]any) error) error {
	if len(items) == 0 {
		return nil
	}
	start, total := 0, 0
	for i, item := range items {
		n := size(item)
		if i > start && (i-start >= most || total+n > bytes) {
			if err := f(items[start:i]); err != nil {
				return err
			}
			start, total = i, 0
		}
		total += n
	}
	return f(items[start:])
}

// sumGroups is cut for statements that write. It adds up their counts of rows.
func sumGroups(items [][]any, most, bytes int, exec func(group [][]any) (sql.Result, error)) (count int64, err error) {
	err = cut(items, most, bytes, func(group [][]any) error {
		result, err := exec(group)
		if err == nil {
			n, _ := result.RowsAffected() // without a count, the rows are read back
			count += n
		}
		return err
	})
	return count, err
}

// size returns about how many bytes the values take in a message.
func size(values []any) int {
	n := 0
	for _, v := range values {
		switch v := v.(type) {
		case string:
			n += len(v) + 4
		case []byte:
			n += len(v) + 4
		case Unreadable:
			n += size([]any{v.raw})
		default:
			n += 12
		}
	}
	return n
}

// A job is a statement that runs for groups of items.
type job struct {
	text    func(items int) string
	arrange func(args []any, item []any) []any // appends an item's arguments
	tail    []any                              // the arguments after those of all items

	most  int // items in a statement
	bytes int // of their values in a statement
}

// run runs the job in the transaction. If there are several full groups, it prepares their
// statement. This is a third faster on SQLite and MariaDB, although each transaction has to
// prepare it again. A statement prepared on the *sql.DB could live longer, but needs a second
// connection from the pool while the transaction holds one. run also prepares the statement for
// a single item that is too large. Otherwise a driver could put the item into the text, which
// could grow beyond the limit of the server. It returns the database's count of rows.
func (j *job) run(ctx context.Context, tx *sql.Tx, items [][]any) (count int64, err error) {
	if len(items) == 0 {
		return 0, nil
	}
	var prepared *sql.Stmt
	defer func() {
		if prepared != nil {
			_ = prepared.Close() // the transaction's end closes it too
		}
	}()
	args := make([]any, 0, min(len(items), j.most)*(len(items[0])+1)+len(j.tail))
	return sumGroups(items, j.most, j.bytes, func(group [][]any) (_ sql.Result, err error) {
		args = args[:0]
		for _, item := range group {
			args = j.arrange(args, item)
		}
		args = append(args, j.tail...)
		switch {
		case len(group) == j.most && len(items) >= 2*j.most:
			if prepared == nil {
				if prepared, err = tx.PrepareContext(ctx, j.text(j.most)); err != nil {
					return nil, err
				}
			}
			return prepared.ExecContext(ctx, args...)
		case len(group) == 1 && size(group[0]) > j.bytes:
			return execPrepared(ctx, tx, j.text(1), args)
		}
		return tx.ExecContext(ctx, j.text(len(group)), args...)
	})
}

func execPrepared(ctx context.Context, tx *sql.Tx, text string, args []any) (sql.Result, error) {
	prepared, err := tx.PrepareContext(ctx, text)
	if err != nil {
		return nil, err
	}
	defer func() { _ = prepared.Close() }()
	return prepared.ExecContext(ctx, args...)
}
