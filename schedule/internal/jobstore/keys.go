package jobstore

import (
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// Keys are a job's Redis keys, which share a hash slot.
type Keys struct {
	Lock  string // string: the job's lock
	State string // hash: the state of the job
	Runs  string // list: the job's history, newest first
}

// LockName returns the name of a job's lock.
func LockName(schedule, job string) string {
	return core.ScheduleLockPrefix + schedule + "/" + job + "}"
}

func keysOf(prefix, schedule, job string) Keys {
	lock := prefix + LockName(schedule, job)
	return Keys{Lock: lock, State: lock + ":state", Runs: lock + ":runs"}
}

// membersKey returns the key of the hash that holds the schedulers' heartbeats.
func membersKey(prefix, schedule string) string {
	return prefix + core.ScheduleLockPrefix + schedule + "}:members"
}

// channelOf returns the Pub/Sub channel for operator requests. The ACL permissions for locks already cover it.
func channelOf(prefix, schedule string) string { return prefix + "wake:schedule:" + schedule }

// outputKey returns the key of the hash that holds a schedule's output. It reuses the ":state" suffix, because older
// releases would mistake a key with an unknown suffix for a lock.
func outputKey(prefix, schedule string) string {
	return prefix + core.ScheduleLockPrefix + schedule + "}:state"
}
