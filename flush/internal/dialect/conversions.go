package dialect

import "fmt"

// checkConversions returns an error for each column whose type would make merges inexact or keys collide.
func (p *plan) checkConversions() (errs []error) {
	for i := range p.columns {
		dbColumn := p.codecs[i].column
		if dbColumn == nil {
			continue
		}
		if problem, found := p.findConversionProblem(i); found {
			errs = append(errs, fmt.Errorf("column %q of table %q has type %s, %s",
				dbColumn.name, p.table.Name, dbColumn.typ, problem))
		}
	}
	return errs
}

// findConversionProblem returns the rest of a sentence that begins with "column c of table t has type x, ".
func (p *plan) findConversionProblem(i int) (problem string, found bool) {
	if p.isKeyColumn(i) && !p.table.IsMirror() {
		return p.findKeyProblem(i)
	}
	if p.columns[i].Merge.Computes() {
		return p.findMergeProblem(i)
	}
	return "", false
}

// findKeyProblem explains why key column i could match the wrong row. An integer column, for example,
// may convert the text key 7up to 7.
func (p *plan) findKeyProblem(i int) (problem string, found bool) {
	if !p.findAmbiguity(i).converts {
		return "", false
	}
	if p.codecs[i].enforced.family == integerFamily {
		return "so a text key could match the wrong row: map the key as int64", true
	}
	const format = "so a key of type %s could match the wrong row: use the column's type in the mapping"
	return fmt.Sprintf(format, p.columns[i].Type), true
}

// findMergeProblem explains why the type of column i is unsuitable for its merge.
func (p *plan) findMergeProblem(i int) (problem string, found bool) {
	merge := p.columns[i].Merge
	codec := &p.codecs[i]
	if codec.roundsSums && merge.Accumulates() {
		const format = "which would round the sums of merge: %s; " +
			"change it to an exact type, or map it as float64 to accept rounding"
		return fmt.Sprintf(format, merge), true
	}
	if codec.enforced.family == unenforcedFamily {
		return "", false
	}

	mergesNumbers := p.columns[i].Type.Kind.IsNumber()
	if mergesNumbers && !codec.enforced.isNumber() {
		const format = "but merge: %s requires a numeric column: change its type, or use sql"
		return fmt.Sprintf(format, merge), true
	}
	if !mergesNumbers && !codec.enforced.hasDate() {
		const format = "but merge: %s requires a date or timestamp column: change its type, or use sql"
		return fmt.Sprintf(format, merge), true
	}
	return "", false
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
