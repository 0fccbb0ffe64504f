package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRenewChecksEachHold(t *testing.T) {
	const anyFence = 0
	s := startRedis(t)
	s.mustAcquire(shared("b"), annOf2)
	holds := map[string]lockproto.Hold{
		"mutex":     s.mustAcquire(mutex("a"), ann),
		"semaphore": s.mustAcquire(shared("b"), bobOf2),
	}

	for kind, hold := range holds {
		var renew lockproto.Renew
		fences := []uint64{hold.Fence, staleFence, anyFence}
		for _, fence := range fences {
			hold.Fence = fence
			renew.Add(hold, day)
		}

		outcomes := must(lockproto.ReadRenew(s.send(renew.Encode()), len(fences)))

		assert.SliceEqual(t, outcomes, []core.Outcome{core.Renewed, core.NotOurs, core.Renewed}, kind)
		assert.Equal(t, s.hoursLeft(hold.Keys.Lock()), 24, kind)
		assert.False(t, renew.IsForOneSharer(), kind)
	}
}

func TestRenewKeyByKeySendsOneKeyPerRequest(t *testing.T) {
	s := startRedis(t)
	s.mustAcquire(shared("a"), annOf2)
	slot := s.mustAcquire(shared("a"), bobOf2).Slot
	renew := renewal(lockproto.Hold{Keys: shared("a"), Owner: bobOf2, Slot: slot}, day)
	assert.True(t, renew.IsForOneSharer(), "the renewal has a single shared hold")

	raw := must(renew.SendKeyByKey(func(step lockproto.Request) (any, error) {
		assert.Len(t, step.Keys, 1)
		return s.send(step), nil
	}))

	assert.SliceEqual(t, must(lockproto.ReadRenew(raw, 1)), []core.Outcome{core.Renewed})
	assert.Equal(t, s.hoursLeft("a"), 24)
}
