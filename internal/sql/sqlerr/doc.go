// Package sqlerr reads database error codes from the errors of the common SQL drivers, without importing any of them.
// It also defines [MissingGrantsError] and [ErrReadsClock], which the flush returns and the commands read.
package sqlerr
