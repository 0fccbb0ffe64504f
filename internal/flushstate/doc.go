// Package flushstate has the pure verdicts on a flush job. Its callers read the facts from Redis and the database, and
// it says what they mean:
//
//   - [JudgeFlush]: whether the job can make progress, and what stops it;
//   - [JudgeLoss]: whether Redis has lost data, and whether the job has to halt for that;
//   - [MeasureGap]: how far Redis and the database disagree on the last batch;
//   - [Position]: how far a Redis server has come in its writes;
//   - [Locations]: the databases in which the job has been seen;
//   - [Eviction] and [Migrations]: whether keys may have been evicted, or moved between nodes.
//
// Like package core, it starts no goroutine, reads no clock and does no I/O.
package flushstate
