package monitor

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestFailingFlushJobShowsItsPause(t *testing.T) {
	var pause FlushPause
	pause.By = "ann"
	pause.Reason = "new disk"
	f := &Flush{Pauses: []FlushPause{pause}, States: []State{{Name: StatePaused}, {Name: StateParked, Fails: true}}}

	want := Status{State: StateParked, Mark: MarkBad, Word: "parked keys", Detail: "paused by ann: new disk"}
	assert.Equal(t, new(Collector).FlushStatus(f), want)
}
