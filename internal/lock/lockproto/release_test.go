package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
)

func TestReleaseEndsOnlyTheNamedHold(t *testing.T) {
	s := start(t)
	isReleased := func(r lockproto.Release) bool {
		return must(lockproto.ReadRelease(s.send(r.Encode(scripts)))).IsReleased
	}
	s.take(mutex("a"), ann)
	want(t, "another owner", isReleased(lockproto.Release{Keys: mutex("a"), Owner: bob}), false)
	want(t, "the owner", isReleased(lockproto.Release{Keys: mutex("a"), Owner: ann}), true)

	s.take(shared("a"), annOf2)
	hold := s.take(shared("a"), bobOf2)
	want(t, "another fence", isReleased(lockproto.Release{Keys: hold.Keys, Owner: bobOf2, OnlyFence: 7}), false)
	want(t, "the fence", isReleased(lockproto.Release{Keys: hold.Keys, Owner: bobOf2, OnlyFence: hold.Fence}), true)
}

func TestReleaseAsksForTheNextTurn(t *testing.T) {
	s, keys := start(t), mutex("a")
	s.take(keys, ann)
	next := lockproto.Acquire{Owner: "lk1:ann.2:", TTL: day, Label: "next", Position: onlyPosition}
	raw := s.send(lockproto.Release{Keys: keys, Owner: ann, UsedFence: 4e15, Next: next}.Encode(scripts))
	want(t, "AnswersNext", lockproto.AnswersNext(raw), true)
	want(t, "the fence", must(lockproto.ReadAcquire(raw, keys)).Fence, 4e15+1)
	want(t, "the label", s.value("a").Label, "next")
}

func TestReadReleaseTellsOfSharers(t *testing.T) {
	want(t, "the reply", must(lockproto.ReadRelease([]any{"5", "shared"})), lockproto.ReleaseReply{ServerTime: 5, HasSharers: true})
}
