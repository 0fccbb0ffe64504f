// Package sizing adapts the size of batches and transactions to the speed of the database. It uses no clock or I/O.
//
// A batch is what the worker reads from Redis at one time, and it may be written in several transactions.
// Transactions must be short because the application may be waiting for their locks. Batches must be short because
// they delay the rows of other mappings.
package sizing
