package dialect

import (
	"math"
	"strconv"
	"strings"
)

// A keyCase builds a CASE expression that maps each key to a result, such as CASE id WHEN ? THEN ? ... END. Unlike
// a join with a VALUES list, it compares keys using the type and collation of their columns.
//
// The server evaluates a CASE linearly for every row, so a long one is nested as a search tree:
//
//	CASE WHEN id <= ? THEN CASE id WHEN ? THEN ? ... END
//	     WHEN id <= ? THEN CASE id WHEN ? THEN ? ... END
//	     ELSE CASE id WHEN ? THEN ? ... END END
//
// Unless the keys are sorted integers, each subtree is selected with id IN (?, ...) instead.
type keyCase struct {
	plan   *plan
	order  caseOrder
	result caseResult

	text      strings.Builder
	arguments []caseArgument // in the order of the placeholders in text
}

// A caseOrder says what is known about the order of the keys.
type caseOrder int

const (
	arbitraryKeys caseOrder = iota
	ascendingIntegers
)

// A caseResult says what follows THEN for each key.
type caseResult int

const (
	thenNewValue caseResult = iota // a placeholder for the row's new value, for an UPDATE
	thenKeyIndex                   // 0 for the first key, 1 for the second and so on, for a lookup
)

// A caseArgument says what to bind at one place in the expression: a row's key, or its new value.
type caseArgument struct {
	row     int
	isValue bool
}

const (
	subtreeGrowth   = 12                // a full subtree has 12 keys, or 144, or 1,728
	maxCaseBranches = 2 * subtreeGrowth // in one CASE, whether its branches are keys or subtrees
	keysPerBound    = 8                 // for estimates: a tree has at most one "id <= ?" for this many keys
)

// newKeyCase builds the expression for the given number of keys.
func newKeyCase(p *plan, keys int, order caseOrder, result caseResult) *keyCase {
	// Leave room for each key, its value, and the bounds of the subtrees.
	expectedArguments := 2*keys + keys/keysPerBound
	c := &keyCase{
		plan:      p,
		order:     order,
		result:    result,
		arguments: make([]caseArgument, 0, expectedArguments),
	}
	c.writeTree(0, keys)
	return c
}

// writeTree writes the CASE for the keys from start up to, but not including, end.
func (c *keyCase) writeTree(start, end int) {
	// A composite key is never nested, because writeCondition selects a subtree by one column.
	if end-start <= maxCaseBranches || len(c.plan.table.Key) > 1 {
		c.writeLeaf(start, end)
		return
	}

	size := subtreeSize(end - start)
	c.text.WriteString("CASE")
	for end-start > size {
		c.writeCondition(start, start+size)
		c.writeTree(start, start+size)
		start += size
	}

	// The last subtree needs no condition.
	c.text.WriteString(" ELSE ")
	c.writeTree(start, end)
	c.text.WriteString(" END")
}

// subtreeSize returns the smallest power of subtreeGrowth that splits the keys into at most maxCaseBranches subtrees.
// For example, 1,000 keys are split into subtrees of 144, and those into subtrees of 12.
func subtreeSize(keys int) int {
	size := subtreeGrowth
	for size*maxCaseBranches < keys {
		size *= subtreeGrowth
	}
	return size
}

// writeCondition writes the WHEN clause that selects the subtree for the keys from start to end.
func (c *keyCase) writeCondition(start, end int) {
	if c.order == ascendingIntegers {
		largest := end - 1
		c.text.WriteString(" WHEN " + c.plan.quotedColumns[0] + " <= ? THEN ")
		c.bindKey(largest)
		return
	}

	const keyWidth = 1
	inList := c.plan.parentsCondition(keyWidth, end-start) // such as id IN (?, ?, ?)
	c.text.WriteString(" WHEN " + inList + " THEN ")
	for row := start; row < end; row++ {
		c.bindKey(row)
	}
}

// writeLeaf writes an innermost CASE, with one branch per key. The second form is for a composite key:
//
//	CASE id WHEN ? THEN ... END
//	CASE WHEN a = ? AND b = ? THEN ... END
func (c *keyCase) writeLeaf(start, end int) {
	var when string
	if keyWidth := len(c.plan.table.Key); keyWidth == 1 {
		c.text.WriteString("CASE ")
		c.text.WriteString(c.plan.quotedColumns[0])
		when = " WHEN ? THEN "
	} else {
		c.text.WriteString("CASE")
		when = " WHEN " + strings.Join(c.plan.keyColumns(keyWidth), " = ? AND ") + " = ? THEN "
	}

	for row := start; row < end; row++ {
		c.text.WriteString(when)
		c.bindKey(row)

		switch c.result {
		case thenNewValue:
			c.text.WriteString("?")
			c.bindValue(row)
		case thenKeyIndex:
			c.text.WriteString(strconv.Itoa(row))
		}
	}
	c.text.WriteString(" END")
}

func (c *keyCase) bindKey(row int) {
	c.arguments = append(c.arguments, caseArgument{row: row})
}

func (c *keyCase) bindValue(row int) {
	c.arguments = append(c.arguments, caseArgument{row: row, isValue: true})
}

// flatRows holds rows of encoded values back to back in one slice.
type flatRows struct {
	values []any
	width  int // the number of values in each row
}

func (r flatRows) row(n int) []any { return r.values[n*r.width : (n+1)*r.width] }

// appendUpdateArguments appends the arguments of a thenNewValue expression that sets column i.
func (c *keyCase) appendUpdateArguments(args []any, rows flatRows, i int) []any {
	keyWidth := len(c.plan.table.Key)
	for _, argument := range c.arguments {
		row := rows.row(argument.row)
		if argument.isValue {
			args = append(args, row[i])
		} else {
			args = append(args, row[:keyWidth]...)
		}
	}
	return args
}

// lookupArguments returns the arguments of a thenKeyIndex expression, which binds only keys.
func (c *keyCase) lookupArguments(keys flatRows) []any {
	var args []any
	for _, argument := range c.arguments {
		args = append(args, keys.row(argument.row)...)
	}
	return args
}

// caseOrderOf returns ascendingIntegers if the key is a single integer column, and the rows are sorted by it.
func (p *plan) caseOrderOf(rows [][]any) caseOrder {
	if len(p.table.Key) != 1 {
		return arbitraryKeys
	}

	// Inspect each key as it will be sent, because a codec may turn an integer into a string.
	var encoded []any
	previous := int64(math.MinInt64)
	for _, row := range rows {
		encoded = p.appendArguments(encoded[:0], row[:1])
		key, isInteger := encoded[0].(int64)
		if !isInteger || key < previous {
			return arbitraryKeys
		}
		previous = key
	}
	return ascendingIntegers
}
