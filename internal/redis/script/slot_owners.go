package script

import (
	"slices"
	"strconv"
)

// SlotOwners returns the cluster primaries that own slots. Since v9.24, go-redis also lists those that own none,
// including dead primaries that have been replaced. ownerOf looks up a key in the client's slot map. If it fails, all
// primaries are returned, so that none is silently skipped.
func SlotOwners[Node comparable](primaries []Node, ownerOf func(key string) (Node, error)) []Node {
	unseen := slices.Clone(primaries)
	var isAsked [Slots]bool
	for i, asked := 0, 0; asked < Slots && len(unseen) > 0; i++ {
		key := strconv.Itoa(i)
		if slot := Slot(key); !isAsked[slot] {
			isAsked[slot] = true
			asked++
			owner, err := ownerOf(key)
			if err != nil || !slices.Contains(primaries, owner) { // the map has changed meanwhile
				return primaries
			}

			unseen = slices.DeleteFunc(unseen, func(node Node) bool { return node == owner })
		}
	}

	return slices.DeleteFunc(slices.Clone(primaries), func(node Node) bool { return slices.Contains(unseen, node) })
}
