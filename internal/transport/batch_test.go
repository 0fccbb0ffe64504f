package lockkeeper

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// On busy cores, a caller that has yielded may not run again for a long time. Later callers do not wait for it, whether
// or not their requests can travel with its own.
func TestCallerThatHasYieldedHoldsUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, fits := range []bool{true, false} {
			clock := &clock{origin: time.Now()}
			request := func(label string) *gathered {
				return &gathered{args: []string{label}, came: clock.about(), reply: make(chan gatheredReply, 1)}
			}
			g := &gatherer{transport: &transport{clock: clock}, fits: func(a, b []string) bool { return fits || a[0] == b[0] }}
			g.waiting = []*gathered{request("first")}
			g.yieldsTo, g.nextYield = clock.about().Add(maxYield), core.Never
			time.Sleep(maxYield)
			later := request("later")
			g.join(later)
			if len(later.reply) == 0 || (<-later.reply).batch == nil {
				t.Errorf("fits is %t: the later caller may not send its request", fits)
			}
		}
	})
}
