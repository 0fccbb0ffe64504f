package transport

import (
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/clock"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// On busy cores, a caller that has yielded may not run again for a long time. Later callers do not wait for it, whether
// or not their requests can travel with its own.
func TestCallerThatHasYieldedHoldsUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, fits := range []bool{true, false} {
			clock := clock.New(true)
			request := func(label string) *batchedRequest {
				return &batchedRequest{args: []string{label}, joinedAt: clock.NowOrEarlier(), reply: make(chan batchedReply, 1)}
			}
			b := &Batcher{transport: &Transport{clock: clock}, rule: &BatchRule{Fits: func(a, b []string) bool { return fits || a[0] == b[0] }}}
			b.waiting = []*batchedRequest{request("first")}
			b.sendBy = clock.NowOrEarlier().Add(maxBatchWait)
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

func TestEachCallerOfABatchGetsItsOwnReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &fakeServer{delay: ms}
		tr := newTransport(server)
		b := tr.NewBatcher(script.Probe, &BatchRule{
			Script:  script.Probe,
			Accepts: func([]string) bool { return true },
			Fits:    func(_, _ []string) bool { return true },
			Pack:    func(args [][]string) []string { return slices.Concat(args...) },
		})
		var callers sync.WaitGroup
		for i := range 2 * maxBatchSize {
			callers.Go(func() {
				own := []string{strconv.Itoa(i)}
				if reply, err := b.Run(t.Context(), core.Instant(time.Second), own, own); reply != own[0] {
					t.Errorf("caller %d got %v, %v", i, reply, err)
				}
			})
		}
		callers.Wait()
		if got, most := server.requests.Load(), int32(manyCallers-1+maxBatchesInFlight+2); got > most {
			t.Errorf("%d requests, want at most %d", got, most)
		}
	})
}
