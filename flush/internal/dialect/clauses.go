package dialect

import (
	"slices"
	"strings"
)

// This file builds the SQL fragments that several databases share.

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

// versionArgs returns the version for a write to store, as an argument list, or nil if the table has no VersionColumn.
func (p *plan) versionArgs(version int64) []any {
	if p.isVersioned {
		return []any{version}
	}
	return nil
}

// assignments returns a SET list, such as "score" = ?, "lockkeeper_version" = ?. valueSQL(i) is the expression
// for mapped column i, and versionSQL is the one for VersionColumn. Key columns are not assigned.
func (p *plan) assignments(versionSQL string, valueSQL func(i int) string) string {
	keyWidth := len(p.table.Key)
	mappedWidth := keyWidth + len(p.table.Columns) // excludes any unmapped auto-increment columns at the plan's end
	if len(p.columns) < mappedWidth {
		mappedWidth = len(p.columns) // the plan omits columns whose values are absent
	}

	var terms []string
	for i := keyWidth; i < mappedWidth; i++ {
		terms = append(terms, p.quotedColumns[i]+" = "+valueSQL(i))
	}
	if p.isVersioned {
		terms = append(terms, p.server.quote(VersionColumn)+" = "+versionSQL)
	}
	return commaList(terms)
}

// conflictSQL returns an ON CONFLICT clause that skips or updates an existing row. excluded is the prefix for the
// columns of the proposed row, including the dot, such as "EXCLUDED.".
func (p *plan) conflictSQL(action onConflict, excluded string) string {
	key := p.keyColumns(len(p.table.Key))
	prefix := "ON CONFLICT (" + commaList(key) + ") DO "

	proposedVersion := excluded + p.server.quote(VersionColumn)
	mergedValue := func(i int) string {
		return p.server.mergeSQL(p, i, excluded+p.quotedColumns[i])
	}
	set := p.assignments(proposedVersion, mergedValue)

	if action == skipOnConflict || set == "" {
		return prefix + "NOTHING"
	}
	return prefix + "UPDATE SET " + set
}

// whereParentNotNull excludes rows with NULL in the key, which a unique index allows. They correspond to no Redis key, and
// would break keyset pagination.
func (p *plan) whereParentNotNull() string {
	parentColumns := p.keyColumns(p.table.ParentWidth)
	return " WHERE " + strings.Join(parentColumns, " IS NOT NULL AND ") + " IS NOT NULL"
}

// A write to a versioned table always stores a version, but a read or delete chooses whether to exclude one:
//
//	excludedVersion  SQL from exceptVersion          Argument from appendVersion
//	noVersion        none                            none
//	42               AND t.lockkeeper_version <> ?   42

// noVersion makes a read or delete cover all rows.
const noVersion = 0

// exceptVersion returns the condition that protects the rows that the transaction has just written, or "".
func (p *plan) exceptVersion(excludesVersion bool, parameter string) string {
	if !excludesVersion {
		return ""
	}
	return " AND " + p.quotedName + "." + p.server.quote(VersionColumn) + " <> " + parameter
}

// appendVersion appends the argument for the condition that exceptVersion returns, if any.
func appendVersion(args []any, excludedVersion int64) []any {
	if excludedVersion == noVersion {
		return args
	}
	return append(args, excludedVersion)
}

// commaList joins names with commas.
func commaList(names []string) string { return strings.Join(names, ", ") }

// repeated returns "item, item, ..., item".
func repeated(item string, n int) string {
	return strings.TrimSuffix(strings.Repeat(item+", ", n), ", ")
}
