// Package sizing adapts the size of batches and transactions to the speed of the database. It uses no clock or I/O.
package sizing
