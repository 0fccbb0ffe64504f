package lockproto_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestAcquireGrantsQueuesAndRefuses(t *testing.T) {
	const expiredDeadline = 1e15 // in 2001
	s := startRedis(t)
	keys := mutex("a")

	late := s.acquire(lockproto.Acquire{Keys: keys, Owner: ann, TTL: hour, NotAfter: expiredDeadline})
	assert.Equal(t, late.Outcome, lockproto.Late)

	fence := int64(s.mustAcquire(keys, ann).Fence)
	assert.Equal(t, s.value("a"), script.Value{Owner: "ann.1", Fence: fence, Since: fence, Label: "first"})
	assert.Equal(t, s.hoursLeft("a"), 1)

	queued := s.acquire(lockproto.Acquire{Keys: keys, Owner: bob, TTL: hour, Position: onlyPosition})
	assert.Equal(t, queued.Outcome, lockproto.Held)
	assert.Equal[any](t, queued.Value, s.Do(t, "GET", "a"))

	rejected := s.acquire(lockproto.Acquire{Keys: keys, Owner: cyd, TTL: hour, Position: onlyPosition})
	assert.Equal(t, rejected.Outcome, lockproto.Full)
}

func TestReadAcquireParsesEachReplyForm(t *testing.T) {
	type reply = lockproto.AcquireReply
	for name, tt := range map[string]struct {
		raw  any
		want reply
	}{
		"token":          {raw: "7", want: reply{Outcome: lockproto.Granted, Fence: 7, ServerTime: 7}},
		"token and slot": {raw: "7:2", want: reply{Outcome: lockproto.Granted, Fence: 7, ServerTime: 7, Slot: 2}},
		"token and time": {raw: []any{"7", "5"}, want: reply{Outcome: lockproto.Granted, Fence: 7, ServerTime: 5}},
		"token range": {
			raw:  []any{"7", "5", "9", int64(1)},
			want: reply{Outcome: lockproto.Granted, Fence: 7, ServerTime: 5, LastFence: 9, OthersWait: true},
		},
		"slot": {
			raw:  []any{"slot", "7", "5", "2", "3"},
			want: reply{Outcome: lockproto.Granted, Fence: 7, ServerTime: 5, Slot: 2, OtherSlots: 3},
		},
		"held": {
			raw: []any{"held", "v", "1000", "5", "2", "w"},
			want: reply{
				Outcome: lockproto.Held, Value: "v", Left: time.Second, ServerTime: 5, WaitersAhead: 2, WaitingWriter: "w",
			},
		},
		"paused": {
			raw:  []any{"paused", "", "1000", "5"},
			want: reply{Outcome: lockproto.Paused, Left: time.Second, ServerTime: 5},
		},
		"late": {raw: []any{"late", "5"}, want: reply{Outcome: lockproto.Late, ServerTime: 5}},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, must(lockproto.ReadAcquire(tt.raw, shared("a"))), tt.want)
		})
	}
}
