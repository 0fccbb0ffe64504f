package dialect

import (
	"context"
	"regexp"
)

// sqliteNullViolation captures the column in "NOT NULL constraint failed: events.kind". A driver may append the code.
var sqliteNullViolation = regexp.MustCompile(`(?m)NOT NULL constraint failed: [^.]+\.(.+?)(?: \(\d+\))?$`)

func (sqlite) nullColumn(err error) string {
	if match := sqliteNullViolation.FindStringSubmatch(err.Error()); match != nil {
		return match[1]
	}
	return ""
}

// classify decides by SQLite's primary result code. The comments give each code's name without its SQLITE_ prefix.
func (sqlite) classify(err error, code string) Class {
	switch code {
	case "19": // CONSTRAINT, also for a type that a STRICT table rejects
		if errorContains(err, "FOREIGN KEY") {
			return BadReference
		}
		return BadRow
	case "18", "20": // TOOBIG, MISMATCH
		return BadRow
	case "3", "23", "25", "26": // PERM, AUTH, RANGE, NOTADB
		return BadSchema
	case "1": // ERROR: either the statement is invalid, or a function failed in a trigger, an index or a column
		if errorContains(err, badStatement...) {
			return BadSchema
		}
		return Unclear
	case "2", "4", "12", "16", "24": // INTERNAL, ABORT, NOTFOUND, EMPTY, FORMAT
		return Unclear
	}
	return Transient
}

// badStatement lists substrings of the errors for statements that can't run with any values. Matching on the text is
// safe because SQLite doesn't localize its messages.
var badStatement = []string{
	"no such",
	"has no column",
	"values were supplied", // an INSERT without a column list, after a column was added
	"ambiguous column name",
	"generated column",
	"foreign key mismatch",
	"syntax error",
	"ON CONFLICT clause",
	"cannot modify",
	"malformed database schema",
}

func (sqlite) findCause(_ context.Context, _ Queryer, _ error, code string) string {
	if code == "8" { // SQLITE_READONLY
		return "the database file can't be written: check its permissions, and that the file system is writable"
	}
	return ""
}
