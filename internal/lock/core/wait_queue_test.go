package core_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// long has a hand-off that is shorter than its TTL: 4 s, with 3 s of belief.
var long = core.Terms{TTL: 10 * time.Second, Margin: time.Second}

var kind = core.Kind{Terms: terms}

// A desk drives one line. Its server has its own clock in microseconds, a second ahead.
type desk struct {
	t      *testing.T
	l      core.WaitQueue
	owners int
}

// newDesk returns a line whose owners are o1, o2 and so on, and whose first pause has no
// spread: 0.882 and the golden ratio make 0.5.
func newDesk(t *testing.T) *desk {
	d := &desk{t: t}
	d.l = core.NewWaitQueue(func() string { d.owners++; return "o" + strconv.Itoa(d.owners) }, 0.8819660112501051)
	return d
}

func micros(i core.Instant) int64 { return time.Duration(i).Microseconds() + 1_000_000 }

// ask sends the request that the line wants.
func (d *desk) ask(now core.Instant) core.Request {
	q := d.l.Request(now, core.SentInBackground)
	d.l.Asked(q.Deadline, micros(q.Deadline))
	return q
}

// come adds a call that must wait behind others.
func (d *desk) come(now core.Instant, k core.Kind) *core.Waiter {
	d.t.Helper()
	w := &core.Waiter{Kind: k}
	if m := d.l.Join(now, w); m != (core.Action{}) {
		d.t.Errorf("a call that comes second makes %+v", m)
	}
	return w
}

// open adds the first call, and sends its request.
func (d *desk) open(now core.Instant, k core.Kind) (*core.Waiter, core.Request) {
	d.t.Helper()
	w := &core.Waiter{Kind: k}
	if m := d.l.Join(now, w); m != (core.Action{Ask: true}) {
		d.t.Errorf("the first call makes %+v", m)
	}
	return w, d.ask(now)
}

// reply answers the request of the current place.
func (d *desk) reply(now core.Instant, q core.Request, r core.Reply) core.Action {
	d.t.Helper()
	m, current := d.l.Replied(now, q, r)
	if !current {
		d.t.Errorf("the answer to %s counts as out of date", q.Owner)
	}
	return m
}

// win answers with a grant, and w must have it.
func (d *desk) win(now core.Instant, q core.Request, w *core.Waiter, g core.Grant) *core.Hold {
	d.t.Helper()
	m := d.reply(now, q, granted(g))
	require.Equal(d.t, m, core.Action{Serve: w})
	return d.l.Hold()
}

// park makes the first call wait in a place on the server, from 0 on.
func (d *desk) park(k core.Kind) (*core.Waiter, core.Request) {
	d.t.Helper()
	w, q := d.open(0, k)
	d.want(d.reply(at(1), q, held(0)), core.Action{})
	return w, q
}

func (d *desk) want(got, want core.Action) {
	d.t.Helper()
	assert.Equal(d.t, got, want)
}

// dropped checks that a place is given up, with these unanswered requests.
func (d *desk) dropped(m core.Action, owner string, unanswered int) {
	d.t.Helper()
	assert.True(d.t, m.Drop)
	assert.Equal(d.t, m.Position.Owner, owner)
	assert.Equal(d.t, m.Position.Unanswered.Count, unanswered)
	assert.False(d.t, m.Ask)
	assert.Equal(d.t, m.Serve, nil)
}

func (d *desk) due(want core.Instant) {
	d.t.Helper()
	if off := time.Duration(d.l.Due() - want); off.Abs() > time.Microsecond {
		d.t.Errorf("due at %s, want %s", time.Duration(d.l.Due()), time.Duration(want))
	}
}

func granted(g core.Grant) core.Reply { return core.Reply{Answer: core.Granted, Grant: g} }

func held(before int) core.Reply {
	return core.Reply{Answer: core.Held, Left: time.Hour, Before: before, Server: 5_000_000}
}

// block is a grant with fences in reserve, for a client with a subscription and without other waiters.
func block(fence uint64) core.Grant {
	return core.Grant{Fence: fence, Last: fence + 65535, IsSubscribed: true, Server: 1 << 50}
}

func TestLineIsEmptyAtFirst(t *testing.T) {
	d := newDesk(t)
	if !d.l.IsEmpty() || d.l.IsAsking() || d.l.Len() != 0 || d.l.First() != nil || d.l.Hold() != nil || d.l.Due() != core.Never {
		t.Error("a new line is not empty")
	}
	d.want(d.l.Resume(), core.Action{})
	d.want(d.l.Close(), core.Action{})
	d.want(d.l.Lost(0, nil), core.Action{})
}

func TestQuestion(t *testing.T) {
	for _, tt := range []struct {
		terms        core.Terms
		direct, bg   time.Duration
		handOff      time.Duration
		poll, placed time.Duration
	}{
		{long, 500 * ms, 3 * time.Second, 4 * time.Second, time.Second, 4 * time.Second},
		{terms, 500 * ms, 900 * ms, 999 * ms, 300 * ms, 1900 * ms},
		{core.Terms{TTL: time.Hour, Margin: 6 * time.Minute}, 500 * ms, 3 * time.Second, 4 * time.Second, time.Second, 4 * time.Second},
		{core.Terms{TTL: 100 * ms, Margin: 10 * ms}, 90 * ms, 90 * ms, 100 * ms, 50 * ms, 1150 * ms},
	} {
		d := newDesk(t)
		w := &core.Waiter{Kind: core.Kind{Terms: tt.terms, Label: "x"}}
		d.l.Join(at(3), w)
		q := d.l.Request(at(5), core.SentByCaller)
		want := core.Request{Owner: "o1", Kind: w.Kind, Sent: at(5), Deadline: at(5).Add(tt.direct)}
		assert.Equal(t, q, want)
		if q := d.l.Request(at(5), core.SentInBackground); q.Deadline != at(5).Add(tt.bg) {
			t.Errorf("in the background it is given up after %s, want %s", q.Deadline.Sub(at(5)), tt.bg)
		}
		if got := tt.terms.Handoff().TTL; got != tt.handOff {
			t.Errorf("a hand-off of %+v gives %s, want %s", tt.terms, got, tt.handOff)
		}
		assert.Equal(t, tt.terms.Poll(), tt.poll, tt.terms)
		if got := tt.terms.PositionTTL(); got != tt.placed {
			t.Errorf("a place of %+v lives for %s, want %s", tt.terms, got, tt.placed)
		}
	}
}

// The effects of each answer on a line with one call.
func TestLineAnswers(t *testing.T) {
	for _, tt := range []struct {
		name  string
		reply core.Reply
		sent  core.Instant // the answer comes at 10
		pause float64      // 0: it does not park
		win   bool
		ask   bool
		fail  bool
		drop  bool
	}{
		{name: "granted", reply: granted(block(7)), win: true},
		{name: "granted in the last moment", reply: granted(block(7)), sent: at(-890) + 1, win: true},
		{name: "granted after its belief", reply: granted(block(7)), sent: at(-890), pause: 25},
		{name: "held", reply: core.Reply{Answer: core.Held, Left: time.Hour}, pause: 300},
		{name: "held, nobody listens", reply: core.Reply{Answer: core.Held, Left: time.Hour, IsUnsubscribed: true}, pause: 200},
		{name: "held, free soon", reply: core.Reply{Answer: core.Held, Left: 40 * ms}, pause: 41},
		{name: "held, free soon, third in line", reply: core.Reply{Answer: core.Held, Left: 40 * ms, Before: 2}, pause: 51},
		{name: "held, free now", reply: core.Reply{Answer: core.Held}, pause: 1},
		{name: "held without a TTL", reply: core.Reply{Answer: core.Held, Left: -ms}, pause: 300},
		{name: "held, far back", reply: core.Reply{Answer: core.Held, Left: time.Hour, Before: 64}, pause: 600},
		{name: "held, not so far back", reply: core.Reply{Answer: core.Held, Left: time.Hour, Before: 63}, pause: 300},
		{name: "held, at the very end", reply: core.Reply{Answer: core.Held, Left: time.Hour, Before: 1 << 20}, pause: 3000},
		{name: "late", reply: core.Reply{Answer: core.Late}, ask: true},
		{name: "trouble", reply: core.Reply{Answer: core.Trouble}, pause: 25},
		{name: "no answer", reply: core.Reply{Answer: core.NoAnswer}, pause: 25},
		{name: "rejected", reply: core.Reply{Answer: core.Rejected}, fail: true, drop: true},
		{name: "rejected without effect", reply: core.Reply{Answer: core.Rejected, NoEffect: true}, fail: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d := newDesk(t)
			w, q := d.open(tt.sent, kind)
			m := d.reply(at(10), q, tt.reply)
			assert.Equal(t, m.Serve == w, tt.win)
			assert.Equal(t, m.Ask, tt.ask)
			assert.Equal(t, m.Fail, tt.fail)
			assert.Equal(t, m.Drop, tt.drop)
			if tt.drop {
				d.dropped(m, "o1", 0)
			}
			if tt.pause > 0 {
				d.due(at(10 + tt.pause))
				d.want(d.l.Resume(), core.Action{Ask: true})
			} else {
				d.due(core.Never)
			}
			assert.Equal(t, d.l.IsEmpty(), tt.fail)
			assert.Equal(t, d.l.IsAsking(), tt.ask || tt.pause > 0)
		})
	}
}

// A grant counts from when the request was sent, with the TTL that it asked for.
func TestGrantCountsFromSending(t *testing.T) {
	d := newDesk(t)
	w, q := d.open(at(100), kind)
	h := d.win(at(900), q, w, block(7))
	wantUntil(t, &h.Lease, at(1000))
	assert.Equal(t, h.Owner, "o1")
	assert.Equal(t, h.Kind, kind)
	assert.Equal(t, h.Fence(), 7)
	assert.Equal(t, h.Turns(), 0)
	assert.Equal(t, h.Unanswered, core.Unanswered{})
	assert.Equal(t, d.l.Len(), 0)
}

func TestLineIsLateAFewTimes(t *testing.T) {
	d := newDesk(t)
	_, q := d.open(0, kind)
	for range 3 {
		d.want(d.reply(at(10), q, core.Reply{Answer: core.Late}), core.Action{Ask: true})
		q = d.ask(at(10))
	}
	d.want(d.reply(at(10), q, core.Reply{Answer: core.Late}), core.Action{})
	d.due(at(35))
	d.l.Resume()
	d.want(d.reply(at(40), d.ask(at(40)), core.Reply{Answer: core.Late}), core.Action{Ask: true}) // again after each pause
}

func TestTroubleBacksOffUntilAnAnswer(t *testing.T) {
	d := newDesk(t)
	_, q := d.open(0, kind)
	pause := func(r core.Reply) time.Duration {
		d.want(d.reply(0, q, r), core.Action{})
		due := d.l.Due()
		d.want(d.l.Resume(), core.Action{Ask: true})
		q = d.ask(0)
		return due.Sub(0)
	}
	for i, want := range []time.Duration{25 * ms, 50 * ms, 100 * ms, 200 * ms, 400 * ms, 800 * ms, time.Second, time.Second} {
		if got := pause(core.Reply{Answer: []core.Answer{core.NoAnswer, core.Trouble}[i%2]}); got < want*3/4 || got > want*5/4 {
			t.Errorf("pause %d is %s, want about %s", i, got, want)
		}
	}
	pause(held(0))
	if got := pause(core.Reply{Answer: core.Trouble}); got > 32*ms {
		t.Errorf("after an answer the pause is %s, want about 25ms", got)
	}
}

// The pauses are spread, for one waiter and for many.
func TestPausesAreSpread(t *testing.T) {
	seen := make(map[time.Duration]bool)
	lowest, highest := time.Hour, time.Duration(0)
	for i := range 50 {
		d := newDesk(t)
		d.l = core.NewWaitQueue(func() string { return "o" }, float64(i)/50)
		_, q := d.open(0, core.Kind{Terms: long})
		for range 20 {
			d.reply(0, q, held(0))
			got := d.l.Due().Sub(0)
			d.l.Resume()
			q = d.ask(0)
			seen[got.Round(time.Microsecond)] = true
			lowest, highest = min(lowest, got), max(highest, got)
		}
	}
	assert.GreaterOrEqual(t, lowest, 750*ms)
	assert.LessOrEqual(t, highest, 1250*ms)
	assert.LessOrEqual(t, lowest, 760*ms)
	assert.GreaterOrEqual(t, highest, 1240*ms)
	if len(seen) < 900 {
		t.Errorf("1000 polls of 50 waiters have only %d pauses", len(seen))
	}
}

// The server gets the same owner and start of the wait for a place in every request.
func TestPlaceKeepsOwnerAndSince(t *testing.T) {
	d := newDesk(t)
	_, q := d.open(at(7), kind)
	assert.Equal(t, q.Since, 0, q)
	d.reply(at(8), q, core.Reply{Answer: core.NoAnswer})
	d.l.Resume()
	if q = d.ask(at(33)); q.Since != 0 || q.Owner != "o1" {
		t.Errorf("before there was an answer the request is %+v", q)
	}
	d.reply(at(34), q, core.Reply{Answer: core.Held, Server: 77})
	for i := range 3 {
		d.l.Resume()
		q = d.ask(at(100))
		assert.Equal(t, q.Since, 77, i)
		assert.Equal(t, q.Owner, "o1", i)
		d.reply(at(100), q, core.Reply{Answer: core.Held, Server: 99, Left: time.Hour})
	}
}

// Calls are served in the order in which they came.
func TestLineIsFIFO(t *testing.T) {
	d := newDesk(t)
	a, q := d.open(0, kind)
	b, c, e := d.come(0, kind), d.come(0, kind), d.come(0, kind)
	require.Equal(t, d.l.Len(), 4)
	require.Equal(t, d.l.First(), a)
	d.win(at(1), q, a, block(1))
	if m, ok := d.l.Leave(c); !ok || m != (core.Action{}) {
		t.Errorf("after a call in the middle has left: %+v, %t", m, ok)
	}
	for i, want := range []*core.Waiter{b, e} {
		got, again := d.l.Done(at(2))
		if got != want || again || d.l.Hold().Fence() != uint64(i+2) || d.l.Hold().Turns() != i+1 {
			t.Errorf("turn %d is not that of the call that came then", i+1)
		}
	}
	if next, again := d.l.Done(at(3)); next != nil || again || d.l.Len() != 0 {
		t.Error("a turn without a call")
	}
}

func TestLeave(t *testing.T) {
	t.Run("asking", func(t *testing.T) {
		d := newDesk(t)
		a, _ := d.open(0, kind)
		b := d.come(0, kind)
		if m, ok := d.l.Leave(a); !ok || m != (core.Action{}) || d.l.First() != b {
			t.Errorf("the first of two leaves: %+v, %t", m, ok)
		}
		m, ok := d.l.Leave(b)
		if d.dropped(m, "o1", 1); !ok || !d.l.IsEmpty() {
			t.Error("the last has not left")
		}
		assert.Equal(t, m.Position.Unanswered, core.Unanswered{Count: 1, Deadline: at(900), NotAfter: micros(at(900))})
		if m, ok := d.l.Leave(b); ok || m != (core.Action{}) {
			t.Errorf("it leaves twice: %+v", m)
		}
	})
	t.Run("parked", func(t *testing.T) {
		d := newDesk(t)
		a, _ := d.park(kind)
		b := d.come(at(2), kind)
		if m, ok := d.l.Leave(b); !ok || m != (core.Action{}) {
			t.Errorf("the last of two leaves: %+v, %t", m, ok)
		}
		m, ok := d.l.Leave(a)
		if d.dropped(m, "o1", 0); !ok || !d.l.IsEmpty() || d.l.Due() != core.Never {
			t.Error("the call has not left")
		}
	})
	t.Run("after the grant", func(t *testing.T) {
		d := newDesk(t)
		a, q := d.open(0, kind)
		d.win(at(1), q, a, block(1))
		if m, ok := d.l.Leave(a); ok || m != (core.Action{}) {
			t.Errorf("the call with the lock leaves: %+v", m)
		}
	})
	t.Run("held and giving", func(t *testing.T) {
		d := newDesk(t)
		a, q := d.open(0, kind)
		d.win(at(1), q, a, core.Grant{Fence: 1})
		b, c := d.come(at(2), kind), d.come(at(2), kind)
		if m, ok := d.l.Leave(b); !ok || m != (core.Action{}) {
			t.Errorf("a call leaves beside a hold: %+v, %t", m, ok)
		}
		_, again := d.l.Done(at(3))
		require.True(t, again, "no new place")
		q = d.ask(at(3))
		if m, ok := d.l.Leave(c); !ok || m != (core.Action{}) || d.l.IsEmpty() {
			t.Errorf("a call leaves during a release: %+v, %t", m, ok)
		}
		m := d.l.Released(at(4), "o1", q, core.Reply{Answer: core.NoAnswer})
		if d.dropped(m, "o2", 1); !d.l.IsEmpty() || d.l.Hold() != nil {
			t.Error("the line does not end")
		}
	})
}

func TestCloseDropsThePlace(t *testing.T) {
	d := newDesk(t)
	w, _ := d.open(0, kind)
	d.dropped(d.l.Close(), "o1", 1)
	m, ok := d.l.Leave(w)
	require.True(t, ok)
	assert.Equal(t, m, core.Action{})
	assert.True(t, d.l.IsEmpty())
	d = newDesk(t)
	d.park(kind)
	d.dropped(d.l.Close(), "o1", 0)
	d = newDesk(t)
	w, q := d.open(0, kind)
	d.win(at(1), q, w, block(1))
	d.want(d.l.Close(), core.Action{}) // the hold is released by its turn
	d.l.Done(at(2))
	d.want(d.l.Released(at(3), "o1", core.Request{}, core.Reply{}), core.Action{})
	assert.True(t, d.l.IsEmpty(), "the line does not end")
}

// If a reason to ask comes while a request is out, the line asks again after the answer.
func TestResume(t *testing.T) {
	d := newDesk(t)
	w, q := d.open(0, kind)
	d.want(d.l.Resume(), core.Action{})
	d.want(d.reply(at(1), q, held(0)), core.Action{Ask: true})
	q = d.ask(at(1))
	d.want(d.reply(at(2), q, held(0)), core.Action{}) // once
	d.want(d.l.Resume(), core.Action{Ask: true})
	q = d.ask(at(3))
	d.win(at(4), q, w, block(1))
	d.want(d.l.Resume(), core.Action{})
	d.due(core.Never)
}

// Answers to former owners do not count.
func TestStaleAnswers(t *testing.T) {
	d := newDesk(t)
	w, q := d.open(0, kind)
	d.l.Leave(w)
	for _, r := range []core.Reply{granted(block(1)), held(0), {Answer: core.NoAnswer}} {
		m, current := d.l.Replied(at(1), q, r)
		assert.False(t, current, r)
		assert.Equal(t, m, core.Action{}, r)
	}
	_, q2 := d.open(at(2), kind)
	if m, current := d.l.Replied(at(3), q, granted(block(1))); current || m != (core.Action{}) {
		t.Errorf("the grant of a former owner: %+v, %t", m, current)
	}
	if m, mine := d.l.Granted(at(3), "o1", block(1)); mine || m != (core.Action{}) {
		t.Errorf("the hand-off to a former owner: %+v, %t", m, mine)
	}
	if q2.Owner != "o2" || !d.l.IsAsking() {
		t.Error("they have changed the line")
	}
}

// Belief in a hand-off counts from the sending of the last request that was answered "held", and lasts
// for the TTL of the hand-off.
func TestHandOffCountsFromProof(t *testing.T) {
	k := core.Kind{Terms: long}
	for _, tt := range []struct {
		name       string
		sent, held core.Instant // the second request; 0 if it has no answer
		now, until core.Instant
	}{
		{"from the first request, unanswered", 0, 0, at(1500), at(3000)},
		{"from the first request, in the last moment", 0, 0, at(2000), at(3000)},
		{"too little is left", 0, 0, at(2000) + 1, 0},
		{"from the second", at(1000), at(1100), at(3000), at(4000)},
		{"from the second, too little is left", at(1000), at(1100), at(3001), 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d := newDesk(t)
			w, q := d.open(0, k)
			if tt.held > 0 {
				d.reply(at(1), q, held(0))
				d.l.Resume()
				q = d.ask(tt.sent)
				d.reply(tt.held, q, held(0))
				d.l.Resume()
				d.ask(tt.held)
			}
			m, ours := d.l.Granted(tt.now, "o1", block(5))
			require.True(t, ours)
			require.Equal(t, m.Serve == w, tt.until > 0)
			if tt.until == 0 {
				if d.l.Hold() != nil || !d.l.IsAsking() {
					t.Error("the line does not ask again")
				}
				return
			}
			h := d.l.Hold()
			wantUntil(t, &h.Lease, tt.until)
			assert.Equal(t, h.Fence(), 5)
			assert.Equal(t, h.Owner, "o1")
			assert.Equal(t, h.Unanswered.Count, 1)
		})
	}
}

// The server's clock went back in between: the fence of the next holder shows that the message is old.
func TestOldMessageIsKnownByItsFence(t *testing.T) {
	for fence, believed := range map[uint64]bool{5: false, 70005: false, 70006: true} {
		d := newDesk(t)
		_, q := d.open(0, kind)
		d.reply(at(1), q, core.Reply{Answer: core.Held, Left: time.Hour, Server: micros(at(2000)), Fence: 4})
		d.l.Resume()
		q = d.ask(at(1100))
		d.reply(at(1101), q, core.Reply{Answer: core.Held, Left: time.Hour, Server: micros(at(1100)), Fence: 70005})
		m, _ := d.l.Granted(at(1102), "o1", core.Grant{Fence: fence, Last: fence + 65535, IsSubscribed: true, Server: micros(at(2010))})
		if got := m.Serve != nil; got != believed {
			t.Errorf("a message with fence %d is believed: %t", fence, got)
		}
	}
}

// The hand-off ended before the last answer "held". Its message does not prove a later one.
func TestOldMessageIsNotBelieved(t *testing.T) {
	d := newDesk(t)
	_, q := d.open(0, kind)
	d.reply(at(1), q, core.Reply{Answer: core.Held, Left: time.Hour, Server: micros(0)})
	// At 10 the lock is handed to o1, with fence 5, but the message and the process are stuck. At 1009
	// its key expires, and another process takes the lock.
	d.l.Resume()
	q = d.ask(at(1100))
	d.reply(at(1101), q, core.Reply{Answer: core.Held, Left: time.Hour, Server: micros(at(1100))})
	m, ours := d.l.Granted(at(1102), "o1", core.Grant{Fence: 5, Last: 70000, IsSubscribed: true, Server: micros(at(10))})
	if !ours || m.Serve != nil || d.l.Hold() != nil {
		t.Errorf("a hand-off of 10ms is believed at 1102ms: %+v", m)
	}
}

// A hand-off for a call that has left is hardly longer than the next call's margin. That lease would end before any renewal.
func TestHandOffThatTheMarginUsesUp(t *testing.T) {
	d := newDesk(t)
	short, q := d.open(0, core.Kind{Terms: core.Terms{TTL: 1050 * time.Millisecond, Margin: 100 * time.Millisecond}})
	d.come(0, core.Kind{Terms: core.Terms{TTL: 10 * time.Second, Margin: time.Second}})
	d.reply(at(1), q, held(0))
	d.l.Leave(short)
	m, ours := d.l.Granted(at(20), "o1", block(5))
	assert.True(t, ours)
	assert.Equal(t, m.Serve, nil)
	assert.True(t, d.l.IsAsking())
}

// The hand-off has the TTL of the last request, not of the first.
func TestHandOffOfAnotherKind(t *testing.T) {
	d := newDesk(t)
	a, q := d.open(0, core.Kind{Terms: long}) // a hand-off would give 4 s
	d.come(0, kind)                           // 999 ms
	d.reply(at(1), q, held(0))
	d.l.Leave(a)
	d.l.Resume()
	q = d.ask(at(100))
	d.reply(at(101), q, held(0))
	d.l.Granted(at(200), "o1", block(5))
	if h := d.l.Hold(); h != nil && h.Lease.Until() > at(1000) {
		t.Errorf("believed until %s, but the key may live for only 999ms from 100ms on", time.Duration(h.Lease.Until()))
	}
}

// While it is unknown which of two requests ran last, the shorter hand-off counts.
func TestHandOffOfTheShorterKind(t *testing.T) {
	d := newDesk(t)
	a, q := d.open(0, kind)                // 999 ms
	b := d.come(0, core.Kind{Terms: long}) // 4 s
	d.reply(at(1), q, core.Reply{Answer: core.NoAnswer})
	d.l.Leave(a)
	d.l.Resume()
	d.ask(at(26)) // may run before the other
	m, _ := d.l.Granted(at(30), "o1", block(5))
	if h := d.l.Hold(); m.Serve == b && h.Lease.Until() > at(900) {
		t.Errorf("believed until %s, but the key may live for only 999ms from 0 on", time.Duration(h.Lease.Until()))
	}
}

// The TTL of a hand-off limits belief if it is the shorter one.
func TestHandOffWithAShortTTL(t *testing.T) {
	d := newDesk(t)
	d.park(kind)
	d.l.Granted(at(100), "o1", block(5))
	wantUntil(t, &d.l.Hold().Lease, at(900))
	assert.Equal(t, d.l.Hold().Unanswered.Count, 0, "an answered request is unanswered")
}

// The message, and the answer to a request that was out: whichever comes first.
func TestHandOffBesideAnAnswer(t *testing.T) {
	for _, r := range []core.Reply{granted(block(9)), held(0), {Answer: core.Trouble}, {Answer: core.NoAnswer}, {Answer: core.Late}} {
		d := newDesk(t)
		w, _ := d.park(kind)
		d.l.Resume()
		q := d.ask(at(300))
		m, ours := d.l.Granted(at(301), "o1", block(5))
		require.True(t, ours)
		require.Equal(t, m.Serve, w)
		h := d.l.Hold()
		d.want(d.reply(at(302), q, r), core.Action{})
		want := map[bool]int{true: 1}[r.Answer == core.NoAnswer]
		assert.Equal(t, h.Unanswered.Count, want, r.Answer)
		assert.Equal(t, d.l.Hold(), h, r.Answer)
		assert.Equal(t, h.Fence(), 5, r.Answer)
		if m, ours := d.l.Granted(at(303), "o1", block(5)); !ours || m != (core.Action{}) {
			t.Errorf("the message again: %+v, %t", m, ours)
		}
	}
	d := newDesk(t)
	w, q := d.open(0, kind)
	d.win(at(1), q, w, block(5))
	if m, ours := d.l.Granted(at(2), "o1", block(5)); !ours || m != (core.Action{}) {
		t.Errorf("the message after the answer: %+v, %t", m, ours)
	}
}

// A hand-off comes too late to be relied on, while a request is out. If the answer is "held", the line
// asks again, because the request was older than the hand-off.
func TestLateHandOffIsNotForgotten(t *testing.T) {
	d := newDesk(t)
	w, _ := d.park(kind)
	d.l.Resume()
	q := d.ask(at(700))
	m, ours := d.l.Granted(at(701), "o1", block(5))
	require.True(t, ours)
	require.Equal(t, m, core.Action{})
	d.want(d.reply(at(702), q, held(0)), core.Action{Ask: true})
	d.win(at(703), d.ask(at(702)), w, block(5))
}

// A process that is too slow for three hand-offs goes to the end of the line.
func TestMissedHandOffs(t *testing.T) {
	d := newDesk(t)
	d.park(kind) // Proof is 0
	for i, want := range []int64{5_000_000, 5_000_000, 0} {
		now := at(700 + 1000*float64(i))
		m, _ := d.l.Granted(now, "o1", block(uint64(i)))
		d.want(m, core.Action{Ask: true})
		q := d.ask(now)
		if q.Since != want || q.Owner != "o1" {
			t.Errorf("after %d hand-offs the request is %+v", i+1, q)
		}
		d.reply(now, q, core.Reply{Answer: core.Trouble})
	}
	d.l.Resume()
	d.reply(at(3000), d.ask(at(3000)), core.Reply{Answer: core.Held, Left: time.Hour, Server: 8_000_000})
	d.l.Resume()
	if q := d.ask(at(3300)); q.Since != 8_000_000 {
		t.Errorf("at the end of the line the request is %+v", q)
	}
}

// The line remembers that others wait, whenever the message comes.
func TestWanted(t *testing.T) {
	passes := func(d *desk) (n int) {
		for range 20 {
			d.come(at(2), kind)
		}
		for {
			if next, _ := d.l.Done(at(2)); next == nil {
				return n
			}
			n++
		}
	}
	for _, tt := range []struct {
		name string
		tell func(d *desk, w *core.Waiter, q core.Request)
		want int
	}{
		{"never", func(d *desk, w *core.Waiter, q core.Request) { d.win(at(1), q, w, block(1)) }, 20},
		{"of another owner", func(d *desk, w *core.Waiter, q core.Request) {
			d.l.Wanted("o0")
			d.win(at(1), q, w, block(1))
			d.l.Wanted("o2")
			d.l.Wanted("")
		}, 20},
		{"before the answer", func(d *desk, w *core.Waiter, q core.Request) {
			d.l.Wanted("o1")
			d.win(at(1), q, w, block(1))
		}, 8},
		{"before the hand-off", func(d *desk, w *core.Waiter, q core.Request) {
			d.reply(at(1), q, held(0))
			d.l.Wanted("o1")
			d.l.Granted(at(1), "o1", block(1))
		}, 8},
		{"after the answer", func(d *desk, w *core.Waiter, q core.Request) {
			d.win(at(1), q, w, block(1))
			d.l.Wanted("o1")
		}, 8},
		{"in the answer", func(d *desk, w *core.Waiter, q core.Request) {
			d.win(at(1), q, w, core.Grant{Fence: 1, Last: 65536, IsSubscribed: true, Others: true})
		}, 8},
		{"nobody would hear it", func(d *desk, w *core.Waiter, q core.Request) {
			d.win(at(1), q, w, core.Grant{Fence: 1, Last: 65536})
		}, 8},
		{"deaf since", func(d *desk, w *core.Waiter, q core.Request) {
			d.win(at(1), q, w, block(1)).NoteUnsubscribed()
		}, 8},
		{"of the place before", func(d *desk, w *core.Waiter, _ core.Request) {
			d.l.Wanted("o1")
			d.l.Leave(w)
			next, q := d.open(0, kind)
			d.win(at(1), q, next, block(1))
		}, 20},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d := newDesk(t)
			w, q := d.open(0, kind)
			tt.tell(d, w, q)
			if got := passes(d); got != tt.want {
				t.Errorf("%d turns are passed on, want %d", got, tt.want)
			}
		})
	}
}

// The requests of an owner without an answer are counted until the owner is dropped.
func TestLoose(t *testing.T) {
	d := newDesk(t)
	w, q := d.open(0, kind) // given up at 900
	d.reply(at(100), q, core.Reply{Answer: core.NoAnswer})
	d.l.Resume()
	q = d.ask(at(130))
	d.reply(at(140), q, core.Reply{Answer: core.Trouble})
	d.l.Resume()
	q = d.ask(at(160))
	d.reply(at(170), q, core.Reply{Answer: core.NoAnswer})
	m, _ := d.l.Leave(w)
	d.dropped(m, "o1", 2)
	assert.Equal(t, m.Position.Unanswered, core.Unanswered{Count: 2, Deadline: at(1060), NotAfter: micros(at(1060))})
}

func TestLooseWithoutNotAfter(t *testing.T) {
	for _, notAfters := range [][]int64{{0, 500}, {500, 0}, {0, 0}} {
		d := newDesk(t)
		w := &core.Waiter{Kind: kind}
		d.l.Join(0, w)
		for i, notAfter := range notAfters {
			now := at(float64(100 * i))
			q := d.l.Request(now, core.SentInBackground)
			d.l.Asked(q.Deadline, notAfter)
			d.reply(now, q, core.Reply{Answer: core.NoAnswer})
			d.l.Resume()
		}
		m, _ := d.l.Leave(w)
		assert.Equal(t, m.Position.Unanswered, core.Unanswered{Count: 2, Deadline: at(1000)}, notAfters)
	}
}

// Only an answer of the server proves that a request is over. The client's idea of the server's time is
// an estimate, and may be late by a round trip.
func TestLooseStaysLoose(t *testing.T) {
	d := newDesk(t)
	w := &core.Waiter{Kind: kind}
	d.l.Join(0, w)
	q := d.l.Request(0, core.SentInBackground)
	d.l.Asked(q.Deadline, 3_000_000)
	d.reply(at(1), q, core.Reply{Answer: core.NoAnswer})
	d.l.Resume()
	q = d.l.Request(at(2500), core.SentInBackground)
	d.l.Asked(q.Deadline, 900)
	m, _ := d.l.Leave(w)
	if got := m.Position.Unanswered; got.Count != 2 || got.NotAfter != 3_000_000 {
		t.Errorf("unanswered requests: %+v", got)
	}
}

// A rejection drops requests that may still run, and only then.
func TestRejectionDropsWhatIsLoose(t *testing.T) {
	d := newDesk(t)
	_, q := d.open(0, kind)
	d.reply(at(100), q, core.Reply{Answer: core.NoAnswer})
	d.l.Resume()
	m := d.reply(at(140), d.ask(at(130)), core.Reply{Answer: core.Rejected, NoEffect: true})
	d.dropped(m, "o1", 1)
	assert.True(t, m.Fail)
	assert.True(t, d.l.IsEmpty())
}

// A grant that came after its belief is requested again, with the same owner.
func TestLateGrantIsAskedForAgain(t *testing.T) {
	d := newDesk(t)
	w, q := d.open(0, kind)
	d.want(d.reply(at(900), q, granted(block(1))), core.Action{})
	d.want(d.l.Resume(), core.Action{Ask: true})
	q = d.ask(at(925))
	if q.Owner != "o1" {
		t.Errorf("asked for by %s", q.Owner)
	}
	h := d.win(at(926), q, w, block(1))
	wantUntil(t, &h.Lease, at(1825))
}

// Lines in a keeper are due in the order of their times.
func TestKeeperWatchesLines(t *testing.T) {
	k, _ := hold(0)
	var lines []*desk
	for i := range 5 {
		d := newDesk(t)
		_, q := d.open(0, kind)
		d.reply(0, q, core.Reply{Answer: core.Held, Left: []time.Duration{9, 3, 7, 5, 1}[i] * ms})
		k.Watch(&d.l)
		lines = append(lines, d)
	}
	if got := k.Wake(0); got != at(2) {
		t.Errorf("wakes at %s, want 2ms", time.Duration(got))
	}
	assert.Equal(t, k.DueQueue(at(2)-1), nil, "a line is due too early")
	lines[1].l.Leave(lines[1].l.First()) // this line waits no more
	k.Watch(&lines[1].l)
	k.Watch(&lines[1].l)
	lines[0].l.Resume() // and this one is due sooner
	lines[0].reply(at(1), lines[0].ask(at(1)), core.Reply{Answer: core.Held, Left: 2 * ms})
	k.Watch(&lines[0].l)
	for _, tt := range []struct {
		now  float64
		line int
	}{{2, 4}, {4, 0}, {6, 3}, {8, 2}} {
		if k.DueQueue(at(tt.now)-1) != nil {
			t.Errorf("at %vms a line is due too early", tt.now)
		}
		if got := k.DueQueue(at(tt.now)); got != &lines[tt.line].l {
			t.Errorf("at %vms line %d is not due", tt.now, tt.line)
		}
	}
	assert.Equal(t, k.DueQueue(core.Never), nil, "a line that is not parked is due")
	if got := k.Wake(0); got != at(49.5) {
		t.Errorf("wakes at %s, want for the lease alone", time.Duration(got))
	}
	k.Drop(k.Leases()[0])
	if got := k.Wake(0); got != core.Never {
		t.Errorf("wakes at %s, want never", time.Duration(got))
	}
}
