package core

import (
	"cmp"
	"time"
)

// A Kind has the options of a hold. Only calls of one kind pass a hold on without the server, whose key
// has the TTL and the label.
type Kind struct {
	Terms Terms
	Label string

	// WholeMargin rules out the smaller margin of a hand-off: the process renews the lock before it relies on it.
	WholeMargin bool
}

// shortTerms returns the terms with which a call can begin a hold that was granted for less than its TTL. As after a
// hand-off, the margin may be smaller until the first renewal.
func (k Kind) shortTerms(ttl time.Duration) Terms {
	if k.WholeMargin || ttl >= k.Terms.TTL {
		return Terms{TTL: min(ttl, k.Terms.TTL), Margin: k.Terms.Margin}
	}
	return Terms{TTL: ttl, Margin: min(k.Terms.Margin, max(maxHandOffMargin, ttl/4))}
}

// A Place is an owner's place in the line on the server, from the owner's first request until it has
// the lock or is undone. The owner is never used again.
type Place struct {
	Owner      string
	Since      int64      // server time in us at which its wait began; 0: with the first request
	Unanswered Unanswered // its requests without an answer

	unansweredBefore Unanswered // the same without the last request

	// The validity of a hand-off starts at proof, if the message is newer than the last answer "held". proof
	// is when the request with that answer was sent, or else the owner's first request. The server gave
	// the answer at heldAt, in us of its clock, when the holder had heldFence.
	proof     Instant
	heldAt    int64
	heldFence uint64
	grant     time.Duration // the shortest TTL that a request has named for a hand-off

	longestTTL time.Duration // for which the server may keep a grant to this owner; it never shortens one
	ttlLimit   time.Duration // requests ask for no more while the place waits, see replaceOwner; 0: no limit

	there  bool // the server has said that it has the place, or the lock
	before int  // how many were before it, at the last answer
	missed int  // hand-offs that came too late to be relied on
	wanted bool // another process waits for this owner

	hasAskedAgain bool // after a grant with the terms of a call that had left
}

// A Line has the calls of one process that wait for one key, in their order, and the one place on the
// server that they share.
//
//	empty -> asking <-> parked -> held -> giving -> empty, asking or parked
type Line struct {
	state lineState
	first *Waiter
	last  *Waiter
	n     int
	fresh func() string // a new owner
	pace  pace
	due   Instant // parked: when to ask again
	hint  bool    // asking, giving: there is reason to ask again after the answer
	place Place   // while there is one
	hold  *Hold   // held, giving
	at    int     // in the keeper's heap; -1 outside

	Of any // the root package's object
}

type lineState uint8

const (
	empty  lineState = iota
	asking           // a request for the place is on its way
	parked           // waiting for a message, or until due
	held             // this process has the lock
	giving           // the release is on its way
)

// A Move tells the root package what to do after an event. At most one of Ask, Serve and Fail is set.
type Move struct {
	Ask   bool    // send the request that Request describes
	Serve *Waiter // this call has the lock now
	Fail  bool    // the request has failed for a reason that waiting can't mend: all calls fail

	Drop  bool // the owner in Place has to be undone on the server; with Ask, once that request has ended
	Place Place
}

// NewLine returns an empty line. fresh makes owners; jitter in [0, 1) spreads the
// requests of many processes.
func NewLine(fresh func() string, jitter float64) Line {
	return Line{fresh: fresh, pace: pace{jitter: jitter}, due: Never, at: -1}
}

// IsEmpty reports whether nothing is left to do for the line.
func (l *Line) IsEmpty() bool { return l.state == empty }

// IsAsking reports whether a request is on its way.
func (l *Line) IsAsking() bool { return l.state == asking }

// IsReleasing reports whether the first request of a release is on its way.
func (l *Line) IsReleasing() bool { return l.state == giving }

// Len returns how many calls wait.
func (l *Line) Len() int { return l.n }

// First returns the call that has waited longest, or nil.
func (l *Line) First() *Waiter { return l.first }

// Hold returns the hold that the process has, or nil.
func (l *Line) Hold() *Hold { return l.hold }

// Due returns when Resume has to be called; Never if the line waits for something else.
func (l *Line) Due() Instant {
	if l.state != parked {
		return Never
	}
	return l.due
}

func (l *Line) next() Instant { return l.Due() }
func (l *Line) spot() *int    { return &l.at }

// Join adds a new call.
func (l *Line) Join(now Instant, w *Waiter) Move {
	l.push(w)
	if l.state != empty {
		return Move{}
	}
	return l.begin(now)
}

// HasTrouble reports whether the last request for the place has failed.
func (l *Line) HasTrouble() bool { return l.pace.troubles > 0 }

// Backdate records that the wait began before the first request, at this server time in us; 0 is unknown.
func (l *Line) Backdate(since int64) { l.place.Since = since }

// begin asks for the first waiter with a new owner.
func (l *Line) begin(now Instant) Move {
	l.newPlace(now)
	return l.ask()
}

func (l *Line) newPlace(now Instant) {
	l.place = Place{Owner: l.fresh(), proof: now, grant: l.first.Kind.Terms.HandOff().TTL}
	l.pace.troubles, l.pace.lates, l.hint = 0, 0, false
}

func (l *Line) ask() Move {
	l.state, l.hint = asking, false
	return Move{Ask: true}
}

// Leave removes a call that waits no more. It returns false if the call already has the lock. When the
// last call leaves, the place on the server is given up.
func (l *Line) Leave(w *Waiter) (Move, bool) {
	if !w.queued {
		return Move{}, false
	}
	wasFirst := l.first == w
	l.remove(w)
	if wasFirst && l.first != nil && l.first.Kind != w.Kind {
		return l.Resume(), true // the place has the TTL and the label of the call that has left
	}
	if l.first != nil || l.state != asking && l.state != parked {
		return Move{}, true
	}
	return l.withdraw(), true
}

// Close gives up the place, because the client is closing. The caller has to end the calls that still wait.
func (l *Line) Close() Move {
	if l.state != asking && l.state != parked {
		return Move{}
	}
	return l.withdraw()
}

// withdraw ends the wait. It needs an undo only if a request may have reached the server.
func (l *Line) withdraw() Move {
	l.state = empty
	m := l.drop()
	if !m.Place.there && m.Place.Unanswered.Count == 0 {
		return Move{}
	}
	return m
}

// drop gives up the place.
func (l *Line) drop() Move {
	m := Move{Drop: true, Place: l.place}
	l.place = Place{}
	return m
}

// A Request is a request for the place.
type Request struct {
	Owner string
	Kind  Kind
	Since int64 // as in Place
	Sent  Instant
	Bound Instant // it is given up then
}

// LateBound returns until when a grant for a request is worth waiting for after Bound: half of the validity must be
// left for a renewal over the same slow link.
func (q Request) LateBound() Instant {
	return q.Sent.Add(min(maxRequestTime, q.Kind.Terms.validity()/2))
}

// Request returns the request for an Ask, to be sent now. At least one call must wait. direct means
// that a caller sends it itself, and can't leave meanwhile. Call Asked after it.
func (l *Line) Request(now Instant, direct bool) Request {
	k := l.first.Kind
	if limit := l.place.ttlLimit; limit > 0 {
		if short := k.shortTerms(limit); short.validity() > short.TTL/3 {
			k.Terms = short
		}
	}
	l.place.longestTTL = max(l.place.longestTTL, k.Terms.TTL)
	l.place.grant = min(l.place.grant, k.Terms.HandOff().TTL)
	bound := k.Terms.requestLimit()
	if direct {
		bound = min(bound, RequestFirst)
	}
	return Request{
		Owner: l.place.Owner, Kind: k, Since: l.place.Since, Sent: now, Bound: now.Add(bound),
	}
}

// Asked records how long a request may run. The client gives it up at bound, and the server refuses it
// after notAfter, in us of its clock; 0 is never.
func (l *Line) Asked(bound Instant, notAfter int64) {
	l.place.unansweredBefore = l.place.Unanswered
	l.place.Unanswered.sent(bound, notAfter)
}

// Replied handles the result of a request. It returns false if the request is of a former owner: then
// a grant has to be undone, and any other answer is out of date.
func (l *Line) Replied(now Instant, q Request, r Reply) (Move, bool) {
	if l.hold != nil && l.hold.Owner == q.Owner {
		l.hold.answered(now, r, l.state == giving)
		return Move{}, true
	}
	if l.place.Owner != q.Owner || l.state != asking {
		return Move{}, false
	}
	switch p := &l.place; {
	case r.Answer == NoAnswer:
	case q.Bound == p.Unanswered.Bound && p.Unanswered.Count == p.unansweredBefore.Count+1: // an undo need not wait for its time limit
		p.Unanswered = p.unansweredBefore
	default:
		p.Unanswered.answered()
	}
	return l.replied(now, q, r), true
}

// RepliedLate handles the answer to a request for which Replied has got NoAnswer. It takes only a grant that can
// still be relied on, and only if the server has said nothing else about the place since.
func (l *Line) RepliedLate(now Instant, q Request, r Reply) (m Move, taken bool) {
	if r.Answer != Granted || l.place.Owner != q.Owner || l.place.there || now >= q.Kind.Terms.Until(q.Sent) {
		return Move{}, false
	}
	l.place.Unanswered.answered()
	return l.replied(now, q, r), true
}

func (l *Line) replied(now Instant, q Request, r Reply) Move {
	if r.Panicked {
		r.Answer = Rejected
	}
	if r.Answer != Held { // a slow link may need the whole TTL
		l.place.ttlLimit = 0
	}
	switch r.Answer {
	case Granted:
		if l.first != nil && l.place.longestTTL > l.first.Kind.Terms.TTL {
			return l.replaceOwner(now, r.Grant)
		}
		if l.first != nil && l.first.Kind.Terms != q.Kind.Terms { // the TTL and the margin are of a call that has left
			return l.adaptGrant(now, q, r.Grant)
		}
		if until := q.Kind.Terms.Until(q.Sent); now < until {
			return l.deliver(now, q.Kind, NewLease(q.Kind.Terms, q.Kind.Terms, q.Sent), r.Grant)
		}
		// The lock was granted, but may have expired by now. Asking again makes it live longer.
		l.place.there = true
		return l.park(now, l.pace.trouble())
	case Held:
		l.pace.troubles, l.pace.lates = 0, 0
		l.stands(q, r)
		if l.hint {
			return l.ask()
		}
		return l.park(now, l.pace.untilFree(r, q.Kind.Terms))
	case Late:
		// The estimate of the server's clock was wrong, and has just been corrected.
		if l.pace.lates++; l.pace.lates <= 3 {
			return l.ask()
		}
		l.pace.lates = 0 // after a pause, the estimate of a slow clock is wrong again: only asking at once helps
		return l.park(now, l.pace.trouble())
	case Trouble, NoAnswer, Unsent:
		return l.park(now, l.pace.trouble())
	default: // Rejected, Full
		leaves := l.place.there || l.place.Unanswered.Count > 0 || !r.NoEffect
		m := l.drop()
		m.Drop, m.Fail = leaves, true
		if !leaves {
			m.Place = Place{}
		}
		l.state = empty
		return m
	}
}

// replaceOwner gives up a grant that the server would keep for longer than the first call's TTL. A new owner takes the
// same position in the line, and gets the lock from the old one. Under overload, the first call is another one by
// then, whose TTL may be shorter again. So the new owner asks for a little less, and a renewal brings the rest.
func (l *Line) replaceOwner(now Instant, g Grant) Move {
	m := l.drop()
	l.newPlace(now)
	ttl := l.first.Kind.Terms.TTL
	l.place.Since = cmp.Or(m.Place.Since, g.Server)
	l.place.ttlLimit, l.place.hasAskedAgain = (ttl - ttl/8).Truncate(time.Millisecond), true
	m.Ask = l.ask().Ask
	return m
}

// adaptGrant handles a grant with a shorter TTL, or another margin, than the first call wants. It asks again, but only
// once if the grant is of use to that call: under overload, the first call is another one at each answer.
func (l *Line) adaptGrant(now Instant, q Request, g Grant) Move {
	kind := l.first.Kind
	granted := kind.shortTerms(q.Kind.Terms.TTL)
	lease := NewLease(kind.Terms, granted, q.Sent)
	if l.place.hasAskedAgain && lease.until.Sub(now) >= min(granted.TTL/3, kind.Terms.renewInterval()) {
		lease.due = min(lease.due, now.Add(min(soon, granted.TTL/10)))
		return l.deliver(now, kind, lease, g)
	}
	l.place.there, l.place.hasAskedAgain = true, true
	return l.ask()
}

// stands records that the place existed, without the lock, after the request was sent.
func (l *Line) stands(q Request, r Reply) {
	l.place.proof = max(l.place.proof, q.Sent)
	l.place.heldAt, l.place.heldFence, l.place.there = r.Server, r.Fence, true
	l.place.before = r.Before
	if l.place.Unanswered.Count == 0 { // only a hand-off can bring the lock now
		l.place.longestTTL = q.Kind.Terms.HandOff().TTL
	}
	if l.place.Since == 0 {
		l.place.Since = r.Server
	}
}

func (l *Line) park(now Instant, d time.Duration) Move {
	l.state, l.due = parked, now.Add(d)
	return Move{}
}

// Resume asks again because the line is due, or for a reason to ask at once: a new subscription, for
// example, may have missed messages.
func (l *Line) Resume() Move {
	switch l.state {
	case parked:
		return l.ask()
	case asking, giving:
		l.hint = true
	}
	return Move{}
}

// mostMissed is how many hand-offs a place may miss before it goes to the end of the
// line: a process that is too slow for them must not hold up the others for ever.
const mostMissed = 3

// soon is the pause before the first renewal of a lock that was handed over with less than its TTL.
const soon = 100 * time.Millisecond

// Granted handles the message that the lock was handed to an owner. It returns false if another owner
// waits here: then the message's owner has to be undone on the server.
//
// The message does not prove that the owner has the lock now. It may be late, and even be about a
// missed hand-off after which the server answered "held". A newer hand-off happened after Place.proof,
// and validity counts from there. If too little of it is left, the line asks again.
func (l *Line) Granted(now Instant, owner string, g Grant) (Move, bool) {
	if l.hold != nil && l.hold.Owner == owner {
		return Move{}, true // already known
	}
	if l.place.Owner != owner || l.state == empty {
		return Move{}, false
	}
	if l.first == nil { // all calls left during the release
		return l.Resume(), true
	}
	kind := l.first.Kind
	if kind.WholeMargin || l.place.longestTTL > kind.Terms.TTL { // the answer decides
		return l.Resume(), true
	}
	granted := Terms{TTL: l.place.grant, Margin: kind.Terms.HandOff().Margin}
	if granted.TTL < kind.Terms.HandOff().TTL && granted.validity() < granted.TTL/2 { // the margin uses up an earlier call's TTL
		return l.Resume(), true
	}
	lease := NewLease(kind.Terms, granted, l.place.proof)
	old := g.Server < l.place.heldAt || g.Fence <= l.place.heldFence
	if old || lease.until.Sub(now) < granted.validity()/3 {
		if l.place.missed++; l.place.missed >= mostMissed {
			l.place.missed, l.place.Since = 0, 0
		}
		return l.Resume(), true
	}
	if granted.TTL < kind.Terms.TTL {
		lease.due = min(lease.due, now.Add(soon))
	}
	return l.deliver(now, kind, lease, g), true
}

// Wanted records that another process waits for the lock that the owner has, or is about to get.
func (l *Line) Wanted(owner string) {
	switch {
	case l.hold != nil && l.hold.Owner == owner:
		l.hold.others = true
	case l.place.Owner == owner:
		l.place.wanted = true
	}
}

// deliver makes the place a hold and gives it to the first waiter.
func (l *Line) deliver(now Instant, kind Kind, lease Lease, g Grant) Move {
	if l.first == nil { // it left while the request was on its way
		l.state = empty
		return l.drop()
	}
	l.hold = &Hold{
		Lease: lease, Owner: l.place.Owner, Kind: kind, Slot: g.Slot,
		fence: g.Fence, last: max(g.Fence, g.Last),
		others: g.Others || l.place.wanted, isSubscribed: g.IsSubscribed,
		began: now, Unanswered: l.place.Unanswered,
	}
	l.place = Place{}
	l.state = held
	return Move{Serve: l.pop()}
}
