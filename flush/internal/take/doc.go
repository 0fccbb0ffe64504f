// Package take moves the items of mappings with Take out of Redis, so that each reaches the database exactly once.
// A [Consumer] moves them into staged batches in Redis, passes them to the worker, and drops them after the commit.
package take
