package dialect

import (
	"strconv"
	"strings"
)

// PostgreSQL statements receive their rows as one array parameter per column, and turn them back into rows with
// unnest. This file builds the parts of SQL that those statements share.

// whereParents returns the WHERE clause that matches rows by their first width key columns:
//
//	width 1:  WHERE t.id = ANY ($1::bigint[])
//	width 2:  WHERE t.id = u.id AND t.name = u.name  (the caller must add u, with sentParents)
//
// excludesVersion adds a condition on the next parameter, such as AND t.lockkeeper_version <> $2::bigint.
func (s postgres) whereParents(p *plan, width int, excludesVersion bool) string {
	exceptVersion := p.exceptVersion(excludesVersion, bigintParameterAfter(width))
	if width == 1 {
		return " WHERE " + p.qualifiedColumn(0) + " = ANY (" + s.keyArray(p, 0) + ")" + exceptVersion
	}

	terms := make([]string, width)
	for i := range terms {
		terms[i] = p.qualifiedColumn(i) + " = u." + p.quotedColumns[i]
	}
	return " WHERE " + strings.Join(terms, " AND ") + exceptVersion
}

// sentParents returns a FROM item for the first width key columns:
//
//	unnest($1::bigint[], $2::text[]) AS u(id, name)
func (s postgres) sentParents(p *plan, width int) string {
	return "unnest(" + commaList(s.keyArrays(p, width)) + ") AS u(" + commaList(p.quotedColumns[:width]) + ")"
}

// sentRows returns a FROM item for the first width columns, which must include the whole key. n numbers the rows
// from 1:
//
//	unnest($1::bigint[], $2::text[]) WITH ORDINALITY AS lockkeeper_new(c0, c1, n)
func (s postgres) sentRows(p *plan, width int) string {
	keyWidth := len(p.table.Key)
	arrays := s.keyArrays(p, keyWidth)
	for i := keyWidth; i < width; i++ {
		arrays = append(arrays, s.parameter(p, i)+"[]")
	}

	// A unique key has an index, but the planner would scan the whole table if it saw many keys. A subquery hides
	// the array's length from it.
	if p.isUnique {
		for i := range arrays {
			arrays[i] = "(SELECT " + arrays[i] + ")"
		}
	}

	names := make([]string, width)
	for i := range names {
		names[i] = s.sentColumnName(i)
	}
	return "unnest(" + commaList(arrays) + ") WITH ORDINALITY AS lockkeeper_new(" + commaList(names) + ", n)"
}

// matchSentKeys returns the condition that joins sentRows to the table, such as t.id = lockkeeper_new.c0.
func (s postgres) matchSentKeys(p *plan) string {
	terms := make([]string, len(p.table.Key))
	for i := range terms {
		// If the column stores times without a zone, dropZone converts the sent time to UTC.
		sent := s.codecOf(p, i).dropZone("lockkeeper_new." + s.sentColumnName(i))
		terms[i] = p.qualifiedColumn(i) + " = " + sent
	}
	return strings.Join(terms, " AND ")
}

// sentColumnName returns the name that column i has in sentRows.
func (postgres) sentColumnName(i int) string { return "c" + strconv.Itoa(i) }

// keyArrays returns the array parameters for the first width key columns.
func (s postgres) keyArrays(p *plan, width int) []string {
	arrays := make([]string, width)
	for i := range arrays {
		arrays[i] = s.keyArray(p, i)
	}
	return arrays
}

// keyArray returns the array parameter for key column i, with the cast that the column needs.
func (s postgres) keyArray(p *plan, i int) string {
	array := s.parameter(p, i) + "[]"
	codec := s.codecOf(p, i)

	// Casting an invalid key, such as a label that an enum lacks, would fail the whole statement. Instead, that key
	// becomes NULL and matches nothing. validKeySQL is a condition that refers to the key as v.
	if codec.validKeySQL != "" {
		keyOrNull := "CASE WHEN " + codec.validKeySQL + " THEN v::" + codec.cast + " END"
		return "ARRAY(SELECT " + keyOrNull + " FROM unnest(" + array + ") WITH ORDINALITY AS a(v, n) ORDER BY n)"
	}
	if codec.cast != "" {
		return array + "::" + codec.cast + "[]"
	}
	return array
}

// parameter returns the typed placeholder for column i, such as $1::bigint.
func (s postgres) parameter(p *plan, i int) string {
	return "$" + strconv.Itoa(i+1) + "::" + s.sentType(p, i)
}

// bigintParameterAfter returns the placeholder that follows count others, such as $3::bigint after two.
func bigintParameterAfter(count int) string { return "$" + strconv.Itoa(count+1) + "::bigint" }

// selectedColumns returns the expressions that read the first width columns.
func (s postgres) selectedColumns(p *plan, width int) []string {
	columns := make([]string, width)
	for i := range columns {
		columns[i] = p.qualifiedColumn(i)
		if s.codecOf(p, i).isMoney {
			columns[i] += "::numeric"
		}
		if s.codecOf(p, i).readAsText {
			columns[i] += "::text"
		}
	}
	return columns
}
