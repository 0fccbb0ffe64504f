// Package monitor reads the state of everything that uses Lockkeeper on one Redis: schedules,
// flushes and locks. The commands that show it, the checks for monitors and the HTTP API share
// its types and its judgement. The JSON of the types is part of the program's interface.
//
//   - [NewSchedule], [NewFlush] and [NewLock] convert the status values of the packages schedule, flush and
//     lockkeeper into those types, and add the states that apply, with their remedies.
//   - [Schedule.Check], [Schedule.CheckJob], [Flush.Check] and [CheckLock] say in one line whether all is well.
//   - A [Collector] reads them from Redis, for many readers at once. It needs no file: it finds schedules and
//     flushes by their keys.
package monitor
