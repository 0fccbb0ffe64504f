// Package flushstate evaluates the health of a flush job, from state that its callers have read from Redis and the
// database:
//
//   - [JudgeFlush] decides whether the job can make progress, and what is blocking it.
//   - [JudgeLoss] decides whether Redis has lost data, and whether the job must halt.
//   - [MeasureGap] measures how far Redis and the database disagree about the last batch.
//   - [Finding] describes a likely or possible mistake in the job.
//   - [Position] identifies a point in a Redis server's write history.
//   - [Locations] lists the databases in which the job has been seen.
//   - [Eviction] and [Migrations] show whether Redis keys may have been evicted or moved between nodes.
//
// Like package core, it uses no goroutines, clock or I/O.
package flushstate
