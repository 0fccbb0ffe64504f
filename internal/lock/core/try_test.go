package core_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestTryHandlesEachReply(t *testing.T) {
	grant := core.Reply{Status: core.Granted}
	fromReplica := core.Reply{Status: core.TransientError, NoEffect: true, StaleConn: true}
	connectionClosed := core.Reply{Status: core.NoAnswer, StaleConn: true}
	panicked := core.Reply{Status: core.NoAnswer, Panicked: true}
	const now = 10
	for _, tt := range []struct {
		name     string
		reply    core.Reply
		sent     core.Instant
		want     core.Do
		wantUndo bool
	}{
		{name: "granted", reply: grant, want: core.Obtained},
		{name: "granted at the last moment", reply: grant, sent: at(now-validity) + 1, want: core.Obtained},
		{name: "granted but no longer valid", reply: grant, sent: at(now - validity), want: core.Fail, wantUndo: true},
		{name: "held", reply: heldFor(time.Second, 0), want: core.Fail},
		{name: "late", reply: lateReply, want: core.Ask},
		{name: "error from a replica", reply: fromReplica, want: core.Ask},
		{name: "connection closed", reply: connectionClosed, want: core.Ask, wantUndo: true},
		{name: "transient error", reply: transientError, want: core.Fail, wantUndo: true},
		{name: "transient error without effect", reply: errorWithoutEffect, want: core.Fail},
		{name: "rejected", reply: rejected, want: core.Fail, wantUndo: true},
		{name: "rejected without effect", reply: rejectedWithoutEffect, want: core.Fail},
		{name: "immediate network error", reply: noReply, want: core.Fail, wantUndo: true},
		{name: "timeout", reply: noReply, sent: at(now - 500), want: core.Ask, wantUndo: true},
		{name: "client panic", reply: panicked, sent: at(now - 500), want: core.Fail, wantUndo: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			try := core.NewTry(terms, 0, core.Never)
			try.Asked(noNotAfter)

			next, undo := try.Replied(at(now), tt.sent, tt.reply)

			assert.Equal(t, next, tt.want)
			assert.Equal(t, undo, tt.wantUndo)
		})
	}
}

func TestTryRetriesLateRequestThreeTimes(t *testing.T) {
	try := core.NewTry(terms, 0, core.Never)

	for i, want := range []core.Do{core.Ask, core.Ask, core.Ask, core.Fail} {
		next, undo := try.Replied(at(10), 0, lateReply)
		assert.Equal(t, next, want, fmt.Sprint("reply ", i+1))
		assert.False(t, undo, "a late request has no effect to undo")
	}
}

func TestTryTimeoutsGrowAndLeaveTimeForRetry(t *testing.T) {
	now := at(50)
	for _, tt := range []struct {
		name                  string
		terms                 core.Terms
		until                 core.Instant
		wantFirst, wantSecond time.Duration
	}{
		{name: "short TTL", terms: terms, until: core.Never, wantFirst: 500 * ms, wantSecond: validity * ms},
		{name: "long TTL", terms: longTerms, until: core.Never, wantFirst: 500 * ms, wantSecond: time.Second},
		{name: "deadline", terms: longTerms, until: at(1050), wantFirst: 500 * ms, wantSecond: time.Second},
		{name: "no time for a retry", terms: longTerms, until: at(600), wantFirst: 550 * ms, wantSecond: 550 * ms},
	} {
		t.Run(tt.name, func(t *testing.T) {
			try := core.NewTry(tt.terms, now, tt.until)
			assert.Equal(t, try.Deadline(now).Sub(now), tt.wantFirst)

			try.Asked(notAfter)
			assert.Equal(t, try.Deadline(now).Sub(now), tt.wantSecond)
		})
	}
}

// An unanswered request may run after the attempt has ended, whatever the reply to its retry.
func TestTryRemembersUnansweredRequests(t *testing.T) {
	for _, tt := range []struct {
		name     string
		status   core.ReplyStatus
		want     core.Do
		wantUndo bool
	}{
		{name: "granted", status: core.Granted, want: core.Obtained},
		{name: "held", status: core.Held, want: core.Fail, wantUndo: true},
		{name: "rejected", status: core.Rejected, want: core.Fail, wantUndo: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			try := core.NewTry(terms, 0, core.Never)
			try.Asked(notAfter)
			try.Replied(at(500), 0, noReply)
			try.Asked(notAfter)

			next, undo := try.Replied(at(510), at(500), core.Reply{Status: tt.status, NoEffect: true})

			assert.Equal(t, next, tt.want)
			assert.Equal(t, undo, tt.wantUndo)
			assert.Equal(t, try.Unanswered(), core.Unanswered{Count: 1, Deadline: at(validity), NotAfter: notAfter})
		})
	}
}
