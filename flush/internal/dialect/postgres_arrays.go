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

// execArrays runs a statement that takes an array for each of columns, and then the arguments of tail.
func execArrays(
	ctx context.Context, tx *sql.Tx, text string, columns []Column, rows [][]any, tail []any,
) (int64, error) {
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
func queryArrays(
	ctx context.Context, q Queryer, scan func(*sql.Rows) error, text string, columns []Column, rows [][]any, tail ...any,
) error {
	args, err := encodeArrays(columns, rows)
	if err != nil {
		return err
	}
	return query(ctx, q, scan, text, append(args, tail...)...)
}

// encodeArrays transposes rows into one PostgreSQL array literal per column. For example, the rows (1, "a") and (2,
// nil) become {1,2} and {"a",NULL}.
func encodeArrays(columns []Column, rows [][]any) ([]any, error) {
	const estimatedElementBytes = 64
	buffer := make([]byte, 0, estimatedElementBytes*len(rows))

	// Leave room for one more argument, which callers may append.
	args := make([]any, len(columns), len(columns)+1)
	for i := range columns {
		var err error
		buffer, err = appendColumnArray(buffer[:0], &columns[i], rows, i)
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", columns[i].Name, err)
		}
		args[i] = string(buffer)
	}
	return args, nil
}

// appendColumnArray appends an array literal with value i of each row.
func appendColumnArray(b []byte, column *Column, rows [][]any, i int) ([]byte, error) {
	b = append(b, '{')
	for n, row := range rows {
		if n > 0 {
			b = append(b, ',')
		}
		// If the column stores local times without a zone, StoredIn names that zone. Other values are unchanged.
		element := value.ToWallClock(row[i], column.StoredIn)
		var err error
		b, err = appendElement(b, column.Type.Kind, element)
		if err != nil {
			return nil, err
		}
	}
	return append(b, '}'), nil
}

// appendElement appends a value as an element of an array literal. Strings, bytes and times are quoted.
func appendElement(b []byte, kind value.Kind, v any) ([]byte, error) {
	switch v := v.(type) {
	case nil:
		return append(b, "NULL"...), nil
	case Unreadable:
		// The value came from the table but is invalid for the mapping's type, so it is sent back as it was read.
		return appendQuoted(b, fmt.Sprint(v.raw)), nil
	case string:
		if isStringKind(kind) {
			return appendQuoted(b, v), nil
		}
	case []byte, time.Time:
		b = append(b, '"')
		if kind == value.Bytes {
			// appendBare writes bytes as \x01ff. Inside quotes, that backslash must be doubled.
			b = append(b, '\\')
		}
		b, err := appendBare(b, kind, v)
		return append(b, '"'), err
	}

	// Numbers and booleans need no quotes. appendBare also rejects a string in a column of another kind.
	return appendBare(b, kind, v)
}

// isStringKind reports whether values of the kind are strings.
func isStringKind(kind value.Kind) bool {
	switch kind {
	case value.Text, value.Decimal, value.Date, value.UUID, value.JSON:
		return true
	}
	return false
}

// appendQuoted appends s in double quotes, within which only quotes and backslashes need escaping.
func appendQuoted(b []byte, s string) []byte {
	b = append(b, '"')
	for {
		i := strings.IndexAny(s, `"\`)
		if i < 0 {
			b = append(b, s...)
			return append(b, '"')
		}
		b = append(b, s[:i]...)
		b = append(b, '\\', s[i])
		s = s[i+1:]
	}
}

// appendBare appends a value in PostgreSQL's notation for a value outside of an array. It fails if the Go type of v
// doesn't match kind, which means that the caller didn't convert the value.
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
	return b, fmt.Errorf("%w: %T for %s", errValue, v, kind)
}
