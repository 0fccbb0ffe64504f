package schedulerules

import "github.com/lockkeeper/lockkeeper/internal/lock/core"

// JobListsKey returns the Redis key that records which jobs the schedulers of a schedule have. Its suffix keeps it out
// of the lock listings of every release.
func JobListsKey(prefix, schedule string) string {
	return prefix + core.ScheduleLockPrefix + schedule + "}:lk-lists" + core.PlacesSuffix
}
