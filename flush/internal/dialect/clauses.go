package dialect

import (
	"slices"
	"strings"
)

// keyColumns returns the quoted names of the first width key columns.
func (p *plan) keyColumns(width int) []string { return p.quotedColumns[:width] }

// qualifiedColumn returns the name of column i, with its table.
func (p *plan) qualifiedColumn(i int) string { return p.quotedName + "." + p.quotedColumns[i] }

// insertedNames returns the quoted column list of an INSERT: the plan's columns, and VersionColumn if the table has
// it.
func (p *plan) insertedNames() []string {
	if p.isVersioned {
		return append(slices.Clip(p.quotedColumns), p.server.quote(VersionColumn))
	}
	return p.quotedColumns
}

// versionArgs returns the version as an argument list, or nil if the table is unversioned.
func (p *plan) versionArgs(version int64) []any {
	if p.isVersioned {
		return []any{version}
	}
	return nil
}

// assignments returns a SET list that assigns set(i) to each mapped column i, and version to VersionColumn.
func (p *plan) assignments(version string, set func(i int) string) string {
	var terms []string
	keyWidth := len(p.table.Key)
	// A plan may omit mapped columns whose values are absent. It may also end with unmapped auto-increment columns,
	// which must not be assigned.
	mappedWidth := min(len(p.columns), keyWidth+len(p.table.Columns))
	for i := keyWidth; i < mappedWidth; i++ {
		terms = append(terms, p.quotedColumns[i]+" = "+set(i))
	}
	if p.isVersioned {
		terms = append(terms, p.server.quote(VersionColumn)+" = "+version)
	}
	return list(terms)
}

// conflictSQL returns an ON CONFLICT clause that skips or updates an existing row. excluded is the prefix for the
// columns of the proposed row, including the dot, such as "EXCLUDED.".
func (p *plan) conflictSQL(existing onConflict, excluded string) string {
	text := "ON CONFLICT (" + list(p.keyColumns(len(p.table.Key))) + ") DO "
	set := p.assignments(excluded+p.server.quote(VersionColumn), func(i int) string {
		return p.server.mergeSQL(p, i, excluded+p.quotedColumns[i])
	})
	if existing == skipOnConflict || set == "" {
		return text + "NOTHING"
	}
	return text + "UPDATE SET " + set
}

// whereKeyed excludes rows with NULL in the key, which a unique index allows. They correspond to no Redis key, and
// would break keyset pagination.
func (p *plan) whereKeyed() string {
	return " WHERE " + strings.Join(p.keyColumns(p.table.ParentWidth), " IS NOT NULL AND ") + " IS NOT NULL"
}

// noVersion makes a read or delete cover all rows. Any other version excludes the rows that have it.
const noVersion = 0

// exceptVersion returns a condition such as " AND t.lockkeeper_version <> ?", which protects the rows that the
// transaction has just written. It returns "" if excludesVersion is false.
func (p *plan) exceptVersion(excludesVersion bool, parameter string) string {
	if !excludesVersion {
		return ""
	}
	return " AND " + p.quotedName + "." + p.server.quote(VersionColumn) + " <> " + parameter
}

// appendVersion appends the argument for the condition that exceptVersion returns, if a version is to be excluded.
func appendVersion(args []any, version int64) []any {
	if version == noVersion {
		return args
	}
	return append(args, version)
}

// list joins names with commas.
func list(names []string) string { return strings.Join(names, ", ") }

// repeated returns "item, item, ..., item".
func repeated(item string, n int) string {
	return strings.TrimSuffix(strings.Repeat(item+", ", n), ", ")
}
