package dialect

import (
	"context"
	"errors"
	"fmt"
	"reflect"
)

func (postgres) guessCode(err error) string {
	var state interface{ SQLState() string }
	if errors.As(err, &state) {
		return state.SQLState()
	}
	return ""
}

func (s postgres) lacksCharacter(err error) bool {
	return s.guessCode(err) == "22P05" // untranslatable_character
}

// classify checks for a few specific SQLSTATEs, and otherwise decides by the first two characters, which give the
// class.
func (postgres) classify(err error, state string) Class {
	switch state {
	case "42501": // insufficient_privilege
		if deniesRow(err) {
			return BadRow
		}
	case "0A000": // feature_not_supported
		if errorField(err, "Routine") == "RevalidateCachedQuery" { // a column has a new type, and the driver prepares the query again
			return Transient
		}
	case "42P05", // duplicate_prepared_statement, behind a pooler
		"XX001", "XX002": // data_corrupted, index_corrupted
		return Transient
	case "23503", // foreign_key_violation
		"23001": // restrict_violation
		return BadReference
	case "54000": // program_limit_exceeded: a key that is too long for its index
		return BadRow
	case "55000": // object_not_in_prerequisite_state: such as a table without a replica identity
		return BadSchema
	}
	const sqlStateLength = 5
	if len(state) != sqlStateLength { // the server reported no error, as when the connection breaks
		return Transient
	}
	switch state[:2] {
	case "22", "23", // data exception, integrity constraint violation
		"21",       // cardinality violation: rows of one batch that are equal for the database
		"27", "44", // triggered data change violation, WITH CHECK OPTION violation
		"P0": // an exception that a trigger raises
		return BadRow
	case "42", "28", "3D", "3F", // syntax or access rule, authorization, no such database, no such schema
		"0A", "2F", "38", "39", "54": // not supported, errors of functions, limits of the program
		return BadSchema
	case "08", "53", "57", "58", // connection, resources, operator intervention, system error
		"25", "26", "40", "55", "72", // state of the transaction or session, rollback, locks, snapshot too old
		"F0", "HV": // configuration file, another server
		return Transient
	}
	return Unclear // such as internal_error, with which hstore rejects a text, or a code that a trigger invents
}

// deniesRow reports whether a policy or trigger rejected one row, as opposed to a missing privilege. Both have the
// same SQLSTATE and the message may be localized, but pgx and lib/pq also report the server routine.
// ExecWithCheckOptions enforces policies, and exec_stmt_raise runs a RAISE statement in PL/pgSQL.
func deniesRow(err error) bool {
	routine := errorField(err, "Routine")
	return routine == "ExecWithCheckOptions" || routine == "exec_stmt_raise" || errorContains(err, "violates row-level security")
}

// errorField returns a field of a pgx or lib/pq error, or "". It uses reflection because this package imports no
// driver.
func errorField(err error, name string) string {
	for ; err != nil; err = errors.Unwrap(err) {
		if v := reflect.Indirect(reflect.ValueOf(err)); v.Kind() == reflect.Struct && v.FieldByName(name).IsValid() {
			return fmt.Sprint(v.FieldByName(name))
		}
	}
	return ""
}

func (postgres) findCause(_ context.Context, _ Queryer, err error, code string) string {
	if errorContains(err, "unsupported startup parameter") {
		return "a connection pooler rejected the session settings: add ?pooler=true to the URL, and restart the worker"
	}
	switch code {
	case "25006": // read_only_sql_transaction
		return readOnlyCause
	case "26000", "42P05": // invalid_sql_statement_name, duplicate_prepared_statement
		return "prepared statements don't work through this transaction-mode pooler: add ?pooler=true to the URL " +
			"(in a Go program that uses pgx, add ?default_query_exec_mode=exec)"
	}
	return ""
}
