// Package reconcile compares Redis keys with their rows, for plan, verify and load. All three build rows with package
// batch, as the worker does, and share one comparison (compareRows). Package flush documents their options and results.
//
// The package uses these terms, in addition to those of package route (route, family, reader and exact key):
//
//   - A change (batch.Change) is what one Redis key or entry writes. It can consist of several table rows.
//   - A table row is a []any of cells: first the primary key, and then the other mapped columns. A stored row is a
//     table row that was read from the database.
//   - A PK prefix is the leading part of a primary key that comes from the Redis key, such as 7 for the set friends:7.
//   - A preview holds the changes that a worker would build from some Redis keys. Reading it writes nothing.
//   - A mismatch is a difference that one comparison has seen. It becomes a finding if a later comparison confirms it,
//     and its Redis key isn't dirty.
//   - A surplus row is a stored row whose entry has been removed from Redis.
//   - A unit is what a load writes to Redis in one step: a whole Redis key, or one item, such as a hash field.
//   - A conflict is a unit for which Redis disagrees with the stored rows.
//
// Verify counts a stream as one key, under the first outcome that applies to any of its entries: different, unreadable,
// parked or the same.
//
// In results, the field Table holds the name of a mapping (route.Route.Name).
package reconcile
