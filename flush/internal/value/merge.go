package value

import (
	"cmp"
	"fmt"
	"math"
	"math/big"
	"time"
)

// A Merge is a flush.Merge. With the zero value, a new value replaces the old one.
type Merge string

// The other ways to merge.
const (
	Add   Merge = "add"
	Max   Merge = "max"
	First Merge = "first"
)

// Absent is the value of a column that stays as it is. In a new row, the column gets its default.
type Absent struct{}

// Computes reports whether the merge adds or compares values.
func (m Merge) Computes() bool { return m == Add || m == Max }

// Accepts reports whether values of the kind can be merged in this way.
func (m Merge) Accepts(k Kind) bool {
	if m == "" || m == First {
		return true
	}
	switch k {
	case Int64, Uint64, Decimal, Float64:
		return m == Add || m == Max
	case Timestamp, Date:
		return m == Max
	}
	return false
}

// Combine returns what a column has after two values, each of which may be Absent. An old nil counts as
// nothing. Combine refuses a sum that the type can't hold.
func (m Merge) Combine(t Type, old, later any) (any, error) {
	switch {
	case later == Absent{}:
		return old, nil
	case m == "", old == nil, old == Absent{}:
		return later, nil
	case m == First, m == Max && t.Compare(old, later) >= 0:
		return old, nil
	case m == Max:
		return later, nil
	}
	if sum, fits := t.addNumbers(old, later); fits {
		return sum, nil
	}
	return nil, fmt.Errorf("the sum of %s and %s does not fit into %s", Show(old), Show(later), t)
}

func (t Type) addNumbers(a, b any) (sum any, fits bool) {
	switch x := a.(type) {
	case int64:
		y, ok := b.(int64)
		return x + y, ok && (x+y < x) == (y < 0)
	case uint64:
		y, ok := b.(uint64)
		return x + y, ok && x+y >= x
	case float64:
		y, ok := b.(float64)
		return x + y, ok && !math.IsInf(x+y, 0)
	}
	x, y, ok := parseDecimals(a, b)
	if !ok {
		return nil, false
	}
	sum, err := t.toDecimal(x.Add(x, y).FloatString(t.Scale), roundNothing)
	return sum, err == nil
}

func parseDecimals(a, b any) (x, y *big.Rat, ok bool) {
	x, okX := new(big.Rat).SetString(Spell(a))
	y, okY := new(big.Rat).SetString(Spell(b))
	return x, y, okX && okY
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
		switch {
		case a == b:
			return 0
		case x:
			return 1
		}
		return -1
	}
	if t.Kind == Decimal {
		if x, y, ok := parseDecimals(a, b); ok {
			return x.Cmp(y)
		}
	}
	return Compare(a, b)
}
