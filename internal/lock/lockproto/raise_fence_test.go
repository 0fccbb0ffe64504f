package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRaiseNeedsTheLock(t *testing.T) {
	s := start(t)
	for owner, keys := range map[string]*lockproto.Keys{ann: mutex("a"), annOf2: shared("b")} {
		raise := lockproto.Raise{Keys: keys, Owner: owner, TTL: hour, AboveFence: 4e15}
		want(t, "a free lock", must(lockproto.ReadRaise(s.send(raise.Encode(scripts)), raise)), lockproto.RaiseReply{IsGone: true})
		s.take(keys, owner)
		want(t, "a held lock", must(lockproto.ReadRaise(s.send(raise.Encode(scripts)), raise)), lockproto.RaiseReply{Fence: 4e15 + 1})
		want(t, "the stored fence", s.value(keys.Lock()).Fence, 4e15+1)
		_, err := lockproto.ReadRaise(int64(4e15), raise)
		assert.Error(t, err, "a fence that is not larger was accepted")
	}
}
