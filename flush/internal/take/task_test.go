package take

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// With follow, a drain's task shares its queue with those for marks. The queue never gets shorter here.
func TestTasksOfOneQueueShareTheirProgress(t *testing.T) {
	const length, step = 100, 10
	var tasks []*Task
	for range 4 {
		tasks = append(tasks, &Task{picks: []ledger.Pick{{Key: "queue"}}, remaining: make(map[string]int)})
	}

	taken := 0
	for turn := 0; !tasks[0].isDone() && taken <= length; turn++ {
		task := tasks[turn%len(tasks)]
		results := []ledger.TakeResult{
			{Items: slices.Repeat([]rows.Item{{Key: "queue"}}, step), ItemsLeft: length - step},
		}
		task.advance([]*ledger.Take{{Picks: slices.Clone(task.picks)}}, results)
		countDown(tasks, results)
		taken += step
	}

	assert.Equal(t, taken, length, "entries consumed when the first task finished")
	assert.False(t, tasks[1].isDone(), "the second task started later, so it must have entries left")
}
