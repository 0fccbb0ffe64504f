package rows

import "slices"

// An ItemCache remembers the last written or parked value of up to two million items, so that a change to one
// field of a large hash doesn't rewrite the rows of all its fields. An evicted item is treated as changed, and
// written again.
//
// Each item is stored as a 64-bit stamp, built from [Item.Hashes]:
//
//	bits 44-63  from the identity hash, to find the item within its bucket
//	bits 1-43   from the content hash plus the Redis key's salt, to detect a changed value
//	bit 0       parkedBit
type ItemCache struct {
	buckets []stampBucket // the stamps, grouped by the low bits of the identity hash
	salts   [1024]uint64  // indexed by a hash of the Redis key; see ForgetKey
}

// A Memory is what an ItemCache knows about the present value of an item.
type Memory int

// The results of ItemCache.Recall.
const (
	IsNew Memory = iota // the item is unknown, or its value has changed
	WasWritten
	WasParked
)

const (
	cacheBuckets   = 1 << 16
	maxBucketItems = 32
)

// The bits of a stamp.
const (
	parkedBit    = 1
	contentMask  = (1<<44 - 1) &^ parkedBit
	identityMask = ^uint64(contentMask | parkedBit)

	// saltStep is the lowest bit of contentMask, so adding it to a salt always changes a stamp.
	saltStep = parkedBit << 1
)

// Recall reports whether the item's current value was written or parked. If the value has changed, the old one is
// evicted, because the upcoming write may commit without being acknowledged.
func (c *ItemCache) Recall(it *Item) Memory {
	bucket, stamp := c.locate(it)
	i, found := bucket.findItem(stamp)
	if !found {
		return IsNew
	}

	switch (*bucket)[i] {
	case stamp:
		return WasWritten
	case stamp | parkedBit:
		return WasParked
	default:
		// If the new value committed unnoticed and Redis then returned to the old one, the old stamp would make the
		// worker skip a write that the row needs.
		bucket.remove(i)
		return IsNew
	}
}

// Remember records that the item's current value was written or parked.
func (c *ItemCache) Remember(it *Item, isParked bool) {
	bucket, stamp := c.locate(it)
	if isParked {
		stamp |= parkedBit
	}
	bucket.put(stamp)
}

// Forget evicts an item.
func (c *ItemCache) Forget(it *Item) {
	bucket, stamp := c.locate(it)
	if i, found := bucket.findItem(stamp); found {
		bucket.remove(i)
	}
}

// ForgetKey invalidates all items of a key by changing its salt. Keys that share the salt are invalidated too.
func (c *ItemCache) ForgetKey(key string) { *c.saltOf(key) += saltStep }

// saltOf returns the number that is added to the content hashes of a Redis key's items. Changing it makes them all look
// changed, without having to find them.
func (c *ItemCache) saltOf(key string) *uint64 {
	i := hashText(0, key) % uint64(len(c.salts))
	return &c.salts[i]
}

// locate returns the item's bucket, and the stamp for its current value. It allocates the buckets on first use.
func (c *ItemCache) locate(it *Item) (bucket *stampBucket, stamp uint64) {
	if c.buckets == nil {
		c.buckets = make([]stampBucket, cacheBuckets)
	}

	identity, content := it.Hashes()
	salted := content + *c.saltOf(it.Key)
	stamp = (identity & identityMask) | (salted & contentMask)
	return &c.buckets[identity%cacheBuckets], stamp
}

// A stampBucket holds the stamps of up to maxBucketItems items.
type stampBucket []uint64

// findItem returns the index of the stored stamp that belongs to the same item as stamp.
func (b *stampBucket) findItem(stamp uint64) (index int, found bool) {
	for i, stored := range *b {
		if stored&identityMask == stamp&identityMask {
			return i, true
		}
	}
	return 0, false
}

// put stores an item's stamp, replacing its previous one.
func (b *stampBucket) put(stamp uint64) {
	if i, found := b.findItem(stamp); found {
		(*b)[i] = stamp
		return
	}
	if len(*b) < maxBucketItems {
		*b = append(*b, stamp)
		return
	}

	// The bucket is full. The content hash, which starts above parkedBit, picks a pseudorandom item to evict.
	evicted := (stamp >> 1) % maxBucketItems
	(*b)[evicted] = stamp
}

func (b *stampBucket) remove(i int) { *b = slices.Delete(*b, i, i+1) }
