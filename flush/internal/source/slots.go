package source

import (
	"context"
	"strconv"
	"strings"
	"sync"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Slots is the number of hash slots of a Redis Cluster.
const Slots = 16384

// TryTogether sends one request with several keys, and touches none of them. The error shows whether Redis
// accepts keys of different slots in one script.
func TryTogether(ctx context.Context, eval script.Eval, keys ...string) error {
	_, err := eval(ctx, slotsScript, keys)
	return err
}

// SlotTags returns a function that gives the hash tag for a slot, such as {lockkeeper:4711}. The number is the
// smallest one that leads to the slot. The rights of a lock client cover keys that begin with such a tag.
func SlotTags(prefix string) func(slot uint16) string {
	prefix = strings.NewReplacer("{", "", "}", "").Replace(prefix)
	tag := func(n int32) string { return "{" + prefix + strconv.Itoa(int(n)) + "}" }
	numbers := sync.OnceValue(func() []int32 {
		numbers := make([]int32, Slots)
		for n, found := int32(1), 0; found < Slots; n++ {
			if slot := core.Slot(tag(n)); numbers[slot] == 0 {
				numbers[slot] = n
				found++
			}
		}
		return numbers
	})
	return func(slot uint16) string { return tag(numbers()[slot]) }
}
