package dialect

import "fmt"

// checkConversions returns an error for each column whose type would make merges inexact or keys collide.
func (p *plan) checkConversions() (errs []error) {
	for i, c := range p.columns {
		dbColumn := p.codecs[i].column
		if dbColumn == nil {
			continue
		}
		var problem string
		switch {
		case p.isKeyColumn(i) && !p.table.IsMirror():
			problem = p.findKeyProblem(i)
		case c.Merge.Computes():
			problem = p.findMergeProblem(i)
		}
		if problem != "" {
			errs = append(errs, fmt.Errorf("column %q of table %q has type %s, %s", dbColumn.name, p.table.Name, dbColumn.typ, problem))
		}
	}
	return errs
}

// findKeyProblem explains why key column i could match the wrong row, or returns "". An integer column, for example,
// may convert the text key 7up to 7.
func (p *plan) findKeyProblem(i int) string {
	switch {
	case !p.findAmbiguity(i).converts:
		return ""
	case p.codecs[i].enforced.family == integerFamily:
		return "so a text key could match the wrong row: map the key as int64"
	}
	return fmt.Sprintf("so a key of type %s could match the wrong row: use the column's type in the mapping", p.columns[i].Type)
}

// findMergeProblem explains why the type of column i is unsuitable for its merge, or returns "".
func (p *plan) findMergeProblem(i int) string {
	c := p.columns[i]
	typ := p.codecs[i].enforced
	switch {
	case p.codecs[i].roundsSums && c.Merge.Accumulates():
		return fmt.Sprintf("which would round the sums of merge: %s; change it to an exact type, or map it as float64 to accept rounding", c.Merge)
	case typ.family == unenforcedFamily:
		return ""
	case c.Type.Kind.IsNumber() && !typ.isNumber():
		return fmt.Sprintf("but merge: %s requires a numeric column: change its type, or use sql", c.Merge)
	case !c.Type.Kind.IsNumber() && !typ.hasDate():
		return fmt.Sprintf("but merge: %s requires a date or timestamp column: change its type, or use sql", c.Merge)
	}
	return ""
}

// An ambiguity explains why a key column can treat different keys as equal. The zero value means that it can't.
type ambiguity struct {
	reason   string
	change   string // how to fix the column
	converts bool   // a comparison converts the key, so that the text 7up may find the number 7
}

func (a ambiguity) exists() bool { return a.reason != "" }

// ambiguousType returns the ambiguity.reason for a column that is ambiguous because of its type.
func ambiguousType(dbColumn *columnInfo) string {
	return "has type " + dbColumn.typ + ", which can treat different keys as equal"
}
