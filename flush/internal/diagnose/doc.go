// Package diagnose looks for mistakes in a flush job by comparing its mappings with samples of Redis and the database.
// It writes nothing.
//
// A finding is a warning only if there is evidence of a mistake. Whatever a correct setup can also show, such as an
// unused queue or sessions that expire, is a note. A check that can't finish becomes a note too, never an error.
//
// All checks get their Redis keys from one short scan (job.Survey), so their cost doesn't depend on the keyspace.
package diagnose
