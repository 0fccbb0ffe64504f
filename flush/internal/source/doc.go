// Package source accesses the application's Redis keys: it scans them, reads their values, captures their changes and
// recreates them for a load. It hides the differences between a single server and Redis Cluster.
//
// On a cluster, the job's own keys share one hash slot. Application keys in that slot are local, and a script can use
// them together with the job's keys. All others are remote: each needs a separate request, and can't be changed and
// marked as dirty atomically.
//
// The package uses these terms:
//
//   - A walk ([Redis.Walk]) finds key names with SCAN.
//   - A value is the content of a key. A [Reader] reads values, and a [Restorer] recreates them from rows.
//   - An item is one field, member or element of a key. A [PageReader] reads items a page at a time.
//   - A stream's tail is the entries after its cursor, which is the ID of the last flushed entry.
//   - A plain command is one that is sent directly, not from a Lua script.
//   - A [Budget] limits the bytes that the scripts in one pipeline return.
//   - A [Feed] receives change notifications, with one listener per primary.
package source
