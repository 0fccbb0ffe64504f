// Package take moves the items of mappings with Take out of Redis, so that each reaches the database exactly once.
// A [Consumer] stages them in staged batches, adds them to batches, and drops the staged batches after the commit.
package take
