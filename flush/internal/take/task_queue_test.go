package take

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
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
	if c.nextTask() != marked {
		t.Error("a task that is done has kept the turns")
	}
}
