package lockproto_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

func TestAcquireGrantsQueuesAndRefuses(t *testing.T) {
	s, keys := start(t), mutex("a")
	want(t, "after NotAfter", s.acquire(lockproto.Acquire{Keys: keys, Owner: ann, TTL: hour, NotAfter: 1e15}).Outcome, lockproto.Late)
	hold := s.take(keys, ann)
	want(t, "the value", s.value("a"), script.Value{Owner: "ann.1", Fence: int64(hold.Fence), Since: int64(hold.Fence), Label: "first"})
	want(t, "the TTL", s.hoursLeft("a"), 1)

	held := s.acquire(lockproto.Acquire{Keys: keys, Owner: bob, TTL: hour, Position: onlyPosition})
	want(t, "the second owner", held.Outcome, lockproto.Held)
	want(t, "the holder", any(held.Value), s.Do(t, "GET", "a"))
	want(t, "the third owner", s.acquire(lockproto.Acquire{Keys: keys, Owner: cyd, TTL: hour, Position: onlyPosition}).Outcome, lockproto.Full)
}

func TestReadAcquireKnowsEachForm(t *testing.T) {
	type reply = lockproto.AcquireReply
	for _, tt := range []struct {
		raw  any
		want reply
	}{
		{"7", reply{Outcome: lockproto.Granted, Fence: 7, ServerTime: 7}},
		{"7:2", reply{Outcome: lockproto.Granted, Fence: 7, ServerTime: 7, Slot: 2}},
		{[]any{"7", "5"}, reply{Outcome: lockproto.Granted, Fence: 7, ServerTime: 5}},
		{[]any{"7", "5", "9", int64(1)}, reply{Outcome: lockproto.Granted, Fence: 7, ServerTime: 5, LastFence: 9, OthersWait: true}},
		{[]any{"slot", "7", "5", "2", "3"}, reply{Outcome: lockproto.Granted, Fence: 7, ServerTime: 5, Slot: 2, OtherSlots: 3}},
		{[]any{"held", "v", "1000", "5", "2", "w"}, reply{Outcome: lockproto.Held, Value: "v", Left: time.Second, ServerTime: 5, Before: 2, WaitingWriter: "w"}},
		{[]any{"paused", "", "1000", "5"}, reply{Outcome: lockproto.Paused, Left: time.Second, ServerTime: 5}},
		{[]any{"late", "5"}, reply{Outcome: lockproto.Late, ServerTime: 5}},
	} {
		want(t, fmt.Sprint(tt.raw), must(lockproto.ReadAcquire(tt.raw, shared("a"))), tt.want)
	}
}
