// Package sqlerr reads database error codes from the errors of the common SQL drivers, without importing any of them.
package sqlerr
