package value

import (
	"bytes"
	"cmp"
	"strings"
	"time"
)

// Equal compares two results of Convert or FromDB for one column. Nil equals only nil.
func Equal(a, b any) bool {
	switch x := a.(type) {
	case nil, string, int64, uint64, float64, bool:
		return a == b
	case []byte:
		y, ok := b.([]byte)
		return ok && bytes.Equal(x, y)
	case time.Time:
		y, ok := b.(time.Time)
		return ok && x.Equal(y)
	}
	return false
}

// Compare orders two primary key values. It also orders values of different Go types, so that all transactions that
// sort with it lock rows in the same order. Values of types that can't be in a primary key sort first, and equal each
// other.
//
// Strings and byte slices are compared bytewise. The database's own order may differ, for example if it stores a Uint64
// as text.
func Compare(a, b any) int {
	switch x := a.(type) {
	case int64:
		if y, ok := b.(int64); ok {
			return cmp.Compare(x, y)
		}
	case uint64:
		if y, ok := b.(uint64); ok {
			return cmp.Compare(x, y)
		}
	case string:
		if y, ok := b.(string); ok {
			return strings.Compare(x, y)
		}
	case []byte:
		if y, ok := b.([]byte); ok {
			return bytes.Compare(x, y)
		}
	}
	return cmp.Compare(typeOrder(a), typeOrder(b))
}

// typeOrder orders values of different Go types.
func typeOrder(v any) int {
	switch v.(type) {
	case int64:
		return 1
	case uint64:
		return 2
	case string:
		return 3
	case []byte:
		return 4
	}
	return 0
}

// Compare orders two values of the type. Unlike the function Compare, it knows every kind.
func (t Type) Compare(a, b any) int {
	switch x := a.(type) {
	case float64:
		y, _ := b.(float64)
		return cmp.Compare(x, y)
	case time.Time:
		y, _ := b.(time.Time)
		return x.Compare(y)
	case bool:
		return compareBool(x, b)
	}

	// Decimals are held as strings, whose bytewise order would put "10" before "9".
	if t.Kind == Decimal {
		x, okX := decimalToRat(a)
		y, okY := decimalToRat(b)
		if okX && okY {
			return x.Cmp(y)
		}
	}
	return Compare(a, b)
}

// compareBool orders false before true.
func compareBool(a bool, b any) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
