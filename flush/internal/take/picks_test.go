package take

import (
	"slices"
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestGroupBySlotHashesEachKeyOnce(t *testing.T) {
	const keys = 1000
	var task Task
	for i := range keys {
		task.unread.Keys = append(task.unread.Keys, strconv.Itoa(i))
	}
	hashes := 0
	slotOf := func(key string) int {
		hashes++
		return int(script.Slot(key))
	}

	task.groupBySlot(slotOf)

	assert.Equal(t, hashes, keys)
	bySlot := func(a, b string) int { return compareInterleaved(slotOf(a), slotOf(b)) }
	assert.True(t, slices.IsSortedFunc(task.unread.Keys, bySlot), "the keys must be sorted by slot")
}
