package dialect

import (
	"math"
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
	plan        *plan
	isAscending bool               // the keys are sorted integers, so <= can select a subtree
	result      func(n int) string // the SQL for key n, or "?" to bind that row's value
	text        strings.Builder
	arguments   []caseArgument
}

// A caseArgument says what to bind at one place in the expression: a row's key, or its new value.
type caseArgument struct {
	row     int
	isValue bool
}

const (
	caseBranches   = 12               // the factor by which subtrees grow from one level to the next
	maxLeafKeys    = 2 * caseBranches // the most branches in one CASE, whether they are keys or subtrees
	keysPerSubtree = 8                // sorted keys need at most one <= argument for this many keys
)

func newKeyCase(p *plan, keys int, isAscending bool, result func(n int) string) *keyCase {
	expectedArguments := 2*keys + keys/keysPerSubtree // each key, its value, and the bounds of the subtrees
	c := &keyCase{plan: p, isAscending: isAscending, result: result, arguments: make([]caseArgument, 0, expectedArguments)}
	c.writeTree(0, keys)
	return c
}

// writeTree writes the CASE for the keys from start up to, but not including, end.
func (c *keyCase) writeTree(start, end int) {
	// A composite key is never nested, because writeCondition selects a subtree by one column.
	if end-start <= maxLeafKeys || len(c.plan.table.Key) > 1 {
		c.writeKeys(start, end)
		return
	}
	// Choose the smallest power of caseBranches that yields at most maxLeafKeys subtrees. For example, 1,000 keys are
	// split into subtrees of 144, and those into subtrees of 12.
	subtreeKeys := caseBranches
	for subtreeKeys*maxLeafKeys < end-start {
		subtreeKeys *= caseBranches
	}
	c.text.WriteString("CASE")
	for ; start+subtreeKeys < end; start += subtreeKeys {
		c.writeCondition(start, start+subtreeKeys)
		c.writeTree(start, start+subtreeKeys)
	}
	c.text.WriteString(" ELSE ")
	c.writeTree(start, end)
	c.text.WriteString(" END")
}

// writeCondition writes the WHEN clause that selects the subtree for the keys from start to end.
func (c *keyCase) writeCondition(start, end int) {
	if c.isAscending {
		c.text.WriteString(" WHEN " + c.plan.quotedColumns[0] + " <= ? THEN ")
		start = end - 1 // only the subtree's largest key is bound
	} else {
		c.text.WriteString(" WHEN " + c.plan.parentsCondition(1, end-start) + " THEN ")
	}
	for n := start; n < end; n++ {
		c.arguments = append(c.arguments, caseArgument{row: n})
	}
}

// writeKeys writes an innermost CASE, with one branch per key.
func (c *keyCase) writeKeys(start, end int) {
	when := " WHEN ? THEN "
	c.text.WriteString("CASE")
	if keyWidth := len(c.plan.table.Key); keyWidth == 1 {
		c.text.WriteString(" " + c.plan.quotedColumns[0])
	} else {
		when = " WHEN " + strings.Join(c.plan.keyColumns(keyWidth), " = ? AND ") + " = ? THEN "
	}
	for n := start; n < end; n++ {
		result := c.result(n)
		c.text.WriteString(when)
		c.text.WriteString(result)
		c.arguments = append(c.arguments, caseArgument{row: n})
		if result == "?" {
			c.arguments = append(c.arguments, caseArgument{row: n, isValue: true})
		}
	}
	c.text.WriteString(" END")
}

// appendArguments appends the expression's arguments for column i. values is a flattened list of rows of the given
// width.
func (c *keyCase) appendArguments(args, values []any, width, i int) []any {
	for _, a := range c.arguments {
		row := values[a.row*width:]
		if a.isValue {
			args = append(args, row[i])
		} else {
			args = append(args, row[:len(c.plan.table.Key)]...)
		}
	}
	return args
}

// hasAscendingIntegers reports whether the key is a single integer column, and the rows are sorted by it.
func (p *plan) hasAscendingIntegers(rows [][]any) bool {
	if len(p.table.Key) != 1 {
		return false
	}
	var sent []any
	previous := int64(math.MinInt64)
	for _, row := range rows {
		sent = p.appendArguments(sent[:0], row[:1])
		key, isInteger := sent[0].(int64)
		if !isInteger || key < previous {
			return false
		}
		previous = key
	}
	return true
}
