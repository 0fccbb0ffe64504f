// Package sqlerr reads database error codes from the errors of the common SQL drivers, without importing any of them.
// It also defines [MissingGrantsError], which the flush returns and doctor reads.
package sqlerr
