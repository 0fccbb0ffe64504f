// Package scan finds changes that the application hasn't marked. It compares keys with their digests, captures Redis
// change notifications, and passes the keys of take mappings to the consumer.
//
// The active worker has one Runner per epoch. Its dispatcher decides when each scanner runs, its follower receives
// the change notifications, and its gate skips idle polls. Any process can run a single scan with a Finder.
//
// The package uses these terms, in addition to those of package route:
//
//   - A walk is one traversal of the Redis keyspace, which yields key names. It is incomplete if it may have missed
//     keys.
//   - A scan examines the keys of one mapping. Several scans can share a walk.
//   - A cooldown is the sleep between two scans of a mapping.
//   - A scan request comes from a command such as drain, and is identified by a number. A scanner answers it by
//     finishing a scan that began after the request.
//   - A gap is a period in which change notifications may have been missed. A later complete scan closes it.
//   - A key is gone if it has a digest, but no longer exists in Redis.
//   - The control hash is the job's shared state in Redis (ledger.Control), including the requests of commands.
//
// There are three kinds of scan:
//
//   - Most mappings compare each key with its digest, a hash of its value, and mark it if they differ (scanRoutes).
//   - With Changed, the application adds the keys that it changes to a Redis set, and the scan marks those
//     (scanChangedSet).
//   - With Take, the active worker passes the keys to its consumer without marking them (scanToTake).
package scan
