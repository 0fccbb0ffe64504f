package lockkeeper

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A queue position is granted after its call was canceled, but before the call has left. The grant may go to the
// second call if that has the same label, but never to the third.
func TestGrantOfACallThatHasGivenUpOvertakesNoCall(t *testing.T) {
	ended := make(chan struct{})
	close(ended)
	for secondLabel, want := range map[string]int{"same": 1, "other": 0} {
		var queue sharerQueue
		var calls []*call
		for _, label := range []string{"same", secondLabel, "same"} {
			queued := &call{lock: &Lock{options: core.HoldOptions{Label: label}}, ready: make(chan struct{})}
			queue.calls.PushBack(queued)
			calls = append(calls, queued)
		}
		calls[0].ctxDone = ended
		position := &sharerPosition{call: calls[0], waiter: &core.Waiter{Options: calls[0].lock.options}}

		got := queue.nextCall(position)

		assert.Equal(t, slices.Index(calls, got), want, "label of the second call: "+secondLabel)
	}
}
