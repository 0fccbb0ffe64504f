package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
)

func TestRenewChecksEachHold(t *testing.T) {
	s := start(t)
	s.take(shared("b"), annOf2)
	for _, hold := range []lockproto.Hold{s.take(mutex("a"), ann), s.take(shared("b"), bobOf2)} {
		var r lockproto.Renew
		for _, fence := range []uint64{hold.Fence, 7, 0} {
			hold.Fence = fence
			r.Add(hold, day)
		}
		want(t, hold.Owner, must(lockproto.ReadRenew(s.send(r.Encode()), 3)), []core.Outcome{core.Renewed, core.NotOurs, core.Renewed})
		want(t, "the TTL", s.hoursLeft(hold.Keys.Lock()), 24)
		want(t, "IsForOneSharer", r.IsForOneSharer(), false)
	}
}

func TestRenewKeyByKey(t *testing.T) {
	s := start(t)
	s.take(shared("a"), annOf2)
	var r lockproto.Renew
	r.Add(lockproto.Hold{Keys: shared("a"), Owner: bobOf2, Slot: s.take(shared("a"), bobOf2).Slot}, day)
	want(t, "IsForOneSharer", r.IsForOneSharer(), true)
	raw := must(r.SendKeyByKey(func(step lockproto.Request) (any, error) {
		want(t, "the keys of a step", len(step.Keys), 1)
		return s.send(step), nil
	}))
	want(t, "the outcome", must(lockproto.ReadRenew(raw, 1)), []core.Outcome{core.Renewed})
	want(t, "the TTL", s.hoursLeft("a"), 24)
}
