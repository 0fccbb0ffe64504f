package dialect

import (
	"database/sql"
	"math"
	"slices"
)

// maxStatementBytes limits the total size of a statement's arguments. Servers accept 16 MiB by default, and escaping
// can double an argument that the driver interpolates. A single row may exceed this limit.
const maxStatementBytes = 4 << 20

// A capacity limits the size of one multi-row statement.
type capacity struct {
	arguments int
	bytes     int // as sizeOf counts them
}

// rows returns how many rows fit into a statement, given the arguments per row. The result is at least 1.
func (c capacity) rows(arguments int) int { return max(1, c.arguments/max(1, arguments)) }

// forEachGroup calls f with groups of the items, in order. A group has at most maxItems items and
// maxBytes bytes, or a single item that is larger.
func forEachGroup(items [][]any, maxItems, maxBytes int, f func(group [][]any) error) error {
	if len(items) == 0 {
		return nil
	}

	// MariaDB uses no index for a list with keys on both sides of 2^63. Items are sorted by key, so starting a new
	// group at the first such large key keeps the two sides apart.
	firstLarge := slices.IndexFunc(items, startsAboveBigint)

	start := 0
	groupBytes := 0
	for i, item := range items {
		group := items[start:i]
		itemBytes := sizeOf(item)
		fits := len(group) < maxItems && groupBytes+itemBytes <= maxBytes
		startsNewGroup := !fits || i == firstLarge
		if startsNewGroup && len(group) > 0 {
			if err := f(group); err != nil {
				return err
			}
			start = i
			groupBytes = 0
		}
		groupBytes += itemBytes
	}
	return f(items[start:])
}

// sumGroups splits items into groups like forEachGroup, calls exec for each, and returns the total number of affected
// rows.
func sumGroups(
	items [][]any, maxItems, maxBytes int, exec func(group [][]any) (sql.Result, error),
) (count int64, err error) {
	err = forEachGroup(items, maxItems, maxBytes, func(group [][]any) error {
		result, err := exec(group)
		if err != nil {
			return err
		}
		// If the driver can't count the rows, n is 0, and callers treat the write as unconfirmed.
		n, _ := result.RowsAffected()
		count += n
		return nil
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

// sizeOf estimates the size of the values on the wire, in bytes.
func sizeOf(values []any) int {
	const (
		headerBytes = 4
		scalarBytes = 8
	)
	n := 0
	for _, v := range values {
		switch v := v.(type) {
		case string:
			n += headerBytes + len(v)
		case []byte:
			n += headerBytes + len(v)
		case Unreadable:
			n += sizeOf([]any{v.raw})
		default:
			n += headerBytes + scalarBytes
		}
	}
	return n
}

// startsAboveBigint reports whether an item's first value is too large for a signed BIGINT.
func startsAboveBigint(item []any) bool { return len(item) > 0 && exceedsBigint(item[:1]) }

// exceedsBigint reports whether any of the values is too large for a signed BIGINT.
func exceedsBigint(values []any) bool {
	for _, v := range values {
		if n, ok := v.(uint64); ok && n > math.MaxInt64 {
			return true
		}
	}
	return false
}
