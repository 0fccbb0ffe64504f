package lockproto_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
)

func TestAllNamesEachLockByItsIndex(t *testing.T) {
	s := start(t)
	acquire := func(names ...string) lockproto.AcquireAllReply {
		lock := func(i int) lockproto.Acquire { return lockproto.Acquire{Keys: mutex(names[i]), Owner: ann, TTL: hour} }
		return lockproto.ReadAcquireAll(s.send(lockproto.AcquireAll{Count: 2, Lock: lock}.Encode(scripts)), 2)
	}
	s.take(mutex("held"), bob)
	want(t, "the refusal", acquire("a", "held"), lockproto.AcquireAllReply{IsRefused: true, HeldIndex: 1})

	s.Do(t, "SET", "{b}"+core.FenceSuffix, "4000000000000000")
	granted := acquire("a", "b")
	want(t, "IsGranted", granted.IsGranted, true)
	want(t, "the fences", []int64{granted.Grant(0).Fence, granted.Grant(1).Fence}, []int64{s.value("a").Fence, 4e15 + 1})

	lock := func(i int) (*lockproto.Keys, string) { return mutex([]string{"a", "held"}[i]), ann }
	released := must(lockproto.ReadReleaseAll(s.send(lockproto.ReleaseAll{Count: 2, Lock: lock}.Encode()), 2))
	want(t, "IsReleased", []bool{released.IsReleased(0), released.IsReleased(1)}, []bool{true, false})
}

func TestUnclearReplyOfAllIsNoRefusal(t *testing.T) {
	for _, raw := range []any{nil, int64(-1), int64(-4), []any{"5", "7"}} {
		want(t, fmt.Sprint(raw), lockproto.ReadAcquireAll(raw, 2), lockproto.AcquireAllReply{HeldIndex: -1})
	}
}
