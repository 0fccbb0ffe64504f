package dialect

import (
	"context"
	"database/sql"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// maxArrayBytes limits the bytes of the values in one statement. PostgreSQL accepts a gigabyte,
// but the worker and the server each hold several copies.
const maxArrayBytes = 8 << 20

// encodeArrays transposes rows into one PostgreSQL array literal per column. For example, the rows (1, "a") and (2,
// nil) become {1,2} and {"a",NULL}.
func encodeArrays(columns []Column, rows [][]any) ([]any, error) {
	const estimatedElementBytes = 64
	args := make([]any, len(columns), len(columns)+1)     // with room for an argument that the caller appends
	b := make([]byte, 0, estimatedElementBytes*len(rows)) // reused for each column
	for i := range columns {
		kind := columns[i].Type.Kind
		b = append(b[:0], '{')
		for j, row := range rows {
			if j > 0 {
				b = append(b, ',')
			}
			var err error
			b, err = appendElement(b, kind, value.ToWallClock(row[i], columns[i].StoredIn))
			if err != nil {
				return nil, fmt.Errorf("column %q: %w", columns[i].Name, err)
			}
		}
		b = append(b, '}')
		args[i] = string(b)
	}
	return args, nil
}

// appendElement appends a value as an element of an array literal. Strings, bytes and times are quoted.
func appendElement(b []byte, kind value.Kind, v any) ([]byte, error) {
	switch v := v.(type) {
	case nil:
		return append(b, "NULL"...), nil
	case Unreadable:
		return appendQuoted(b, fmt.Sprint(v.raw)), nil
	case string:
		if isStringKind(kind) {
			return appendQuoted(b, v), nil
		}
	case []byte, time.Time:
		b = append(b, '"')
		if kind == value.Bytes {
			b = append(b, '\\') // escapes the backslash of \x
		}
		b, err := appendBare(b, kind, v)
		return append(b, '"'), err
	}
	return appendBare(b, kind, v)
}

// isStringKind reports whether values of the kind are strings.
func isStringKind(kind value.Kind) bool {
	return kind == value.Text || kind == value.Decimal || kind == value.Date || kind == value.UUID || kind == value.JSON
}

// appendQuoted appends s in double quotes, within which only quotes and backslashes need escaping.
func appendQuoted(b []byte, s string) []byte {
	b = append(b, '"')
	for {
		i := strings.IndexAny(s, `"\`)
		if i < 0 {
			return append(append(b, s...), '"')
		}
		b = append(b, s[:i]...)
		b = append(b, '\\', s[i])
		s = s[i+1:]
	}
}

// appendBare appends a value in PostgreSQL's notation for a value outside of an array.
func appendBare(b []byte, kind value.Kind, v any) ([]byte, error) {
	switch v := v.(type) {
	case string:
		if isStringKind(kind) {
			return append(b, v...), nil
		}
	case Unreadable:
		return fmt.Append(b, v.raw), nil
	case []byte:
		if kind == value.Bytes {
			return hex.AppendEncode(append(b, `\x`...), v), nil
		}
	case int64:
		if kind == value.Int64 {
			return strconv.AppendInt(b, v, 10), nil
		}
	case uint64:
		if kind == value.Uint64 {
			return strconv.AppendUint(b, v, 10), nil
		}
	case float64:
		if kind == value.Float64 {
			return strconv.AppendFloat(b, v, 'g', -1, 64), nil
		}
	case bool:
		if kind == value.Bool {
			return strconv.AppendBool(b, v), nil
		}
	case time.Time:
		if kind == value.Timestamp {
			return v.UTC().AppendFormat(b, "2006-01-02 15:04:05.999999Z"), nil
		}
	}
	return b, fmt.Errorf("%w: %T for %s", errValue, v, kind) // the caller didn't convert v to the column's kind
}

// execArrays runs a statement that takes an array for each of columns, and then the arguments of tail.
func execArrays(ctx context.Context, tx *sql.Tx, text string, columns []Column, rows [][]any, tail []any) (int64, error) {
	return sumGroups(rows, len(rows), maxArrayBytes, func(rows [][]any) (sql.Result, error) {
		args, err := encodeArrays(columns, rows)
		if err != nil {
			return nil, err
		}
		return tx.ExecContext(ctx, text, append(args, tail...)...)
	})
}

// queryArrays runs a query whose arguments are an array for each of columns, followed by tail. Unlike execArrays, it
// never splits the rows over several statements.
func queryArrays(ctx context.Context, q Queryer, scan func(*sql.Rows) error, text string, columns []Column, rows [][]any, tail ...any) error {
	args, err := encodeArrays(columns, rows)
	if err != nil {
		return err
	}
	return query(ctx, q, scan, text, append(args, tail...)...)
}
