package value

import (
	"fmt"
	"strconv"
	"strings"
)

// maxLoweringExamples is how many rows a Lowering names.
const maxLoweringExamples = 3

// A Lowering detects that a flush would overwrite a column's running totals with deltas. If most rows would decrease,
// as from views=5000 to views=3, Redis probably holds deltas.
type Lowering struct {
	Column string

	// Row counts, with examples of "stored number -> number in Redis".
	compared int // all rows whose stored number is positive
	lowered  int // 5000 -> 4997 or 3
	halved   int // 5000 -> 3

	examples []string // the first few lowered rows
}

// Compare records how a row's stored number would change if it were replaced by sent, the value from the given Redis
// key. It ignores rows whose stored number isn't positive, because overwriting it with a count would not lower it.
func (l *Lowering) Compare(redisKey string, stored, sent any) {
	before, err := strconv.ParseFloat(PlainText(stored), 64)
	if err != nil || before <= 0 {
		return
	}
	after, err := strconv.ParseFloat(PlainText(sent), 64)
	if err != nil {
		return
	}

	l.compared++
	if isRoughlyAtLeast(after, before) {
		return
	}
	l.lowered++
	if 2*after <= before {
		l.halved++
	}
	if len(l.examples) < maxLoweringExamples {
		example := fmt.Sprintf("%s -> %s for %s", PlainText(stored), PlainText(sent), quote(redisKey))
		l.examples = append(l.examples, example)
	}
}

// isRoughlyAtLeast reports whether a >= b, allowing for the relative error of a single-precision column.
func isRoughlyAtLeast(a, b float64) bool {
	const rounding = 1e-6
	return a >= b*(1-rounding)
}

// IsMost reports whether more than half of the numbers would be lowered. l may be nil.
func (l *Lowering) IsMost() bool { return l != nil && 2*l.lowered > l.compared }

// IsSteep reports whether most of the lowered numbers would lose at least half of their value.
func (l *Lowering) IsSteep() bool { return 2*l.halved > l.lowered }

// String describes how many rows would decrease, with a few examples.
func (l *Lowering) String() string {
	return fmt.Sprintf("the numbers in Redis would lower the column %q in %d of %d rows that were compared: %s",
		l.Column, l.lowered, l.compared, strings.Join(l.examples, ", "))
}
