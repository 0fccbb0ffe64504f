// Package monitor reads the schedules, flush jobs and locks in one Redis and evaluates their health. The CLI, the
// health checks and the HTTP API all use it, so they agree. The JSON encoding of its types is public API.
//
// [NewSchedule], [NewFlush] and [NewLock] convert status values from the schedule, flush and lockkeeper packages.
// Schedules and flush jobs get a [State] for each condition that applies, with a suggested fix. [Schedule.Check],
// [Schedule.CheckJob], [Flush.Check] and [CheckLock] reduce these to a one-line verdict.
// A job's [Status] summarizes its most important state.
//
// A [Collector] reads and caches this data for concurrent callers. It discovers schedules and flush jobs from their
// Redis keys, so it needs no config file.
package monitor
