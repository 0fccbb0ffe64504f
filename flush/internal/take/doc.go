// Package take consumes the entries of take mappings, so that each reaches the database exactly once.
//
// A [Consumer] moves entries from their Redis keys into a staged batch, hands them to the worker, and drops the staged
// batch after the commit. Each hash slot lists its staged batches in a staging log in Redis, and has a checkpoint in
// the database that records how far they are written.
//
// Work arrives as a [Task], which asks for the entries of some Redis keys:
//
//  1. Submit puts the task into an inbox, and AcceptTasks moves it to the queue (task_queue.go).
//  2. Fill runs the queued tasks round-robin. Each step stages some entries and builds their rows (stage.go).
//  3. Ack completes the task once the batch with its last entries is written.
//
// The consumer only stages entries while it is in sync, meaning that it knows the checkpoints and staging logs. After
// anything that puts this in doubt, Fill reloads both (staging_logs.go).
package take
