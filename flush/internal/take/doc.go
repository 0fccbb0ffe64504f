// Package take consumes the entries of take mappings, so that each reaches the database exactly once.
//
// A [Consumer] moves entries from their Redis keys into a staged batch, hands them to the worker, and drops the staged
// batch after the commit. Each hash slot lists its staged batches in a staging log in Redis, and has a checkpoint in
// the database that records how far they are written.
//
// Work arrives as a [Task], which asks for the entries of some Redis keys:
//
//  1. Submit puts the task into an inbox, and AcceptTasks moves it to the queue (task_queue.go).
//  2. Fill runs the queued tasks round-robin (task_steps.go). Each step stages some entries (stage.go), and
//     adds a batch.Change for each (changes.go).
//  3. Ack completes the task once the batch with its last entries is written.
//
// The consumer only stages entries while it is in sync, meaning that it knows the checkpoints and staging logs. After
// anything that puts this in doubt, Fill reloads both (synchronize.go).
//
// # Terms
//
//   - A route (route.Route) is a compiled mapping. Its Family lists all mappings that share its Redis keys.
//   - A pick is a Redis key, or some of its fields or members, that a task is about to consume (picks.go).
//   - The control hash (ledger.Control) is the job's shared state in Redis, such as its pauses.
//   - A hash slot is open if it may have staged batches. source.OwnSlot is the slot of the job's own Redis keys.
//   - A leftover is a staged batch that a failed pass or an earlier worker didn't finish writing.
//   - A batch is in flight from Fill until Ack.
//   - A fault is a problem that pauses one mapping, whereas an error fails the pass (faults.go).
//   - A Redis key that can't be consumed, for example because of its type, is reported: it is shown as parked, and
//     its value stays in Redis.
//   - Consumed entries that can't be written are parked in the table lockkeeper_parked. The oldest are listed: they
//     have a copy in Redis for operators to see (listing.go). A summary per mapping stands for the rest.
//   - A sweep retries or drops many parked entries at an operator's request (sweeps.go).
package take
