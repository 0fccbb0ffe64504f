package value

import (
	"fmt"
	"math"
	"math/big"
	"strings"
)

// A Merge says how a column's new value is combined with its stored value. It is the internal form of flush.Merge. With
// the zero Merge, the new value replaces the stored one.
type Merge string

// The merges that keep the sum, the largest value and the first value.
const (
	Add   Merge = "add"
	Max   Merge = "max"
	First Merge = "first"
)

// overwrite is the zero Merge.
const overwrite Merge = ""

// Absent is a placeholder value that means "don't write this column". An existing row keeps its value, and a new row
// gets the column's default.
type Absent struct{}

// A mergeRule has everything that the flush knows about a kind of merge.
type mergeRule struct {
	// accepts reports whether the merge supports a column kind.
	accepts func(Kind) bool

	// combine merges two values in Go. Neither is Absent, and old is not nil.
	combine func(t Type, old, later any) (any, error)

	// sql is the template that merges them in the database. It is empty if the database computes nothing.
	sql string

	accumulates bool // the values are deltas, so writes are not idempotent
	keepsStored bool // the column is written only while it is NULL
}

// mergeRules defines every merge. An unknown merge yields the zero mergeRule, whose functions are nil.
var mergeRules = map[Merge]mergeRule{
	overwrite: {
		accepts: func(Kind) bool { return true },
		combine: func(_ Type, _, later any) (any, error) { return later, nil },
	},
	Add: {
		accepts:     Kind.IsNumber,
		combine:     Type.add,
		sql:         "coalesce({stored}, 0) + {sent}",
		accumulates: true,
	},
	Max: {
		accepts: func(k Kind) bool { return k.IsNumber() || k.IsTime() },
		combine: Type.larger,
		// A comparison with a stored NULL isn't true, so the sent value wins.
		sql: "CASE WHEN {stored} >= {sent} THEN {stored} ELSE {sent} END",
	},
	First: {
		accepts:     func(Kind) bool { return true },
		combine:     func(_ Type, old, _ any) (any, error) { return old, nil },
		keepsStored: true,
	},
}

// Accepts reports whether the merge exists, and works with values of the kind.
func (m Merge) Accepts(k Kind) bool {
	rule, exists := mergeRules[m]
	return exists && rule.accepts(k)
}

// Computes reports whether the database adds or compares values.
func (m Merge) Computes() bool { return mergeRules[m].sql != "" }

// Accumulates reports whether values are deltas. If so, the column starts at zero, only the result has to be within its
// range, and writes are not idempotent.
func (m Merge) Accumulates() bool { return mergeRules[m].accumulates }

// KeepsStored reports whether a column is written only while it is NULL.
func (m Merge) KeepsStored() bool { return mergeRules[m].keepsStored }

// SQL returns the SQL expression for a column's new value. stored and sent are the expressions for its current value
// and for the value from Redis. For example, Add.SQL("views", "?") returns "coalesce(views, 0) + ?".
func (m Merge) SQL(stored, sent string) string {
	if !m.Computes() {
		return sent
	}
	placeholders := strings.NewReplacer("{stored}", stored, "{sent}", sent)
	return placeholders.Replace(mergeRules[m].sql)
}

// CountSent returns how many times the value from Redis appears in the expression that [Merge.SQL] returns.
func (m Merge) CountSent() int { return strings.Count(m.SQL("", "?"), "?") }

// Combine returns the value that a column has after old and then later are written to it. Either may be Absent, and a
// nil old is treated as Absent. It returns an error if a sum overflows the type.
func (m Merge) Combine(t Type, old, later any) (any, error) {
	switch {
	case later == Absent{}:
		return old, nil
	case old == nil, old == Absent{}:
		return later, nil
	}

	rule, exists := mergeRules[m]
	if !exists {
		return nil, fmt.Errorf("there is no merge %q", m)
	}
	return rule.combine(t, old, later)
}

func (t Type) larger(old, later any) (any, error) {
	if t.Compare(old, later) >= 0 {
		return old, nil
	}
	return later, nil
}

func (t Type) add(old, later any) (any, error) {
	if sum, fits := t.addNumbers(old, later); fits {
		return sum, nil
	}
	return nil, fmt.Errorf("the sum of %s and %s does not fit into %s", Show(old), Show(later), t)
}

// addNumbers adds two values of t. fits is false if the sum overflows, or if the values can't be added.
func (t Type) addNumbers(a, b any) (sum any, fits bool) {
	switch x := a.(type) {
	case int64:
		y, ok := b.(int64)
		return x + y, ok && sumFitsInt64(x, y)
	case uint64:
		y, ok := b.(uint64)
		return x + y, ok && x <= math.MaxUint64-y
	case float64:
		y, ok := b.(float64)
		return x + y, ok && !math.IsInf(x+y, 0)
	}
	return t.addDecimals(a, b)
}

func sumFitsInt64(x, y int64) bool {
	if y < 0 {
		return x >= math.MinInt64-y
	}
	return x <= math.MaxInt64-y
}

func (t Type) addDecimals(a, b any) (sum any, fits bool) {
	x, okX := decimalToRat(a)
	y, okY := decimalToRat(b)
	if !okX || !okY {
		return nil, false
	}

	text := x.Add(x, y).FloatString(t.Scale)
	sum, err := t.toDecimal(text, roundNothing)
	return sum, err == nil
}

// decimalToRat parses the value of a Decimal, which is held as a string, for exact arithmetic.
func decimalToRat(v any) (*big.Rat, bool) { return new(big.Rat).SetString(PlainText(v)) }
