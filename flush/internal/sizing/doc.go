// Package sizing adapts the size of batches and transactions to the speed of the database. It uses no clock or I/O.
//
// A batch is what the worker reads from Redis at one time, and it may be written in several transactions.
// Transactions must be short because the application may be waiting for their locks. Batches must be short because
// they delay the rows of other mappings.
//
// Each mapping has its own limit for the rows in a transaction. A transaction's fill is the sum of rows/limit over its
// mappings, so 1 means full. For example, 50 rows of a mapping with limit 100 and 100 rows of one with limit 400 give
// a fill of 0.75. The ceiling is the longest acceptable duration of a transaction, and the target is half of it.
package sizing
