package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRaiseNeedsTheLock(t *testing.T) {
	s := startRedis(t)
	for name, raise := range map[string]lockproto.Raise{
		"mutex":     {Keys: mutex("a"), Owner: ann, TTL: hour, AboveFence: highFence},
		"semaphore": {Keys: shared("b"), Owner: annOf2, TTL: hour, AboveFence: highFence},
	} {
		s.run(name, func(t *testing.T, s *realRedis) {
			reply := must(lockproto.ReadRaise(s.send(raise.Encode(scripts)), raise))
			assert.Equal(t, reply, lockproto.RaiseReply{IsGone: true})

			s.mustAcquire(raise.Keys, raise.Owner)
			reply = must(lockproto.ReadRaise(s.send(raise.Encode(scripts)), raise))
			assert.Equal(t, reply, lockproto.RaiseReply{Fence: highFence + 1})
			assert.Equal(t, s.value(raise.Keys.Lock()).Fence, highFence+1)

			_, err := lockproto.ReadRaise(int64(highFence), raise)
			assert.Error(t, err, "a token that doesn't exceed AboveFence must be rejected")
		})
	}
}
