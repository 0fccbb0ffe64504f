package core_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Every answer to a request that does not wait.
func TestTryAnswers(t *testing.T) {
	for _, tt := range []struct {
		name  string
		reply core.Reply
		sent  core.Instant
		do    core.Do
		undo  bool
	}{
		{"granted", core.Reply{Answer: core.Granted}, 0, core.Obtained, false},
		{"granted in the last moment", core.Reply{Answer: core.Granted}, at(-890) + 1, core.Obtained, false},
		{"granted after its belief", core.Reply{Answer: core.Granted}, at(-890), core.Fail, true},
		{"held", core.Reply{Answer: core.Held, Left: time.Second}, 0, core.Fail, false},
		{"late", core.Reply{Answer: core.Late}, 0, core.Ask, false},
		{"from a replica", core.Reply{Answer: core.Trouble, NoEffect: true, Stale: true}, 0, core.Ask, false},
		{"closed connection", core.Reply{Answer: core.NoAnswer, Stale: true}, 0, core.Ask, true},
		{"trouble", core.Reply{Answer: core.Trouble}, 0, core.Fail, true},
		{"trouble without effect", core.Reply{Answer: core.Trouble, NoEffect: true}, 0, core.Fail, false},
		{"rejected", core.Reply{Answer: core.Rejected}, 0, core.Fail, true},
		{"rejected without effect", core.Reply{Answer: core.Rejected, NoEffect: true}, 0, core.Fail, false},
		{"no answer at once", core.Reply{Answer: core.NoAnswer}, 0, core.Fail, true},
		{"no answer for a while", core.Reply{Answer: core.NoAnswer}, at(-490), core.Ask, true},
		{"no answer, with a panic", core.Reply{Answer: core.NoAnswer, Panicked: true}, at(-490), core.Fail, true},
	} {
		try := core.NewTry(terms, 0, core.Never)
		try.Asked(0)
		do, undo := try.Replied(at(10), tt.sent, tt.reply)
		assert.Equal(t, do, tt.do, tt.name)
		assert.Equal(t, undo, tt.undo, tt.name)
	}
}

func TestTryIsLateAFewTimes(t *testing.T) {
	try := core.NewTry(terms, 0, core.Never)
	for range 3 {
		if do, undo := try.Replied(at(10), 0, core.Reply{Answer: core.Late}); do != core.Ask || undo {
			t.Errorf("do %d, undo %t, want to ask again", do, undo)
		}
	}
	if do, undo := try.Replied(at(10), 0, core.Reply{Answer: core.Late}); do != core.Fail || undo {
		t.Errorf("do %d, undo %t after the fourth, want to fail", do, undo)
	}
}

// TestTryBound: each request gets more time than the one before, and leaves time for another one, unless the attempt
// is short.
func TestTryBound(t *testing.T) {
	long := core.Terms{TTL: 10 * time.Second, Margin: time.Second}
	for _, tt := range []struct {
		terms         core.Terms
		until         core.Instant
		first, second time.Duration
	}{
		{terms, core.Never, 500 * ms, 900 * ms},
		{long, core.Never, 500 * ms, time.Second},
		{long, at(1050), 500 * ms, time.Second},
		{long, at(600), 550 * ms, 550 * ms},
	} {
		try := core.NewTry(tt.terms, at(50), tt.until)
		for i, want := range []time.Duration{tt.first, tt.second} {
			got := try.Deadline(at(50))
			if got != at(50).Add(want) {
				t.Errorf("%+v until %d: bound %d is %s, want %s after 50ms", tt.terms, tt.until, i, time.Duration(got), want)
			}
			try.Asked(1)
		}
	}
}

// TestTryRemembersUnansweredRequests: they may run after the attempt, however the last one is answered.
func TestTryRemembersUnansweredRequests(t *testing.T) {
	for answer, want := range map[core.Answer]core.Do{core.Granted: core.Obtained, core.Held: core.Fail, core.Rejected: core.Fail} {
		try := core.NewTry(terms, 0, core.Never)
		try.Asked(9)
		try.Replied(at(500), 0, core.Reply{Answer: core.NoAnswer})
		try.Asked(9)
		do, undo := try.Replied(at(510), at(500), core.Reply{Answer: answer, NoEffect: true})
		unanswered := core.Unanswered{Count: 1, Deadline: at(900), NotAfter: 9}
		assert.Equal(t, do, want, answer)
		assert.Equal(t, undo, do == core.Fail, answer)
		assert.Equal(t, try.Unanswered(), unanswered, answer)
	}
}
