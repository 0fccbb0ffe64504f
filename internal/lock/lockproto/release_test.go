package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestReleaseEndsOnlyTheNamedHold(t *testing.T) {
	s := startRedis(t)
	isReleased := func(r lockproto.Release) bool {
		return must(lockproto.ReadRelease(s.send(r.Encode(scripts)))).IsReleased
	}

	s.mustAcquire(mutex("a"), ann)
	assert.False(t, isReleased(lockproto.Release{Keys: mutex("a"), Owner: bob}), "another owner")
	assert.True(t, isReleased(lockproto.Release{Keys: mutex("a"), Owner: ann}), "the owner")

	s.mustAcquire(shared("a"), annOf2)
	hold := s.mustAcquire(shared("a"), bobOf2)
	assert.False(t, isReleased(lockproto.Release{Keys: hold.Keys, Owner: bobOf2, OnlyFence: staleFence}), "old token")
	assert.True(t, isReleased(lockproto.Release{Keys: hold.Keys, Owner: bobOf2, OnlyFence: hold.Fence}), "own token")
}

func TestReleaseAlsoAcquiresForNextOwner(t *testing.T) {
	s := startRedis(t)
	keys := mutex("a")
	s.mustAcquire(keys, ann)
	next := lockproto.Acquire{Owner: "lk1:ann.2:", TTL: day, Label: "next", Position: onlyPosition}

	raw := s.send(lockproto.Release{Keys: keys, Owner: ann, UsedFence: highFence, Next: next}.Encode(scripts))

	assert.True(t, lockproto.AnswersNext(raw), raw)
	assert.Equal(t, must(lockproto.ReadAcquire(raw, keys)).Fence, highFence+1)
	assert.Equal(t, s.value("a").Label, "next")
}

func TestReadReleaseReportsSharers(t *testing.T) {
	reply := must(lockproto.ReadRelease([]any{"5", "shared"}))

	assert.Equal(t, reply, lockproto.ReleaseReply{ServerTime: 5, HasSharers: true})
}
