package take

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestAwaitedTaskGetsOnlyTheTurnsOfItsMapping(t *testing.T) {
	queue, counters := &route.Route{}, &route.Route{}
	marked, other, awaited := &Task{Route: queue}, &Task{Route: counters}, &Task{Route: queue, IsAwaited: true}
	c := &Consumer{tasks: []*Task{marked, other, awaited}}
	for turn, want := range []*Task{awaited, other, awaited} {
		if c.nextTask() != want {
			t.Errorf("another task has got the turn %d", turn)
		}
	}
	awaited.isInBatch = true
	assert.Equal(t, c.nextTask(), marked, "a task that is done has kept the turns")
}
