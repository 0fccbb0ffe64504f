// Package batch converts Redis values to the changes that a flush writes, and tracks what becomes of them. The worker,
// plan, verify and load all build their changes here.
//
// A [Batch] goes through these steps:
//
//  1. [Fill] reads the values of some dirty keys. Each key yields changes, waits, or is parked or skipped.
//  2. [AddDeletes] adds a delete for each surplus row.
//  3. The worker writes the changes in one or more transactions, each an [Attempt], which gives every change a [Fate].
//  4. The worker acknowledges the batch in Redis, which clears the marks of the keys that are fully flushed. The
//     [Pager] remembers where the next batch continues with the others.
//
// # Terms
//
//   - A route (route.Route) is a compiled mapping. Mappings that share the same Redis keys form a family, whose first
//     member, the reader, reads the keys for all of them. A custom route is written by user code.
//   - A mark (ledger.Mark) records that a Redis key is dirty.
//   - A digest is a hash of a Redis key's value. A scan marks the key if its value doesn't match the stored digest.
//   - An item (rows.Item) is one entry as it was read from Redis: a whole value, field, member, element or stream
//     entry.
//   - A [Change] is what one Redis key or item writes. It can have several table rows, each a slice of cells: the
//     primary key values, followed by the other columns.
//   - A change is consumed if a take mapping has removed its entry from the Redis key. The value of any other change
//     is still in its Redis key.
//   - A waiting change is left for a later batch.
//   - A parked key or entry can't be written, and is in the job's dead-letter queue.
//   - A surplus row is a table row whose entry has been removed from Redis.
package batch
