package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/clock"
	"github.com/lockkeeper/lockkeeper/internal/core"
)

// On busy cores, a caller that has yielded may not run again for a long time. Later callers do not wait for it, whether
// or not their requests can travel with its own.
func TestCallerThatHasYieldedHoldsUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, fits := range []bool{true, false} {
			clock := clock.New(true)
			request := func(label string) *batchedRequest {
				return &batchedRequest{args: []string{label}, came: clock.NowOrEarlier(), reply: make(chan batchedReply, 1)}
			}
			b := &Batcher{transport: &Transport{clock: clock}, rule: &BatchRule{Fits: func(a, b []string) bool { return fits || a[0] == b[0] }}}
			b.waiting = []*batchedRequest{request("first")}
			b.yieldEnd, b.nextYield = clock.NowOrEarlier().Add(maxYield), core.Never
			time.Sleep(maxYield)
			later := request("later")
			b.join(later)
			if len(later.reply) == 0 || (<-later.reply).batch == nil {
				t.Errorf("fits is %t: the later caller may not send its request", fits)
			}
		}
	})
}
