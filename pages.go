package lockkeeper

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// readPage reads the locks with these keys in one request. If that is not possible, it sends one for each slot, or
// one for each lock.
func readPage[T any](ctx context.Context, c *Client, keys []string, read func(keys []string) ([]T, error), held func(*T) bool) (list []T, err error) {
	bySlot := c.transport.layout.bySlot(false)
	if !bySlot {
		list, err = read(keys)
		bySlot = c.transport.layout.splits(keys, err)
	}
	if bySlot {
		slots := make(map[uint16][]string)
		for _, key := range keys {
			slots[script.Slot(key)] = append(slots[script.Slot(key)], key)
		}
		list, err = readGroups(slices.Collect(maps.Values(slots)), read)
	}
	byLock := script.IsSlotMoving(err)
	if !bySlot && len(list) > 1 && slices.ContainsFunc(list[1:], func(lock T) bool { return !held(&lock) }) {
		spread, _ := c.transport.layout.survey.Find(ctx) // a lock that seems free may be on another server
		byLock = spread != script.OnOneServer
	}
	if byLock {
		return readGroups(slices.Collect(slices.Chunk(keys, 1)), read)
	}
	return list, err
}

// readGroups sends one request for each group of keys, side by side.
func readGroups[T any](groups [][]string, read func(keys []string) ([]T, error)) ([]T, error) {
	var requests sync.WaitGroup
	lists, errs := make([][]T, len(groups)), make([]error, len(groups))
	for i, keys := range groups {
		requests.Go(func() { lists[i], errs[i] = read(keys) })
	}
	requests.Wait()
	return slices.Concat(lists...), cmp.Or(errs...)
}
