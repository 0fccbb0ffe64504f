// Package batch builds table rows from Redis values. [Fill] reads the values for a page of dirty keys, and each key
// then yields rows or is parked, deferred or skipped. The worker, plan, verify and load all build their rows here.
//
// # Terms
//
//   - A route (route.Route) is a compiled mapping. Mappings that share the same Redis keys form a family, whose first
//     member, the reader, reads the keys for all of them.
//   - A mark (ledger.Mark) records that a Redis key is dirty.
//   - An item (rows.Item) is one entry as it was read from Redis: a whole value, field, member, element or stream
//     entry.
//   - A [Row] is the change for one Redis key or item. It can write several table rows, each a slice of cells: the
//     primary key values, followed by the other columns.
//   - A Row is taken if a take mapping has consumed its entry. The value of any other Row is still in its Redis key.
//   - A deferred Row is left for a later batch, and its Redis key stays dirty.
//   - A surplus row is a table row whose entry has been removed from Redis.
package batch
