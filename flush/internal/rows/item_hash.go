package rows

import "strconv"

const (
	fnvOffsetBasis = 14695981039346656037
	fnvPrime       = 1099511628211
	goldenRatio    = 0x9e3779b97f4a7c15 // the multiplier of Fibonacci hashing
)

// Hashes returns a hash of the item's key and name, and one that also covers its value. Both are stable across processes.
func (it *Item) Hashes() (identity, content uint64) {
	identity = hashText(hashText(fnvOffsetBasis, it.Key), it.Name)
	return identity, hashText(identity, it.Value)
}

// hashText adds text to the FNV-1a hash sum. It then mixes the bits further, because ItemDigest adds hashes together,
// and those sums must not collide either.
func hashText(sum uint64, text string) uint64 {
	for i := range len(text) {
		sum = (sum ^ uint64(text[i])) * fnvPrime
	}
	// The shift mixes the high bits into the low ones, and the multiplication does the reverse.
	for range 2 {
		sum = (sum ^ sum>>32) * goldenRatio
	}
	return sum ^ sum>>32
}

// An ItemDigest is the digest of a key that is read in pages. The order of the items makes no difference to it.
type ItemDigest uint64

// Add returns the digest with some more items.
func (d ItemDigest) Add(items []Item) ItemDigest {
	for i := range items {
		_, content := items[i].Hashes()
		d += ItemDigest(content)
	}
	return d
}

func (d ItemDigest) String() string { return strconv.FormatUint(uint64(d), 16) }
