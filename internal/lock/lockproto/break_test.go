package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestBreakRequiresMatchingFencingToken(t *testing.T) {
	s := startRedis(t)
	hold := s.mustAcquire(mutex("a"), ann)
	breakAt := func(fence uint64) lockproto.BreakReply {
		return must(lockproto.ReadBreak(s.send(lockproto.Break{Keys: hold.Keys, Fence: fence}.Encode(scripts))))
	}

	assert.Equal[any](t, breakAt(staleFence).Found.Value, s.Do(t, "GET", "a"))
	assert.Equal(t, breakAt(hold.Fence), lockproto.BreakReply{IsBroken: true})
	assert.Equal(t, breakAt(hold.Fence), lockproto.BreakReply{}, "the lock is already free")
}
