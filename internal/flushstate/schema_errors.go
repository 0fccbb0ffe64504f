package flushstate

import "regexp"

// These match the errors of the worker's own check, SQLite, PostgreSQL (lib/pq may omit the code), MariaDB and MySQL.
var (
	columnError = regexp.MustCompile(
		`has no column|no such column|SQLSTATE 42703|column \S+( of relation \S+)? does not exist|Error 1054\b`)
	tableError = regexp.MustCompile(`there is no table|no such table|SQLSTATE 42P01|relation \S+ does not exist|Error 1146\b`)
)

// IsMissingColumn reports whether the text of a database error says that a column doesn't exist.
func IsMissingColumn(text string) bool { return columnError.MatchString(text) }

// IsMissingTable is like IsMissingColumn for a table.
func IsMissingTable(text string) bool { return tableError.MatchString(text) }
