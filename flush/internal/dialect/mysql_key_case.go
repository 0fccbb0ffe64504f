package dialect

import (
	"math"
	"slices"
	"strings"
)

// A keyCase is an expression that has a result for the row of each key. Unlike a join with a list of rows, it compares the
// keys in the types and collations of their columns. The server goes through a CASE for each row, so a long one is a
// tree: the outer ones find the part that has the key.
type keyCase struct {
	p           *plan
	isAscending bool               // the keys are integers in their order, so the last one tells a part
	result      func(n int) string // for the n-th key; a question mark is its value
	text        strings.Builder
	arguments   []caseArgument
}

// A caseArgument is the key of a row, or its value.
type caseArgument struct {
	row     int
	isValue bool
}

// caseBranches is how many parts or keys one CASE of a tree has.
const caseBranches = 12

func newKeyCase(p *plan, keys int, isAscending bool, result func(n int) string) *keyCase {
	c := &keyCase{p: p, isAscending: isAscending, result: result, arguments: make([]caseArgument, 0, 2*keys+keys/8)}
	c.writeTree(0, keys)
	return c
}

func (c *keyCase) writeTree(start, end int) {
	if end-start <= 2*caseBranches || len(c.p.table.Key) > 1 { // the server searches a list by halving only for one column
		c.writeKeys(start, end)
		return
	}
	size := caseBranches
	for size*2*caseBranches < end-start {
		size *= caseBranches
	}
	c.text.WriteString("CASE")
	for ; start+size < end; start += size {
		c.writeCondition(start, start+size)
		c.writeTree(start, start+size)
	}
	c.text.WriteString(" ELSE ")
	c.writeTree(start, end)
	c.text.WriteString(" END")
}

func (c *keyCase) writeCondition(start, end int) {
	if c.isAscending {
		c.text.WriteString(" WHEN " + c.p.names[0] + " <= ? THEN ")
		start = end - 1
	} else {
		c.text.WriteString(" WHEN " + c.p.matchParents(1, end-start) + " THEN ")
	}
	for n := start; n < end; n++ {
		c.arguments = append(c.arguments, caseArgument{row: n})
	}
}

func (c *keyCase) writeKeys(start, end int) {
	when := " WHEN ? THEN "
	c.text.WriteString("CASE")
	if key := len(c.p.table.Key); key == 1 {
		c.text.WriteString(" " + c.p.names[0])
	} else {
		when = " WHEN " + strings.Join(c.p.keyColumns(key), " = ? AND ") + " = ? THEN "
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

// appendArguments appends those of the expression for the i-th column. values has rows of some width, one after the other.
func (c *keyCase) appendArguments(args, values []any, width, i int) []any {
	for _, a := range c.arguments {
		row := values[a.row*width:]
		if a.isValue {
			args = append(args, row[i])
		} else {
			args = append(args, row[:len(c.p.table.Key)]...)
		}
	}
	return args
}

// hasAscendingIntegers reports whether the server gets the keys as integers, and in their order.
func (p *plan) hasAscendingIntegers(rows [][]any) bool {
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
	return len(p.table.Key) == 1
}

// keyIndexName returns the name of a searchable unique index that has just the one column of the key, or "" if none is known.
func (p *plan) keyIndexName() string {
	for _, index := range slices.Concat([]indexInfo{{"PRIMARY", p.primary}}, p.unique) {
		if len(index.columns) == 1 && len(p.table.Key) == 1 && p.hasInKey(index.columns...) && slices.Contains(p.searchable, index.name) {
			return index.name
		}
	}
	return ""
}
