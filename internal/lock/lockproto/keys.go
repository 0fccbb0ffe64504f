package lockproto

import (
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// Keys are a lock's Redis keys, which share a hash slot. They also determine whether a request uses the mutex or the sharer
// script. Requests alias them, so they must not be modified after first use.
type Keys struct{ all [keyCount]string }

// The scripts that acquire and release take the keys in this order.
const (
	lockKey = iota
	counterKey
	queueKey
	waitersKey
	expiriesKey // only sharers have this key and the next
	holdersKey
	keyCount
)

// KeysOf returns the keys of the mutex with this key.
func KeysOf(key string) Keys {
	var k Keys
	ofMutex := core.LockKeys(key)
	copy(k.all[:], ofMutex[:])
	return k
}

// ForSharer returns the keys that a sharer of the same lock needs.
func (k Keys) ForSharer() Keys {
	k.all[expiriesKey], k.all[holdersKey] = core.GroupKeys(k.all[queueKey])
	return k
}

// Lock returns the key whose value names the holder.
func (k *Keys) Lock() string { return k.all[lockKey] }

func (k *Keys) isSharer() bool { return k.all[expiriesKey] != "" }

// list returns the four keys of a mutex, or the six of a sharer.
func (k *Keys) list() []string {
	if k.isSharer() {
		return k.all[:]
	}

	return k.all[:expiriesKey]
}

// appendHoldKeys appends the three keys that lua/lease.lua needs to look up a hold. A mutex repeats its lock key, because
// Redis Cluster rejects a request that includes a missing key during slot migration.
func (k *Keys) appendHoldKeys(keys []string) []string {
	if k.isSharer() {
		return append(keys, k.Lock(), k.all[expiriesKey], k.all[holdersKey])
	}

	return append(keys, k.Lock(), k.Lock(), k.Lock())
}

// A Hold identifies the holder that a script verifies before a renewal or a fenced write.
type Hold struct {
	Keys  *Keys
	Owner string
	Slot  int
	Fence uint64 // 0 matches any fencing token
}

// encode returns the prefix that lua/lease.lua matches the hold against.
func (h Hold) encode() string {
	if h.Fence == 0 {
		return h.Owner + strconv.Itoa(h.Slot) + ":"
	}

	return h.Owner + strconv.Itoa(h.Slot) + ":" + formatFence(h.Fence) + ":"
}

// valuePrefix returns the expected prefix of a mutex's value.
func (h Hold) valuePrefix() string {
	if h.Fence == 0 {
		return h.Owner
	}

	return h.Owner + formatFence(h.Fence) + ":"
}
