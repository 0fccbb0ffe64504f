package script

import (
	"slices"
	"strconv"
)

// SlotOwners returns those primaries of a cluster that have slots. From v9.24 on, go-redis lists the others too, and a
// dead primary that a replica has replaced is one of them. ownerOf looks a key up in the client's map of the slots. If it
// fails, all primaries stay, so that the caller leaves none out unnoticed.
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
