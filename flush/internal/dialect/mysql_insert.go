package dialect

import (
	"context"
	"database/sql"
	"strings"
)

// insertRows sends rows in multi-row INSERTs, and returns the number of affected rows. If the driver uses prepared
// statements, the INSERTs are shorter, because preparing one statement for all rows would double the server's time.
func (s mysql) insertRows(
	ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64, existing onConflict,
) (int64, error) {
	const preparedArguments = 7200
	limit := s.writeCapacity(p)
	if s.session.prepares {
		limit.arguments = min(limit.arguments, preparedArguments)
	}

	buildSQL := func(rowCount int) string { return s.insertSQL(p, rowCount, existing) }
	return s.sendRows(ctx, tx, p, rows, version, limit, buildSQL)
}

func (s mysql) insertSQL(p *plan, rows int, existing onConflict) string {
	columns := commaList(p.insertedNames())
	text := s.statementPrefix(p, "INSERT") + "INTO " + p.quotedName + " (" + columns + ") " + p.valuesSQL(rows)
	if existing != updateOnConflict {
		return text
	}
	if !s.isMariaDB {
		text += " AS lockkeeper_new"
	}
	return text + " ON DUPLICATE KEY UPDATE " + s.upsertAssignments(p)
}

// upsertAssignments returns the list for ON DUPLICATE KEY UPDATE. That clause fires for any unique index, so it could
// overwrite a row with a different key. One assignment is therefore built to fail unless the keys match. In a
// versioned table on MariaDB, for example:
//
//	name = VALUES(name),
//	lockkeeper_version = IF(t.id = VALUES(id), VALUES(lockkeeper_version), 'the row of another key')
//
// The version column is numeric, so the server rejects that string. An unversioned table fails with an overflow
// instead. It gets the check on its first non-key column, or on the key if no other column is mapped.
func (s mysql) upsertAssignments(p *plan) string {
	sameKey := s.sameKeyCondition(p)
	newVersion := s.proposedValue(s.quote(VersionColumn))
	checkedVersion := "IF(" + sameKey + ", " + newVersion + ", '" + otherKey + "')"

	firstNonKey := len(p.table.Key)
	assignments := p.assignments(checkedVersion, func(i int) string {
		merged := s.mergeSQL(p, i, s.proposedValue(p.quotedColumns[i]))
		if !p.isVersioned && i == firstNonKey {
			return overflowUnless(sameKey, merged)
		}
		return merged
	})
	if assignments != "" {
		return assignments
	}

	// There is nothing to update, so the check assigns the first key column to itself.
	return p.quotedColumns[0] + " = " + overflowUnless(sameKey, p.qualifiedColumn(0))
}

// sameKeyCondition returns SQL that is true if the conflicting row has the key of the row being inserted.
func (s mysql) sameKeyCondition(p *plan) string {
	terms := make([]string, len(p.table.Key))
	for i := range terms {
		terms[i] = p.qualifiedColumn(i) + " = " + s.proposedValue(p.quotedColumns[i])
	}
	return strings.Join(terms, " AND ")
}

// proposedValue refers to a column of the row being inserted. MySQL has deprecated VALUES(), and MariaDB has no row
// aliases.
func (s mysql) proposedValue(column string) string {
	if s.isMariaDB {
		return "VALUES(" + column + ")"
	}
	return "lockkeeper_new." + column
}

// overflowUnless returns SQL that evaluates to result if condition is true, and fails otherwise.
//
// It adds 0 or 1 to the largest integer. Adding 0 gives a nonzero number, which IF treats as true, and adding 1 is an
// out-of-range error. The NULL branch is never reached.
func overflowUnless(condition, result string) string {
	return "IF(" + maxUnsignedBigint + " + ((" + condition + ") IS NOT TRUE), " + result + ", NULL)"
}

// maxUnsignedBigint is the maximum of BIGINT UNSIGNED, so adding 1 overflows.
const maxUnsignedBigint = "18446744073709551615"

// otherKey is assigned to the version column when an upsert hits a row with a different key. It is not a number,
// so the server rejects the statement.
const otherKey = "the row of another key"

// hitOtherKey reports whether an upsert failed the check in upsertAssignments, because it conflicted with a row that
// has a different key.
func hitOtherKey(err error, code string) bool {
	switch code {
	case mysqlResultOutOfRange:
		// The message quotes the addition from overflowUnless.
		return errorContains(err, maxUnsignedBigint+" + ")
	case mysqlIncorrectValue:
		return errorContains(err, "'"+otherKey+"'") && errorContains(err, VersionColumn)
	}
	return false
}
