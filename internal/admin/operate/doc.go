// Package operate implements operator actions on schedules, flush jobs and locks, such as triggering, pausing and
// stepping down. The CLI and the dashboard share it, so their checks and messages are the same.
//
// [Schedule], [Flush] and [Break] return a message that describes the result. A [Refusal] explains why an action was
// rejected, a [monitor.DecisionError] lists the recovery options of a halted job, and an [UnconfirmedError] means that a
// failover may undo the action. All other errors come from Redis.
package operate
