package rows

import (
	"slices"
)

// An ItemCache remembers the last written or parked value of up to two million items, in 8 bytes each. Eviction is
// harmless: the item is treated as changed, and written again.
type ItemCache struct {
	buckets [][]uint64 // each element has the high bits of an item's place, the low bits of its content, and parkedBit
	salts   [1024]uint64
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
	contentMask    = 1<<44 - 1
	parkedBit      = 1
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
func (c *ItemCache) ForgetKey(key string) { *c.saltOf(key) += 2 * parkedBit }

func (c *ItemCache) saltOf(key string) *uint64 {
	return &c.salts[hashText(0, key)%uint64(len(c.salts))]
}

func (c *ItemCache) find(it *Item) (bucket *[]uint64, index int, stamp uint64) {
	if c.buckets == nil {
		c.buckets = make([][]uint64, cacheBuckets)
	}
	place, content := it.Hashes()
	bucket = &c.buckets[place%cacheBuckets]
	placeBits := place &^ contentMask
	contentBits := (content + *c.saltOf(it.Key)) & contentMask &^ parkedBit
	index = slices.IndexFunc(*bucket, func(other uint64) bool { return other&^contentMask == placeBits })
	return bucket, index, placeBits | contentBits
}
