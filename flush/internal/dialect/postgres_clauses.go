package dialect

import (
	"strconv"
	"strings"
)

// whereParents returns the WHERE clause that matches the parents, which are passed as the first width arrays. If
// width is more than 1, the statement must also include the FROM item from unnest.
func (s postgres) whereParents(p *plan, width int, excludesVersion bool) string {
	terms := make([]string, width)
	for i := range terms {
		terms[i] = p.qualifiedColumn(i) + " = u." + p.quotedColumns[i]
	}
	if width == 1 {
		terms[0] = p.qualifiedColumn(0) + " = ANY (" + s.arrayParameters(p, 1)[0] + ")"
	}
	return " WHERE " + strings.Join(terms, " AND ") + p.exceptVersion(excludesVersion, bigintParameter(width+1))
}

// sentRows returns a FROM item that unnests the first width arrays as lockkeeper_new(c0, c1, ..., n), where n is
// the row number, and the condition that joins it to the table.
func (s postgres) sentRows(p *plan, width int) (from, match string) {
	arrays := s.arrayParameters(p, len(p.table.Key))
	var names, terms []string
	for i := range width {
		names = append(names, "c"+strconv.Itoa(i))
		if p.isKeyColumn(i) {
			terms = append(terms, p.qualifiedColumn(i)+" = "+s.codecOf(p, i).dropZone("lockkeeper_new."+names[i]))
		} else {
			arrays = append(arrays, s.parameter(p, i)+"[]")
		}
	}
	if p.isUnique {
		// The key has an index, but the planner would scan the whole table if it saw many keys. A subquery hides the
		// array's length from it.
		for i := range arrays {
			arrays[i] = "(SELECT " + arrays[i] + ")"
		}
	}
	return "unnest(" + list(arrays) + ") WITH ORDINALITY AS lockkeeper_new(" + list(names) + ", n)", strings.Join(terms, " AND ")
}

// unnest returns a FROM item for the first width arrays, such as unnest($1::bigint[], $2::text[]) AS u(id, name).
func (s postgres) unnest(p *plan, width int) string {
	return "unnest(" + list(s.arrayParameters(p, width)) + ") AS u(" + list(p.quotedColumns[:width]) + ")"
}

// arrayParameters returns the array parameters for the first width columns. A key that is invalid for its column
// becomes NULL and matches nothing, instead of failing the whole statement.
func (s postgres) arrayParameters(p *plan, width int) []string {
	params := make([]string, width)
	for i := range params {
		params[i] = s.parameter(p, i) + "[]"
		switch codec := s.codecOf(p, i); {
		case codec.validKeySQL != "":
			params[i] = "ARRAY(SELECT CASE WHEN " + codec.validKeySQL + " THEN v::" + codec.cast + " END FROM unnest(" + params[i] + ") WITH ORDINALITY AS a(v, n) ORDER BY n)"
		case codec.cast != "":
			params[i] += "::" + codec.cast + "[]"
		}
	}
	return params
}

// parameter returns the typed placeholder for column i, such as $1::bigint.
func (s postgres) parameter(p *plan, i int) string {
	return "$" + strconv.Itoa(i+1) + "::" + s.sentType(p, i)
}

// bigintParameter returns parameter number n, counted from 1, as a bigint.
func bigintParameter(n int) string { return "$" + strconv.Itoa(n) + "::bigint" }

// selectedColumns returns the expressions that read the first width columns.
func (s postgres) selectedColumns(p *plan, width int) []string {
	columns := make([]string, width)
	for i := range columns {
		columns[i] = p.qualifiedColumn(i)
		if s.codecOf(p, i).money {
			columns[i] += "::numeric"
		}
		if s.codecOf(p, i).readAsText {
			columns[i] += "::text"
		}
	}
	return columns
}
