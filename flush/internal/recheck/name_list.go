package recheck

import (
	"encoding/binary"
	"hash/maphash"
	"iter"
	"slices"
)

// maxListBytes limits the name lists that a Tracker keeps, in total. It is enough for 590,000 names of 13 bytes.
const maxListBytes = 8 << 20

// A nameList holds the names of a key's entries, each after its length. Comparing the lists of two rounds tells which
// entries were removed, so that only their rows need to be looked up.
type nameList []byte

func (list nameList) with(name string) nameList {
	list = binary.AppendUvarint(list, uint64(len(name)))
	return append(list, name...)
}

func (list nameList) all() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := list; len(rest) > 0; {
			length, start := binary.Uvarint(rest)
			end := start + int(length)
			if !yield(rest[start:end]) {
				return
			}
			rest = rest[end:]
		}
	}
}

// without returns the distinct names that other lacks. A hash collision hides a name until the next full round.
func (list nameList) without(other nameList) []string {
	seed := maphash.MakeSeed()
	var hashes []uint64
	for name := range other.all() {
		hashes = append(hashes, maphash.Bytes(seed, name))
	}
	slices.Sort(hashes)

	var names []string
	for name := range list.all() {
		if _, found := slices.BinarySearch(hashes, maphash.Bytes(seed, name)); !found {
			names = append(names, string(name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names) // a paged read can return an entry twice
}
