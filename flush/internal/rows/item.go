package rows

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// Field is the kind of an Item that is one field of a hash. The other kinds have the names of the types on Redis.
const Field = "field"

// An Item is the piece of a key that gives one row: the whole value of a string or hash, one field of a hash, or
// one element of another type. It says all that is needed to make the row, so it can outlive its key.
type Item struct {
	Kind   string
	Key    string
	Name   string   // of a field, or a member, a position in a list, the ID of a stream's entry
	Value  string   // of a string, a field or an element of a list, or a score
	Fields []string // of a hash or a stream's entry: name, value, name, value

	read    *Value   // takes the place of Fields for a hash that was read by the mapper's own fields
	element *element // nil unless the item is a piece of another one
}

// payload returns the text that a pattern for values or a path applies to.
func (it *Item) payload() string {
	if it.Kind == Set || it.Kind == SortedSet {
		return it.Name
	}
	return it.Value
}

// AppendItems appends the items of one key. texts are its values, its members, or pairs of a name and a value.
func AppendItems(items []Item, kind, key string, texts []string) []Item {
	for len(texts) > 0 {
		it := Item{Kind: kind, Key: key}
		texts = it.fill(texts)
		items = append(items, it)
	}
	return items
}

// fill gives the item the first of texts, and returns the others.
func (it *Item) fill(texts []string) (rest []string) {
	switch {
	case it.Kind == Hash:
		it.Fields = texts
		return nil
	case it.Kind == Set:
		it.Name = texts[0]
	case it.Kind == Stream:
		it.fillEntry(texts[0])
	case (it.Kind == Field || it.Kind == SortedSet) && len(texts) > 1:
		it.Name, it.Value = texts[0], texts[1]
		return texts[2:]
	default:
		it.Value = texts[0]
	}
	return texts[1:]
}

// fillEntry gives the item the ID and the fields of a stream's entry in a staged batch, where each follows its length and a
// colon. A worker that can't take streams parks that text as it is. Any other text becomes the Value.
func (it *Item) fillEntry(text string) {
	var texts []string
	for rest := text; rest != "" || texts == nil; {
		digits, after, _ := strings.Cut(rest, ":")
		size, err := strconv.Atoi(digits)
		if err != nil || size < 0 || size > len(after) {
			it.Value = text
			return
		}
		texts, rest = append(texts, after[:size]), after[size:]
	}
	it.Name, it.Fields = texts[0], texts[1:]
}

// Text returns Value, or Fields in quotes.
func (it *Item) Text() string {
	return cmp.Or(strings.Join(lists.Map(it.Fields, strconv.Quote), " "), it.Value)
}

// SetText is the reverse of Text, for an item that has its Kind.
func (it *Item) SetText(text string) {
	if it.Kind == Stream && it.Name == "" {
		it.fillEntry(text)
		return
	}
	if it.Kind != Hash && it.Kind != Stream {
		it.Value = text
		return
	}
	for rest := text; rest != ""; {
		quoted, err := strconv.QuotedPrefix(rest)
		if err != nil { // an operator has edited the text; the item is parked again as it is
			it.Value, it.Fields = text, nil
			return
		}
		field, _ := strconv.Unquote(quoted)
		it.Fields, rest = append(it.Fields, field), strings.TrimLeft(rest[len(quoted):], " ")
	}
}

// Hashes returns a hash of the item's key and name, and one that also covers its value. All processes get the same.
func (it *Item) Hashes() (place, content uint64) {
	place = hashText(hashText(14695981039346656037, it.Key), it.Name)
	return place, hashText(place, it.Value)
}

// hashText continues an FNV-1a hash, and mixes its bits, so that sums of hashes differ too.
func hashText(sum uint64, text string) uint64 {
	for i := range len(text) {
		sum = (sum ^ uint64(text[i])) * 1099511628211
	}
	for range 2 {
		sum = (sum ^ sum>>32) * 0x9e3779b97f4a7c15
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

// An ItemCache remembers the values that were last written or parked for up to two million items, in 8 bytes each. An
// item that it has forgotten only counts as changed once more.
type ItemCache struct {
	buckets [][]uint64 // each element has the high bits of an item's place, the low bits of its content, and parkedBit
	salts   [1024]uint64
}

// A Memory is what an ItemCache knows about the present value of an item.
type Memory int

// The memories.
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

// Recall says what has become of an item. If it is new, the cache forgets its old value, because the write may succeed
// without an answer.
func (c *ItemCache) Recall(it *Item) Memory {
	switch bucket, i, stamp := c.find(it); {
	case i < 0:
	case (*bucket)[i] == stamp:
		return WasWritten
	case (*bucket)[i] == stamp|parkedBit:
		return WasParked
	default:
		*bucket = slices.Delete(*bucket, i, i+1)
	}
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
		(*bucket)[stamp>>1%maxBucketItems] = stamp
	}
}

// Forget makes an item new.
func (c *ItemCache) Forget(it *Item) {
	if bucket, i, _ := c.find(it); i >= 0 {
		*bucket = slices.Delete(*bucket, i, i+1)
	}
}

// ForgetKey makes the items of a key new, and with them those of a few other keys.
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
	stamp = place&^contentMask | (content+*c.saltOf(it.Key))&contentMask&^parkedBit
	return bucket, slices.IndexFunc(*bucket, func(other uint64) bool { return (other^stamp)&^contentMask == 0 }), stamp
}
