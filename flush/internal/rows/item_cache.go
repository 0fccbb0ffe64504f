package rows

import (
	"slices"
)

// An ItemCache remembers the last written or parked value of up to two million items. An evicted item is simply treated
// as changed, and written again. Each item is stored as a 64-bit stamp, built from [Item.Hashes]:
//
//	bits 44-63  from the identity hash, to find the item within its bucket
//	bits 1-43   from the content hash plus the Redis key's salt, to detect a changed value
//	bit 0       parkedBit
type ItemCache struct {
	buckets [][]uint64   // the stamps, grouped by the low bits of the identity hash
	salts   [1024]uint64 // indexed by a hash of the Redis key; see ForgetKey
}

// A Memory is what an ItemCache knows about the present value of an item.
type Memory int

// The results of ItemCache.Recall.
const (
	IsNew Memory = iota
	WasWritten
	WasParked
)

const (
	cacheBuckets   = 1 << 16
	maxBucketItems = 32
	contentMask    = 1<<44 - 1 // the bits of a stamp below its identity, including parkedBit
	parkedBit      = 1
	saltStep       = parkedBit << 1 // the lowest content bit of a stamp
)

// Recall reports whether the item's current value was written or parked. If the value has changed, the old one is
// evicted, because the upcoming write may commit without being acknowledged.
func (c *ItemCache) Recall(it *Item) Memory {
	bucket, i, stamp := c.find(it)
	if i < 0 {
		return IsNew
	}
	switch (*bucket)[i] {
	case stamp:
		return WasWritten
	case stamp | parkedBit:
		return WasParked
	}
	*bucket = slices.Delete(*bucket, i, i+1)
	return IsNew
}

// Remember notes that an item is written or parked.
func (c *ItemCache) Remember(it *Item, isParked bool) {
	bucket, i, stamp := c.find(it)
	if isParked {
		stamp |= parkedBit
	}
	switch {
	case i >= 0:
		(*bucket)[i] = stamp
	case len(*bucket) < maxBucketItems:
		*bucket = append(*bucket, stamp)
	default:
		// The bucket is full. The content hash, which starts above parkedBit, picks a pseudorandom victim.
		evicted := (stamp >> 1) % maxBucketItems
		(*bucket)[evicted] = stamp
	}
}

// Forget evicts an item.
func (c *ItemCache) Forget(it *Item) {
	if bucket, i, _ := c.find(it); i >= 0 {
		*bucket = slices.Delete(*bucket, i, i+1)
	}
}

// ForgetKey invalidates all items of a key by changing its salt. Keys that share the salt are invalidated too.
func (c *ItemCache) ForgetKey(key string) { *c.saltOf(key) += saltStep }

// saltOf returns the number that is added to the content hashes of a Redis key's items. Changing it makes them all look
// changed, without having to find them.
func (c *ItemCache) saltOf(key string) *uint64 {
	return &c.salts[hashText(0, key)%uint64(len(c.salts))]
}

// find returns the item's bucket, its index in that bucket or -1, and the stamp for its current value.
func (c *ItemCache) find(it *Item) (bucket *[]uint64, index int, stamp uint64) {
	if c.buckets == nil {
		c.buckets = make([][]uint64, cacheBuckets)
	}
	identity, content := it.Hashes()
	bucket = &c.buckets[identity%cacheBuckets]
	identityBits := identity &^ contentMask
	contentBits := (content + *c.saltOf(it.Key)) & contentMask &^ parkedBit
	index = slices.IndexFunc(*bucket, func(other uint64) bool { return other&^contentMask == identityBits })
	return bucket, index, identityBits | contentBits
}
