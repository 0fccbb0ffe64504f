package dialect

import (
	"database/sql"
	"math"
	"slices"
)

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

func exceedsBigint(values []any) bool {
	return slices.ContainsFunc(values, func(v any) bool {
		n, _ := v.(uint64)
		return n > math.MaxInt64
	})
}
