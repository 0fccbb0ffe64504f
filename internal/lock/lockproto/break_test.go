package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
)

func TestBreakNeedsTheFence(t *testing.T) {
	s := start(t)
	hold := s.take(mutex("a"), ann)
	breakAt := func(fence uint64) lockproto.BreakReply {
		return must(lockproto.ReadBreak(s.send(lockproto.Break{Keys: hold.Keys, Fence: fence}.Encode(scripts))))
	}
	want(t, "another fence", any(breakAt(7).Found.Value), s.Do(t, "GET", "a"))
	want(t, "the fence", breakAt(hold.Fence), lockproto.BreakReply{IsBroken: true})
	want(t, "a free lock", breakAt(hold.Fence), lockproto.BreakReply{})
}
