package lockkeeper

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// The place of a call gets the lock after the call's context has ended, and before the call has left.
func TestGrantOfACallThatHasGivenUpOvertakesNoCall(t *testing.T) {
	ended := make(chan struct{})
	close(ended)
	for secondLabel, want := range map[string]int{"same": 1, "other": 0} {
		var q sharerQueue
		var calls []*call
		for _, label := range []string{"same", secondLabel, "same"} {
			a := &queuedCall{call: call{lock: &Lock{kind: core.Kind{Label: label}}, ready: make(chan struct{})}}
			q.calls.PushBack(a)
			calls = append(calls, &a.call)
		}
		calls[0].ctxDone = ended
		position := &sharerPosition{call: calls[0], waiter: &core.Waiter{Kind: calls[0].lock.kind}}
		if q.nextCall(position) != calls[want] {
			t.Errorf("the second call has the label %q, and call %d does not get the grant", secondLabel, want)
		}
	}
}
