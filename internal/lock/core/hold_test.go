package core_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// holding returns a line that has had the lock since 0, and one waiting call.
func holding(t *testing.T, g core.Grant, next core.Kind) (*desk, *core.Waiter) {
	d := newDesk(t)
	w, q := d.open(0, kind)
	d.win(0, q, w, g)
	return d, d.come(0, next)
}

func TestDonePasses(t *testing.T) {
	shared := core.Grant{Fence: 1, Last: 100, Others: true, IsSubscribed: true}
	other := core.Kind{Terms: terms, Label: "other"}
	longer := core.Kind{Terms: core.Terms{TTL: terms.TTL + ms, Margin: terms.Margin}}
	for _, tt := range []struct {
		name  string
		grant core.Grant
		next  core.Kind
		now   core.Instant
		pass  bool
	}{
		{"at once", block(1), kind, 0, true},
		{"with just enough belief", block(1), kind, at(675), true},
		{"with too little belief", block(1), kind, at(675) + 1, false},
		{"with no belief", block(1), kind, at(900), false},
		{"another label", block(1), other, 0, false},
		{"another TTL", block(1), longer, 0, false},
		{"the last fence in reserve", core.Grant{Fence: 1, Last: 2, IsSubscribed: true}, kind, 0, true},
		{"no fence in reserve", core.Grant{Fence: 1, Last: 1, IsSubscribed: true}, kind, 0, false},
		{"no fence in reserve ever", core.Grant{Fence: 1, IsSubscribed: true}, kind, 0, false},
		{"shared", shared, kind, at(10) - 1, true},
		{"shared for too long", shared, kind, at(10), false},
		{"deaf", core.Grant{Fence: 1, Last: 100}, kind, at(10) - 1, true},
		{"deaf for too long", core.Grant{Fence: 1, Last: 100}, kind, at(10), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d, w := holding(t, tt.grant, tt.next)
			h := d.l.Hold()
			next, again := d.l.Done(tt.now)
			if (next == w) != tt.pass || again == tt.pass || d.l.Hold() != h {
				t.Fatalf("passed is %t, again is %t", next != nil, again)
			}
			if tt.pass {
				assert.Equal(t, h.Fence(), 2)
				assert.Equal(t, h.Turns(), 1)
				assert.Equal(t, h.Used(), 2)
				assert.Equal(t, d.l.Len(), 0)
				_, ok := d.l.Leave(w)
				assert.False(t, ok, "the call that has the turn can leave")
				return
			}
			// The new place counts from the call's arrival, and is requested with the call's kind.
			want := core.Request{Owner: "o2", Kind: tt.next, Sent: tt.now, Deadline: tt.now.Add(tt.next.Terms.TTL - tt.next.Terms.Margin)}
			assert.Equal(t, d.ask(tt.now), want)
		})
	}
}

// Renewals keep a hold through many turns, but not for ever.
func TestDoneAlone(t *testing.T) {
	d := newDesk(t)
	w, q := d.open(0, core.Kind{Terms: long})
	d.win(0, q, w, block(1))
	for range 2000 {
		d.come(0, core.Kind{Terms: long})
	}
	for i := range 999 {
		if next, _ := d.l.Done(at(float64(i))); next == nil {
			t.Fatalf("not passed at %dms", i)
		}
	}
	if next, again := d.l.Done(at(1000)); next != nil || !again {
		t.Error("passed on without the server for more than a second")
	}
}

// Eight passes, and 10 ms from when the process got the lock, not from when it heard of another waiter.
func TestDoneShared(t *testing.T) {
	d, _ := holding(t, block(1), kind)
	for range 20 {
		d.come(0, kind)
	}
	for range 12 {
		next, _ := d.l.Done(at(1))
		require.NotEqual(t, next, nil, "not passed while alone")
	}
	d.l.Wanted("o1")
	if next, again := d.l.Done(at(1)); next != nil || !again {
		t.Error("passed on more than 8 times though others wait")
	}

	d, _ = holding(t, block(1), kind)
	d.l.Wanted("o1")
	next, _ := d.l.Done(at(10))
	assert.Equal(t, next, nil, "passed on after 10 ms though others wait")
}

// Used returns the last fence that was used, but only if the server can't know it.
func TestUsedAndRaise(t *testing.T) {
	for _, tt := range []struct {
		name        string
		grant       core.Grant
		do          func(d *desk)
		fence, used uint64
		pass        bool
	}{
		{"no reserve", core.Grant{Fence: 5}, func(*desk) {}, 5, 0, false},
		{"a reserve, untouched", core.Grant{Fence: 5, Last: 9}, func(*desk) {}, 5, 5, true},
		{"used up", core.Grant{Fence: 5, Last: 6}, func(d *desk) { d.l.Done(0) }, 6, 6, false},
		{"a last that is too small", core.Grant{Fence: 5, Last: 3}, func(*desk) {}, 5, 0, false},
		{"raised", core.Grant{Fence: 5, Last: 9}, func(d *desk) { d.l.Hold().Raise(70, true) }, 70, 0, false},
		{"raised in the second turn", core.Grant{Fence: 5, Last: 9}, func(d *desk) { d.l.Done(0); d.l.Hold().Raise(70, true) }, 70, 70, false},
		{"raised to less", core.Grant{Fence: 5, Last: 9}, func(d *desk) { d.l.Hold().Raise(5, true) }, 5, 5, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d, _ := holding(t, tt.grant, kind)
			d.come(0, kind)
			tt.do(d)
			h := d.l.Hold()
			assert.Equal(t, h.Fence(), tt.fence)
			assert.Equal(t, h.Used(), tt.used)
			next, _ := d.l.Done(0)
			assert.Equal(t, next != nil, tt.pass)
		})
	}
}

// gave returns a line whose release is on its way with a new place, o2, for one call.
func gave(t *testing.T) (*desk, *core.Waiter, core.Request) {
	d, w := holding(t, core.Grant{Fence: 1}, kind)
	if next, again := d.l.Done(at(10)); next != nil || !again {
		t.Fatal("no new place")
	}
	return d, w, d.ask(at(10))
}

// The effects of the answer to a release on the new place.
func TestReleasedAgain(t *testing.T) {
	for _, tt := range []struct {
		name       string
		reply      core.Reply
		win        bool
		ask        bool
		fail       bool
		pause      float64
		unanswered int
	}{
		{name: "taken again", reply: granted(block(9)), win: true},
		{name: "in line", reply: held(0), pause: 300},
		{name: "given up alone", reply: core.Reply{Answer: core.Late}, ask: true},
		{name: "no answer", reply: core.Reply{Answer: core.NoAnswer}, pause: 25, unanswered: 1},
		{name: "trouble", reply: core.Reply{Answer: core.Trouble, NoEffect: true}, pause: 25},
		{name: "refused", reply: core.Reply{Answer: core.Rejected, NoEffect: true}, fail: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d, w, q := gave(t)
			m := d.l.Released(at(20), "o1", q, tt.reply)
			require.Equal(t, m.Serve == w, tt.win)
			require.Equal(t, m.Ask, tt.ask)
			require.Equal(t, m.Fail, tt.fail)
			if tt.win {
				h := d.l.Hold()
				wantUntil(t, &h.Lease, at(910))
				assert.Equal(t, h.Owner, "o2")
				assert.Equal(t, h.Fence(), 9)
				assert.Equal(t, h.Turns(), 0)
				return
			}
			if d.l.Hold() != nil || d.l.IsEmpty() != tt.fail {
				t.Error("the hold is kept, or the line")
			}
			if tt.pause > 0 {
				d.due(at(20 + tt.pause))
				m, _ := d.l.Leave(w)
				if tt.reply.NoEffect {
					assert.False(t, m.Drop, "an owner is undone although no request of it has run")
					return
				}
				d.dropped(m, "o2", tt.unanswered)
			}
		})
	}
}

// A call that comes during a release asks after it, or uses the place that it makes.
func TestReleasedToWhoCameMeanwhile(t *testing.T) {
	d := newDesk(t)
	a, q := d.open(0, kind)
	d.win(0, q, a, block(1))
	if next, again := d.l.Done(at(1)); next != nil || again {
		t.Fatal("the hold is passed on although no call waits")
	}
	b := d.come(at(2), kind)
	d.want(d.l.Released(at(3), "o1", core.Request{}, core.Reply{Answer: core.Late}), core.Action{Ask: true})
	q = d.ask(at(3))
	assert.Equal(t, q.Owner, "o2")
	assert.Equal(t, d.l.Hold(), nil)
	d.win(at(4), q, b, block(9))

	d, w, q := gave(t)
	d.l.Leave(w)
	c := d.come(at(12), kind)
	m := d.l.Released(at(13), "o1", q, granted(block(9)))
	assert.Equal(t, m.Serve, c, m)
}

func TestReleasedToNobody(t *testing.T) {
	d := newDesk(t)
	a, q := d.open(0, kind)
	d.win(0, q, a, block(1))
	d.l.Done(at(1))
	d.want(d.l.Released(at(3), "o1", core.Request{}, core.Reply{Answer: core.NoAnswer}), core.Action{})
	if !d.l.IsEmpty() || d.l.Hold() != nil {
		t.Error("the line does not end")
	}

	d, w, q := gave(t)
	d.l.Leave(w)
	m := d.l.Released(at(13), "o1", q, granted(block(9)))
	assert.True(t, m.Drop)
	assert.Equal(t, m.Position.Owner, "o2")
	assert.Equal(t, m.Serve, nil)
	assert.True(t, d.l.IsEmpty())
	assert.Equal(t, d.l.Hold(), nil)
}

// The next hold comes before the answer to the last release, and stays.
func TestReleasedIsStale(t *testing.T) {
	for _, answer := range []core.Answer{core.Granted, core.Held, core.NoAnswer, core.Late} {
		d, w, q := gave(t)
		if m, ours := d.l.Granted(at(12), "o2", block(50)); !ours || m.Serve != w {
			t.Fatalf("a hand-off during the release: %+v, %t", m, ours)
		}
		h := d.l.Hold()
		wantUntil(t, &h.Lease, at(910)) // from when the release was sent
		assert.Equal(t, h.Owner, "o2")
		assert.Equal(t, h.Unanswered.Count, 1)
		d.want(d.l.Released(at(13), "o1", q, core.Reply{Answer: answer}), core.Action{})
		if d.l.Hold() != h || d.l.IsEmpty() {
			t.Fatal("the hold is gone")
		}
		want := map[bool]int{true: 1}[answer == core.NoAnswer]
		assert.Equal(t, h.Unanswered.Count, want, answer)
		if next, again := d.l.Done(at(14)); next != nil || again {
			t.Error("the hold is passed on although no call waits")
		}
		// The answer to the former release does not count for the hold's own release.
		d.want(d.l.Released(at(15), "o1", q, core.Reply{Answer: answer}), core.Action{})
		assert.False(t, d.l.IsEmpty(), "the line ends with a stale answer")
		d.l.Released(at(16), "o2", core.Request{}, core.Reply{})
		if !d.l.IsEmpty() || d.l.Hold() != nil {
			t.Error("the line does not end")
		}
	}
}

// If the lock is handed to a place that all calls have left, both are undone.
func TestHandOffWhileGivingToNobody(t *testing.T) {
	d, w, q := gave(t)
	d.l.Leave(w)
	m, ours := d.l.Granted(at(12), "o2", block(50))
	assert.True(t, ours)
	assert.Equal(t, m, core.Action{})
	m = d.l.Released(at(13), "o1", q, held(0))
	assert.True(t, m.Drop)
	assert.Equal(t, m.Position.Owner, "o2")
	assert.True(t, d.l.IsEmpty())
}

func TestLost(t *testing.T) {
	d, w := holding(t, block(1), kind)
	h := d.l.Hold()
	d.want(d.l.Lost(at(5), nil), core.Action{})
	d.want(d.l.Lost(at(900), h), core.Action{Ask: true})
	q := d.ask(at(900))
	assert.Equal(t, q.Owner, "o2")
	assert.Equal(t, d.l.Hold(), nil)
	d.want(d.l.Lost(at(901), h), core.Action{}) // once
	if m, ours := d.l.Granted(at(902), "o1", block(1)); ours || m != (core.Action{}) {
		t.Error("a message for the lost hold is taken")
	}
	d.win(at(903), q, w, block(9))
	d.want(d.l.Lost(at(904), h), core.Action{}) // the line has another hold now
	assert.NotEqual(t, d.l.Hold(), nil, "the next hold is lost with the former")

	d = newDesk(t)
	a, q := d.open(0, kind)
	d.win(0, q, a, block(1))
	d.want(d.l.Lost(at(900), d.l.Hold()), core.Action{})
	if !d.l.IsEmpty() || d.l.Hold() != nil {
		t.Error("the line does not end")
	}

	d, _, q = gave(t) // the release goes on
	d.want(d.l.Lost(at(11), d.l.Hold()), core.Action{})
	d.want(d.l.Released(at(12), "o1", q, held(0)), core.Action{})
}

// A hold that was taken outside the line is passed on like others, if it has fences in reserve.
func TestTake(t *testing.T) {
	d := newDesk(t)
	h := core.NewHold("t1", kind, at(-100), core.Grant{Fence: 4, Last: 9, IsSubscribed: true})
	d.l.Take(0, h)
	wantUntil(t, &h.Lease, at(800))
	assert.False(t, d.l.IsEmpty())
	assert.Equal(t, d.l.Hold(), h)
	assert.Equal(t, h.Fence(), 4)
	w := d.come(at(1), kind)
	if next, _ := d.l.Done(at(2)); next != w || h.Fence() != 5 {
		t.Error("the hold is not passed on")
	}
	d.come(at(3), kind)
	d.l.Wanted("t1")
	if next, again := d.l.Done(at(10)); next != nil || !again {
		t.Error("the 10 ms do not count from when it was taken")
	}
	q := d.ask(at(10))
	assert.Equal(t, q.Owner, "o1", q)
	assert.Equal(t, core.NewHold("t1", kind, 0, core.Grant{Fence: 4}).Used(), 0, "Used returns the fence that the key's value has")
}

// The limit of one turn does not shorten the next one, and the reverse.
func TestLimitIsForOneTurn(t *testing.T) {
	k, l := hold(100 * ms)
	k.Limit(l, at(50), 0)
	wantUntil(t, l, at(900))
	if renew, ended := k.Tick(at(50)); len(renew) != 1 || len(ended) != 0 {
		t.Errorf("renewed %d, ended %d: a lease that was not to be renewed has to catch up", len(renew), len(ended))
	}
	k.Renewal(l, l.Terms(), at(50), at(51), core.Renewed)
	wantUntil(t, l, at(950))
	k.Limit(l, at(60), 20*ms)
	wantUntil(t, l, at(80))
	k.Limit(l, at(70), 20*ms)
	wantUntil(t, l, at(90))
	if got := k.Wake(at(89)); got != at(90) {
		t.Errorf("wakes at %s, want 90ms", time.Duration(got))
	}
	_, ended := k.Tick(at(90))
	assert.Len(t, ended, 1, "not ended with the turn's limit")
	wantEnd(t, l.End(), core.MaxHoldReached)
}

// Two requests are unanswered. One may run until 900 by a good estimate of the server's clock, the other
// until 850 by a better one. The undo has to wait for both.
func TestLooseKeepsTheLatestNotAfter(t *testing.T) {
	d := newDesk(t)
	w := &core.Waiter{Kind: kind}
	d.l.Join(0, w)
	q := d.l.Request(0, core.SentInBackground)
	d.l.Asked(q.Deadline, 900_000)
	d.reply(at(1), q, core.Reply{Answer: core.NoAnswer})
	d.l.Resume()
	q = d.l.Request(at(26), core.SentInBackground)
	d.l.Asked(q.Deadline, 850_000)
	m, _ := d.l.Leave(w)
	if got := m.Position.Unanswered.NotAfter; got != 900_000 {
		t.Errorf("they may run until %dus, want 900000us", got)
	}
}

// The undone lock may have come by a hand-off or an answered request, so the unanswered request may still run.
func TestUndoKnowsAHandOffFromTheLooseRequest(t *testing.T) {
	d := newDesk(t)
	w, _ := d.park(kind)
	d.l.Resume()
	d.ask(at(300)) // slow; and now the lock is handed to o1
	m, _ := d.l.Leave(w)
	u := core.NewUndo(at(301), m.Position.Unanswered, terms.TTL)
	u.Resume(at(301))
	got := u.Done(at(302), true, 0)
	assert.NotEqual(t, got.Do, core.Freed, "the undo ends, although the request of 300ms may run until 1200ms")
}

// If a later request is refused without effect, the earlier place is still on the server and must be dropped.
func TestRefusalDropsThePlace(t *testing.T) {
	d := newDesk(t)
	d.park(kind)
	d.l.Resume()
	m := d.reply(at(301), d.ask(at(300)), core.Reply{Answer: core.Rejected, NoEffect: true})
	if !m.Fail || !m.Drop || m.Position.Owner != "o1" {
		t.Errorf("the line has failed, but o1 keeps its place: %+v", m)
	}

	d = newDesk(t)
	_, q := d.open(0, kind)
	d.reply(at(900), q, granted(block(1))) // too late to be believed
	d.l.Resume()
	m = d.reply(at(926), d.ask(at(925)), core.Reply{Answer: core.Rejected, NoEffect: true})
	if !m.Fail || !m.Drop {
		t.Errorf("the line has failed, but o1 keeps the lock: %+v", m)
	}
}

// A request runs after the release of its owner's lock. It makes a place in the line, or takes the
// lock. Its answer comes before that of the release.
func TestAnswerDuringARelease(t *testing.T) {
	for _, r := range []core.Reply{held(0), granted(block(70))} {
		d := newDesk(t)
		d.park(kind)
		d.l.Resume()
		q := d.ask(at(300))
		d.l.Granted(at(301), "o1", block(5))
		h := d.l.Hold()
		d.l.Done(at(302))
		d.reply(at(303), q, r)
		d.l.Released(at(304), "o1", core.Request{}, core.Reply{})
		if h.Unanswered.Count == 0 {
			t.Errorf("after %+v nothing of o1 is undone", r)
		}
	}
}

// If a reason to ask comes during a release, the line asks after it.
func TestHintDuringARelease(t *testing.T) {
	t.Run("resumed", func(t *testing.T) {
		d, _, q := gave(t)
		d.want(d.l.Resume(), core.Action{}) // messages may have been missed
		d.want(d.l.Released(at(20), "o1", q, held(0)), core.Action{Ask: true})
	})
	t.Run("handed over too late", func(t *testing.T) {
		d, _, q := gave(t)
		m, ours := d.l.Granted(at(700), "o2", block(50))
		require.True(t, ours)
		require.Equal(t, m, core.Action{})
		d.want(d.l.Released(at(701), "o1", q, held(0)), core.Action{Ask: true})
	})
	t.Run("handed over while nobody waited", func(t *testing.T) {
		d, w, q := gave(t)
		d.l.Leave(w)
		d.l.Granted(at(12), "o2", block(50))
		d.come(at(13), kind)
		d.want(d.l.Released(at(14), "o1", q, held(0)), core.Action{Ask: true})
	})
	t.Run("of the place before", func(t *testing.T) {
		d := newDesk(t)
		w, q := d.open(0, kind)
		d.l.Resume()
		d.win(at(1), q, w, core.Grant{Fence: 1})
		d.come(at(2), kind)
		d.l.Done(at(3))
		q = d.ask(at(3))
		d.want(d.l.Released(at(4), "o1", q, held(0)), core.Action{}) // no reason to ask
	})
}

// All calls leave during a release. If the release was answered, no request of the place is unanswered.
func TestReleasedKnowsAnAnsweredRequest(t *testing.T) {
	d, w, q := gave(t)
	d.l.Leave(w)
	m := d.l.Released(at(13), "o1", q, held(0))
	d.dropped(m, "o2", 0)
}

// A request ran beside a release and was answered. Its effect is undone, but not waited for, unless
// there is another unanswered request.
func TestLooseAfterAnAnswerDuringARelease(t *testing.T) {
	for _, tt := range []struct {
		lost  int
		reply core.Reply
		want  core.Unanswered
	}{
		{0, held(0), core.Unanswered{Count: 1, Deadline: at(303), NotAfter: core.LongAgo}},
		{0, core.Reply{Answer: core.Trouble, NoEffect: true}, core.Unanswered{}},
		{0, core.Reply{Answer: core.NoAnswer}, core.Unanswered{Count: 1, Deadline: at(1200), NotAfter: micros(at(1200))}},
		{1, held(0), core.Unanswered{Count: 2, Deadline: at(1200), NotAfter: micros(at(1200))}},
	} {
		d := newDesk(t)
		d.park(kind)
		for range tt.lost {
			d.l.Resume()
			d.reply(at(200), d.ask(at(200)), core.Reply{Answer: core.NoAnswer})
		}
		d.l.Resume()
		q := d.ask(at(300))
		d.l.Granted(at(301), "o1", block(5))
		h := d.l.Hold()
		d.l.Done(at(302))
		d.reply(at(303), q, tt.reply)
		assert.Equal(t, h.Unanswered, tt.want, tt.reply, tt.lost)
	}
	u := core.NewUndo(at(304), core.Unanswered{Count: 1, Deadline: at(303), NotAfter: core.LongAgo}, time.Second)
	u.Resume(at(304))
	assertStep(t, u.Done(at(305), false, micros(at(305))), core.Freed, 0)
}
