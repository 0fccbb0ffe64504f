package sqlerr

import "strings"

// A MissingGrantsError adds the GRANT statements that the database user needs to the error of a failed operation.
type MissingGrantsError struct {
	Err        error
	Statements []string
}

func (e *MissingGrantsError) Error() string {
	return e.Err.Error() + "\nThe user lacks privileges. Once the tables exist, ask an administrator to run this " +
		"in the same database:\n  " + strings.Join(e.Statements, "\n  ")
}

func (e *MissingGrantsError) Unwrap() error { return e.Err }
