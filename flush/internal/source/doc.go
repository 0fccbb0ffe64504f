// Package source works on the application's keys in Redis: it walks through them, reads their values, and creates
// them for a load. It is the only part of the flush that knows one server from a cluster.
//
// On a cluster, the job's own keys are in one hash slot, and a script can also use the application's keys of that
// slot. All others are remote: each needs a request of its own, and can't be changed and marked in one step.
package source
