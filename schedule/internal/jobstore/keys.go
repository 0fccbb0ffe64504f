package jobstore

import (
	"github.com/lockkeeper/lockkeeper/internal/core"
)

// Keys are the keys of one job, all in one cluster slot.
type Keys struct {
	Lock  string // the key of the lock
	State string // hash: the state of the job
	Runs  string // list: runs that have ended, the latest first
}

// LockName returns the name of a job's lock.
func LockName(schedule, job string) string {
	return core.ScheduleLockPrefix + schedule + "/" + job + "}"
}

func keysOf(prefix, schedule, job string) Keys {
	lock := prefix + LockName(schedule, job)
	return Keys{Lock: lock, State: lock + ":state", Runs: lock + ":runs"}
}

// membersKey returns the key of the hash with the reports of a schedule's processes.
func membersKey(prefix, schedule string) string {
	return prefix + core.ScheduleLockPrefix + schedule + "}:members"
}

// channelOf returns the channel on which processes hear of an operator's request. The rights of a lock
// client include it.
func channelOf(prefix, schedule string) string { return prefix + "wake:schedule:" + schedule }

// outputKey returns the key of the hash with the output of a schedule's runs. It ends like the state of a
// job, because the releases take a key with any new name for a lock.
func outputKey(prefix, schedule string) string {
	return prefix + core.ScheduleLockPrefix + schedule + "}:state"
}
