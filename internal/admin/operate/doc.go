// Package operate carries out users' requests about schedules, flushes and locks, such as a run,
// a pause or a hand-over. The commands and the web page share it, so both make the same checks
// and give the same answers.
//
//   - [Schedule], [Flush] and [Break] return the result of a request in a sentence. A [Refusal] says why nothing
//     was done, and an [UnconfirmedError] that a failover may undo it. All other errors are those of Redis.
package operate
