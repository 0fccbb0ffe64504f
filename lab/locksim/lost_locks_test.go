package locksim

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// TestHistories rarely empties the server under a long hold. These histories do so all the time.
func TestWaitersOutlastDataLoss(t *testing.T) {
	skipUnderRace(t)
	first := envUint(t, "LOCKKEEPER_PIPE_SEED", 1)
	histories := envUint(t, "LOCKKEEPER_PIPE_HISTORIES", 100)

	judged := 0
	for seed := first; seed < first+histories; seed++ {
		p := paramsOf(seed)
		p.lossy = true
		p.lossyKinds = []kind{emptied, flushed}
		p.length = 150 * time.Millisecond
		p.calls /= 4

		r := play(t, seed, p)

		judged += len(r.sim.history.lostLocks)
		if len(r.Violations) > 0 {
			r.Tell(t.Output())
			t.Fail()
		}
	}

	t.Logf("%d lost locks went to a waiter", judged)
	assert.GreaterOrEqual(t, uint64(judged), histories/10, "lost locks that went to a waiter")
}
