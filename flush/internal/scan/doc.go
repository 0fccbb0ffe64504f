// Package scan finds changes that the application hasn't marked. It compares keys with their digests, captures Redis
// change notifications, and passes the keys of take mappings to the consumer.
//
// The active worker has one Runner per epoch. Its dispatcher decides when each scanner runs, and its follower receives
// the change notifications. Any process can run a single scan with a Finder.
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
package scan
