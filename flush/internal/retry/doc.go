// Package retry decides whether a change is written, waits, is parked or is dropped, and when it is tried again. Start at
// [Decide]. The package uses no clock, goroutines or I/O: callers pass in the time and carry out the decisions.
//
// A consumed entry waits in lockkeeper_parked, for one of these reasons:
//
//	Reason         Next attempt                       Attempts           Operators see it as
//	LockedRow      later the more rows are locked     unlimited          backlog
//	MissingParent  after MinDelay                     up to MaxAttempts  backlog
//	Rejected       after MinDelay, or with backoff    MaxAttempts        parked
//	PausedMapping  when the mapping resumes           unlimited          parked
//	Requested      immediately                        one                parked
//
// The attempts for a missing parent continue beyond that limit for as long as a mapping may still insert it. Entries
// that must stay in order with such an entry wait as LockedRow, and get no retries of their own. A Rejected entry
// gets only one more attempt once an opposite waits behind it.
//
// A dirty key waits in Redis, and is read again after [RequeueDelay]. Its changes follow the rule for LockedRow if their
// rows are locked, and the rule for Rejected otherwise, but count as backlog until their last attempt.
//
// The worker reads one batch while it writes another, so each side has its own state, and neither needs a mutex:
//
//   - The reader's [Queue] holds the consumed entries to read back from lockkeeper_parked.
//   - The writer's [WaitList] holds the locked rows and rejected changes, and keeps each row's entries in order.
//   - A [Plan] travels with each batch from the queue to the wait list and back.
//
// All of this state is in memory, so attempt counts start over with each epoch.
//
// # Terms
//
//   - A change (batch.Change) is what one Redis key or entry writes, and a row is a row of the application's table.
//   - A change comes either from a dirty key, whose value stays in Redis, or from an entry that a take mapping has
//     consumed. The IDs of consumed entries increase over time.
//   - A record is a consumed entry as it is stored in lockkeeper_parked. It is "stored as waiting" if it says that it
//     waits for a locked row, a missing parent or a paused mapping, rather than that it was rejected.
//   - A route is the compiled form of a mapping.
//   - A change waits when it is left for a later batch, and so does its row. Its retry is due after a delay.
//   - A transaction blocks when it stands still until it gets a SQL lock or reaches its lock timeout.
//   - A cooldown suspends blocking or retrying after it has wasted time.
//   - A conflict is an attempt that found its row locked. A row with repeated conflicts is starving (locks.go).
//   - A dependent row isn't locked, but may only succeed after another waiting row is written (dependencies.go).
//   - The quota is the number of rejected changes that one batch may retry (throttle.go).
package retry
