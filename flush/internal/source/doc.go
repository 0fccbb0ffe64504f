// Package source accesses the application's Redis keys: it scans them, reads their values, captures their changes and
// recreates them for a load. It hides the differences between a single server and Redis Cluster.
//
// On a cluster, the job's own keys share one hash slot. Application keys in that slot are local, and a script can use
// them together with the job's keys. All others are remote: each needs a separate request, and can't be changed and
// marked as dirty atomically.
package source
