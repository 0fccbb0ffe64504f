package core

import "strings"

// Suffixes of the keys that derive from a lock's key. They are reserved, so that
// no lock's key can be another's counter.
const (
	FenceSuffix  = ":lk-fence"
	LineSuffix   = ":lk-line"
	PlacesSuffix = ":lk-places"
)

// Prefixes of the lock names of flush jobs and schedules. The name continues inside the hash tag.
const (
	FlushLockPrefix    = "flush:{"
	ScheduleLockPrefix = "schedule:{"
)

// LockKeys returns a lock's key and the keys that derive from it, all in one slot. A key without a hash
// tag becomes the tag of the others. With a tag, a suffix does not change the slot.
func LockKeys(key string) [4]string {
	open, end := "", ""
	if HashTag(key) == "" {
		open, end = "{", "}"
	}

	// The three keys share one string, which saves allocations for callers that create a lock for each use.
	all := open + key + end + FenceSuffix + open + key + end + LineSuffix + open + key + end + PlacesSuffix
	tag := len(open) + len(key) + len(end)
	queue := tag + len(FenceSuffix)
	waiters := queue + tag + len(LineSuffix)
	return [4]string{key, all[:queue], all[queue:waiters], all[waiters:]}
}

// EndsSuffix is the key suffix of the sorted set that stores when each holder of a shared lock expires. It ends like a
// wait queue's key, so it isn't listed as a lock.
const EndsSuffix = ":lk-ends" + LineSuffix

// GroupKeys returns the keys that a lock with several holders adds, given the key of its queue.
func GroupKeys(queue string) (ends, holders string) {
	return strings.TrimSuffix(queue, LineSuffix) + EndsSuffix, queue + PlacesSuffix
}

// IsDerived reports whether a key is a lock's token counter, wait queue or waiter records.
func IsDerived(key string) bool {
	return strings.HasSuffix(key, FenceSuffix) || strings.HasSuffix(key, LineSuffix) || strings.HasSuffix(key, PlacesSuffix)
}

// HashTag returns the part of a key that decides its slot in a Redis Cluster: the text between the
// first { and the first } after it. "" means that the whole key does.
func HashTag(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	tag, _, closed := strings.Cut(rest, "}")
	if !closed {
		return ""
	}

	return tag
}
