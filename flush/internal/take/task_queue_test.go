package take

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestAwaitedTaskGetsOnlyTheTurnsOfItsMapping(t *testing.T) {
	queue, counters := &route.Route{}, &route.Route{}
	marked := &Task{Route: queue}
	other := &Task{Route: counters}
	awaited := &Task{Route: queue, IsAwaited: true}
	c := &Consumer{tasks: []*Task{marked, other, awaited}}

	for turn, want := range []*Task{awaited, other, awaited} {
		assert.Equal(t, c.nextTask(), want, "turn", turn)
	}

	awaited.isInBatch = true
	assert.Equal(t, c.nextTask(), marked, "a finished task must give up its turns")
}
