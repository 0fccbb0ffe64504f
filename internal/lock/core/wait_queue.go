package core

import (
	"cmp"
	"time"
)

// This file is the state machine for waiting for a lock. Each event is a method of WaitQueue that returns the next Action.
// See doc.go for a timeline and the terminology.
//
// Server times are in microseconds (us).

// HoldOptions are a hold's TTL, margin and label. A local handoff requires equal options, because the TTL and label are
// stored in Redis.
type HoldOptions struct {
	Terms Terms
	Label string

	// WholeMargin disallows the smaller margin of a handoff: the process renews the lock before it relies on it.
	WholeMargin bool
}

// shortTerms returns the terms with which a call can begin a hold that was granted for less than its TTL. As after a
// handoff, the margin may be smaller until the first renewal.
func (opts HoldOptions) shortTerms(ttl time.Duration) Terms {
	if opts.WholeMargin || ttl >= opts.Terms.TTL {
		return Terms{TTL: min(ttl, opts.Terms.TTL), Margin: opts.Terms.Margin}
	}

	return Terms{TTL: ttl, Margin: min(opts.Terms.Margin, max(maxHandoffMargin, ttl/4))}
}

// A QueuePosition is an owner's entry in the wait queue in Redis. It lasts from the first request until the owner acquires
// the lock or is undone. Owner tokens are never reused.
type QueuePosition struct {
	Owner      string
	Since      int64      // server time in us at which its wait began; 0: with the first request
	Unanswered Unanswered // its requests that got no reply

	unansweredBefore Unanswered // the same without the last request

	// A handoff can't have happened before validFrom, so its validity counts from then. validFrom is the send time of
	// the last request that returned Held, or else of the owner's first request. heldAt and heldFence are the server
	// time and the holder's fencing token in that reply. They show whether a notification predates the reply.
	validFrom  Instant
	heldAt     int64
	heldFence  uint64
	handoffTTL time.Duration // the shortest handoff TTL in any request

	positionTTL time.Duration // the shortest Terms.PositionTTL in any request

	longestTTL time.Duration // how long the server may keep a grant to this owner; it never shortens one
	ttlLimit   time.Duration // maximum TTL to request while waiting (see replaceOwner); 0: no limit

	isOnServer      bool // Redis has confirmed the queue position or granted the lock
	isGranted       bool // the server's last response or message was a grant
	missedHandoffs  int  // handoffs that came too late to be relied on
	hasRemoteWaiter bool // another process waits for this owner

	hasAskedAgain bool // has retried after a grant with the terms of a call that had left
}

// isQueued reports whether Redis last reported the owner as waiting behind another holder.
func (p *QueuePosition) isQueued() bool { return p.isOnServer && !p.isGranted }

// A WaitQueue contains the calls of one process that wait for one key, in arrival order, and the single queue position
// that they share on the server.
//
//	empty -> asking <-> sleeping -> held -> releasing -> empty, asking or sleeping
type WaitQueue struct {
	state        queueState
	first        *Waiter
	last         *Waiter
	length       int
	newOwner     func() string // returns a new random token
	pace         pace          // chooses the pauses between requests
	due          Instant       // while sleeping: when to send the next request
	mustAskAgain bool          // while asking or releasing: retry as soon as the reply arrives
	position     QueuePosition // zero if the process has no position
	seen         seenHolder    // the last holder that the position has waited for
	hold         *Hold         // the lock, while held or releasing
	heapIndex    int           // in the watchdog's heap; -1 outside

	Of any // the root package's queue that wraps this one
}

type queueState uint8

const (
	empty     queueState = iota
	asking               // a request for the position is in flight
	sleeping             // waiting for a notification, or until due
	held                 // this process holds the lock
	releasing            // the release is in flight
)

// An Action tells the root package what to do after an event. At most one of Ask, Serve and Fail is set.
type Action struct {
	Ask   bool    // send the request that Request describes
	Serve *Waiter // this call now holds the lock
	Fail  bool    // the request failed permanently, so all calls fail

	Drop     bool // undo the owner in Position; with Ask, only after that request has completed
	Position QueuePosition
}

// NewWaitQueue returns an empty queue. newOwner generates owner tokens, and jitter in [0, 1) staggers the polls of
// different processes.
func NewWaitQueue(newOwner func() string, jitter float64) WaitQueue {
	return WaitQueue{newOwner: newOwner, pace: pace{jitter: jitter}, due: Never, heapIndex: -1}
}

// IsEmpty reports whether nothing is left to do for the queue.
func (wq *WaitQueue) IsEmpty() bool { return wq.state == empty }

// IsAsking reports whether a request is in flight.
func (wq *WaitQueue) IsAsking() bool { return wq.state == asking }

// IsReleasing reports whether the first request of a release is in flight.
func (wq *WaitQueue) IsReleasing() bool { return wq.state == releasing }

// Len returns how many calls wait.
func (wq *WaitQueue) Len() int { return wq.length }

// First returns the call that has waited longest, or nil.
func (wq *WaitQueue) First() *Waiter { return wq.first }

// Hold returns the hold that the process has, or nil.
func (wq *WaitQueue) Hold() *Hold { return wq.hold }

// Due returns when Resume must be called, or Never if the queue is waiting for another event.
func (wq *WaitQueue) Due() Instant {
	if wq.state != sleeping {
		return Never
	}

	return wq.due
}

// next and spot give the watchdog's heap the queue's due time and its index.
func (wq *WaitQueue) next() Instant { return wq.Due() }
func (wq *WaitQueue) spot() *int    { return &wq.heapIndex }

// Join adds a new call.
func (wq *WaitQueue) Join(now Instant, w *Waiter) Action {
	wq.push(w)
	if wq.state != empty {
		return Action{}
	}

	return wq.begin(now)
}

// LastRequestFailed reports whether the last request for the position has failed.
func (wq *WaitQueue) LastRequestFailed() bool { return wq.pace.failures > 0 }

// Since returns the server time in us by which Redis orders the queue position, or 0 if it isn't known yet.
func (wq *WaitQueue) Since() int64 { return wq.position.Since }

// Backdate records that the wait began before the first request, at this server time in us; 0 is unknown.
func (wq *WaitQueue) Backdate(since int64) { wq.position.Since = since }

// begin requests the lock for the first waiter, with a new owner.
func (wq *WaitQueue) begin(now Instant) Action {
	wq.newPosition(now)
	return wq.ask()
}

func (wq *WaitQueue) newPosition(now Instant) {
	wq.position = QueuePosition{Owner: wq.newOwner(), validFrom: now, handoffTTL: wq.first.Options.Terms.Handoff().TTL}
	wq.seen = seenHolder{}
	wq.pace.failures = 0
	wq.pace.lateAnswers = 0
	wq.mustAskAgain = false
}

func (wq *WaitQueue) ask() Action {
	wq.state = asking
	wq.mustAskAgain = false
	return Action{Ask: true}
}

// Leave removes a call that has stopped waiting. It returns false if the call already holds the lock. The last call to
// leave gives up the queue position.
func (wq *WaitQueue) Leave(w *Waiter) (Action, bool) {
	if !w.queued {
		return Action{}, false
	}

	wasFirst := wq.first == w
	wq.remove(w)
	if wasFirst && wq.first != nil && wq.first.Options != w.Options {
		return wq.Resume(), true // the position has the TTL and the label of the call that has left
	}

	waitsOnServer := wq.state == asking || wq.state == sleeping
	if wq.first != nil || !waitsOnServer {
		return Action{}, true
	}

	return wq.withdraw(), true
}

// Close gives up the position, because the client is closing. The caller has to end the calls that still wait.
func (wq *WaitQueue) Close() Action {
	if wq.state != asking && wq.state != sleeping {
		return Action{}
	}

	return wq.withdraw()
}

// withdraw ends the wait. It needs an undo only if a request may have reached the server.
func (wq *WaitQueue) withdraw() Action {
	wq.state = empty
	action := wq.drop()
	if !action.Position.isOnServer && action.Position.Unanswered.Count == 0 {
		return Action{}
	}

	return action
}

// drop gives up the position.
func (wq *WaitQueue) drop() Action {
	action := Action{Drop: true, Position: wq.position}
	wq.position = QueuePosition{}
	return action
}

// A Request is an acquire request for the queue position.
type Request struct {
	Owner    string
	Options  HoldOptions
	Since    int64 // as in QueuePosition
	Sent     Instant
	Deadline Instant // when the request times out

	// PollTTL, if not 0, is requested instead of the longer TTL in Options. It limits how long a poll whose reply is lost can
	// block the lock, so a waiter can exit during an outage. If the poll is granted, a second request sets the full TTL.
	PollTTL time.Duration

	Seen Sighting
}

// LateDeadline returns until when a grant for a request is worth waiting for after Deadline: half of the validity must be
// left for a renewal over the same slow link.
func (req Request) LateDeadline() Instant {
	return req.Sent.Add(min(maxRequestTime, req.Options.Terms.validity()/2))
}

// A Sender identifies the goroutine that sends a Request.
type Sender uint8

const (
	SentInBackground Sender = iota
	SentByCaller            // the caller can't be canceled during the request, so the timeout is shorter
)

// Request returns the request to send now for an Ask. At least one call must be waiting. Call Asked afterward.
func (wq *WaitQueue) Request(now Instant, sender Sender) Request {
	opts := wq.first.Options
	if limit := wq.position.ttlLimit; limit > 0 {
		if short := opts.shortTerms(limit); short.validity() > short.TTL/3 { // unless the margin would use up most of that TTL
			opts.Terms = short
		}
	}

	var pollTTL time.Duration
	if wq.position.isQueued() && opts.Terms.TTL > timeoutTTLCap {
		pollTTL = timeoutTTLCap
	}

	wq.position.longestTTL = max(wq.position.longestTTL, cmp.Or(pollTTL, opts.Terms.TTL))
	wq.position.handoffTTL = min(wq.position.handoffTTL, opts.Terms.Handoff().TTL)
	wq.position.positionTTL = min(cmp.Or(wq.position.positionTTL, opts.Terms.PositionTTL()), opts.Terms.PositionTTL())
	timeout := opts.Terms.requestLimit()
	if sender == SentByCaller {
		timeout = min(timeout, FirstRequestTimeout)
	}

	return Request{
		Owner: wq.position.Owner, Options: opts, Since: wq.position.Since, Sent: now, Deadline: now.Add(timeout), PollTTL: pollTTL,
		Seen: wq.sighting(now, opts.Terms),
	}
}

// Asked records how long a request may run. It times out on the client at deadline, and the server rejects it after
// notAfter, in us on the server's clock; 0 means never.
func (wq *WaitQueue) Asked(deadline Instant, notAfter int64) {
	wq.position.unansweredBefore = wq.position.Unanswered
	wq.position.Unanswered.sent(deadline, notAfter)
}

// Replied handles the result of a request. It returns false if the request belongs to a former owner: a grant must then
// be undone, and any other reply is stale.
func (wq *WaitQueue) Replied(now Instant, req Request, r Reply) (Action, bool) {
	if wq.hold != nil && wq.hold.Owner == req.Owner {
		wq.hold.answered(now, r, wq.state == releasing)
		return Action{}, true
	}

	if wq.position.Owner != req.Owner || wq.state != asking {
		return Action{}, false
	}

	p := &wq.position
	isLastRequest := req.Deadline == p.Unanswered.Deadline && p.Unanswered.Count == p.unansweredBefore.Count+1
	if r.Status != NoAnswer { // an unanswered request may still run, so it stays counted
		if isLastRequest { // an undo need not wait for its time limit
			p.Unanswered = p.unansweredBefore
		} else {
			p.Unanswered.answered()
		}
	}

	return wq.replied(now, req, r), true
}

// RepliedLate handles a late reply to a request that Replied has seen as NoAnswer. It accepts only a grant that is still
// valid, and only if the server has reported nothing else about the queue position since.
func (wq *WaitQueue) RepliedLate(now Instant, req Request, r Reply) (action Action, taken bool) {
	if r.Status != Granted || wq.position.Owner != req.Owner || wq.position.isOnServer || now >= req.Options.Terms.Until(req.Sent) {
		return Action{}, false
	}

	wq.position.Unanswered.answered()
	return wq.replied(now, req, r), true
}

// replied handles a reply for the current position. A call is waiting, because the last Leave gives up the position.
func (wq *WaitQueue) replied(now Instant, req Request, r Reply) Action {
	if r.Panicked {
		r.Status = Rejected
	}

	if r.Status != Held { // a slow link may need the full TTL
		wq.position.ttlLimit = 0
	}

	switch r.Status {
	case Granted:
		wq.position.isGranted = true
		wq.seen = seenHolder{}
		if wq.position.longestTTL > wq.first.Options.Terms.TTL { // after a crash, the lock would outlast the TTL of this call
			return wq.replaceOwner(now, r.Grant)
		}

		if req.PollTTL != 0 {
			return wq.ask()
		}

		if wq.first.Options.Terms != req.Options.Terms { // the terms belong to a call that has left
			return wq.adaptGrant(now, req, r.Grant)
		}

		if until := req.Options.Terms.Until(req.Sent); now < until {
			return wq.deliver(now, req.Options, NewLeaseState(req.Options.Terms, req.Options.Terms, req.Sent), r.Grant)
		}

		// The lock was granted, but may have expired by now. A retry extends it.
		wq.position.isOnServer = true
		return wq.sleep(now, wq.pace.afterFailure())
	case Held:
		wq.pace.failures = 0
		wq.pace.lateAnswers = 0
		wq.noteStillWaiting(req, r)
		wq.seen.note(now, req.Sent, r)
		if wq.mustAskAgain {
			return wq.ask()
		}

		return wq.sleep(now, wq.pace.untilFree(r, req.Options.Terms))
	case Late:
		// The estimate of the server's clock was wrong and has just been corrected, so retry a few times without a
		// delay.
		wq.pace.lateAnswers++
		if wq.pace.lateAnswers <= 3 {
			return wq.ask()
		}

		wq.pace.lateAnswers = 0 // after a delay, a slow clock's estimate is wrong again: only immediate retries help
		return wq.sleep(now, wq.pace.afterFailure())
	case TransientError, NoAnswer, Unsent:
		return wq.sleep(now, wq.pace.afterFailure())
	default: // Rejected
		needsUndo := wq.position.isOnServer || wq.position.Unanswered.Count > 0 || !r.NoEffect
		action := wq.drop()
		action.Drop = needsUndo
		action.Fail = true
		if !needsUndo {
			action.Position = QueuePosition{}
		}

		wq.state = empty
		return action
	}
}

// replaceOwner discards a grant whose TTL exceeds the first call's. A new owner takes the same queue position and receives
// the lock from the old one. Under overload, the first call may have changed by then, and want an even shorter TTL. The new
// owner therefore requests slightly less, and a renewal extends it.
func (wq *WaitQueue) replaceOwner(now Instant, g Grant) Action {
	action := wq.drop()
	wq.newPosition(now)
	ttl := wq.first.Options.Terms.TTL
	wq.position.Since = cmp.Or(action.Position.Since, g.Server)
	wq.position.ttlLimit = (ttl - ttl/8).Truncate(time.Millisecond)
	wq.position.hasAskedAgain = true
	action.Ask = wq.ask().Ask
	return action
}

// adaptGrant handles a grant whose TTL is shorter, or whose margin is different, than the first call wants. If the grant is
// usable, it retries only once, because under overload the first call changes with every reply.
func (wq *WaitQueue) adaptGrant(now Instant, req Request, g Grant) Action {
	opts := wq.first.Options
	granted := opts.shortTerms(req.Options.Terms.TTL)
	lease := NewLeaseState(opts.Terms, granted, req.Sent)
	// A grant is usable if it leaves time for the renewal that sets the call's own terms.
	isOfUse := lease.until.Sub(now) >= min(granted.TTL/3, opts.Terms.renewInterval())
	if wq.position.hasAskedAgain && isOfUse {
		lease.due = min(lease.due, now.Add(min(firstRenewalDelay, granted.TTL/10)))
		return wq.deliver(now, opts, lease, g)
	}

	wq.position.isOnServer = true
	wq.position.hasAskedAgain = true
	return wq.ask()
}

// noteStillWaiting records that the position existed, without the lock, after the request was sent.
func (wq *WaitQueue) noteStillWaiting(req Request, r Reply) {
	wq.position.validFrom = max(wq.position.validFrom, req.Sent)
	wq.position.heldAt = r.Server
	wq.position.heldFence = r.Fence
	wq.position.isOnServer = true
	wq.position.isGranted = false
	if wq.position.Unanswered.Count == 0 { // only a handoff can grant the lock now
		wq.position.longestTTL = req.Options.Terms.Handoff().TTL
	}

	wq.position.Since = cmp.Or(wq.position.Since, r.Server)
}

func (wq *WaitQueue) sleep(now Instant, d time.Duration) Action {
	wq.state = sleeping
	wq.due = now.Add(d)
	return Action{}
}

// Resume sends another request, because the queue is due or an event calls for an immediate retry. For example, a new
// subscription may have missed notifications.
func (wq *WaitQueue) Resume() Action {
	switch wq.state {
	case sleeping:
		return wq.ask()
	case asking, releasing:
		wq.mustAskAgain = true
	}

	return Action{}
}

// maxMissedHandoffs is how many handoffs a waiter can miss before it moves to the back of the queue, so that a slow process
// can't block the others forever.
const maxMissedHandoffs = 3

// firstRenewalDelay is the delay before the first renewal of a lock that was handed off with less than its full TTL.
const firstRenewalDelay = 100 * time.Millisecond

// HandleHandoff handles a notification that the lock was handed off to an owner. It returns false if a different owner is
// waiting here: the notified owner must then be undone on the server.
//
// The notification does not prove that the owner holds the lock now. It may be late, or even refer to a missed handoff
// after which the server replied Held. A newer handoff happened after QueuePosition.validFrom, so validity counts from
// then. If too little validity remains, the queue sends another request.
func (wq *WaitQueue) HandleHandoff(now Instant, owner string, g Grant) (Action, bool) {
	if wq.hold != nil && wq.hold.Owner == owner {
		return Action{}, true // already known
	}

	if wq.position.Owner != owner || wq.state == empty {
		return Action{}, false
	}

	wq.position.isGranted = true
	if wq.first == nil { // all calls left during the release
		return wq.Resume(), true
	}

	opts := wq.first.Options
	if opts.WholeMargin || wq.position.longestTTL > opts.Terms.TTL { // unsuitable margin or TTL for this call, so poll
		return wq.Resume(), true
	}

	granted := Terms{TTL: wq.position.handoffTTL, Margin: opts.Terms.Handoff().Margin}
	if granted.TTL < opts.Terms.Handoff().TTL && granted.validity() < granted.TTL/2 { // the margin uses up an earlier call's TTL
		return wq.Resume(), true
	}

	lease := NewLeaseState(opts.Terms, granted, wq.position.validFrom)
	// Poll instead if the notification predates the last reply, or if less than a third of the validity remains.
	isOutdated := g.Server < wq.position.heldAt || g.Fence <= wq.position.heldFence
	if isOutdated || lease.until.Sub(now) < granted.validity()/3 {
		wq.position.missedHandoffs++
		if wq.position.missedHandoffs >= maxMissedHandoffs {
			wq.position.missedHandoffs = 0
			wq.position.Since = 0 // clearing Since restarts its wait
		}

		return wq.Resume(), true
	}

	if granted.TTL < opts.Terms.TTL {
		lease.due = min(lease.due, now.Add(firstRenewalDelay))
	}

	return wq.deliver(now, opts, lease, g), true
}

// NoteRemoteWaiter records that another process is waiting for the lock that the owner holds or is about to acquire.
func (wq *WaitQueue) NoteRemoteWaiter(owner string) {
	switch {
	case wq.hold != nil && wq.hold.Owner == owner:
		wq.hold.othersWait = true
	case wq.position.Owner == owner:
		wq.position.hasRemoteWaiter = true
	}
}

// deliver converts the queue position into a hold for the first waiter.
func (wq *WaitQueue) deliver(now Instant, opts HoldOptions, lease LeaseState, g Grant) Action {
	h := newHold(wq.position.Owner, opts, lease, g)
	h.Unanswered = wq.position.Unanswered
	h.othersWait = h.othersWait || wq.position.hasRemoteWaiter
	wq.position = QueuePosition{}
	wq.StartHold(now, h)
	return Action{Serve: wq.pop()}
}

// StartHold records that the process holds the lock. For a hold acquired without waiting, the queue must be empty.
func (wq *WaitQueue) StartHold(now Instant, h *Hold) {
	h.began = now
	wq.hold = h
	wq.state = held
}

// EndTurn ends the current turn while its lease is still valid. It returns the next call, or nil if the hold must be released.
// again means that the release should also rejoin the wait queue (see Request).
func (wq *WaitQueue) EndTurn(now Instant) (next *Waiter, again bool) {
	if wq.first == nil {
		wq.state = releasing
		return nil, false
	}

	if h := wq.hold; h.canHandOffLocally(now, wq.first) {
		h.localHandoffs++
		h.fence++ // one of the fencing tokens that the grant has reserved
		return wq.pop(), false
	}

	wq.newPosition(now)
	wq.state = releasing
	return nil, true
}

// Released handles the result of a hold's first release request. If that request also rejoined the wait queue, req
// describes that part. Otherwise req is zero.
func (wq *WaitQueue) Released(now Instant, owner string, req Request, r Reply) Action {
	if wq.hold == nil || wq.hold.Owner != owner {
		// The next hold began before this reply arrived.
		action, _ := wq.Replied(now, req, r)
		return action
	}

	wq.hold = nil
	again := req.Owner != ""
	switch {
	case wq.first == nil: // no call waits, so a new position has to be undone
		wq.state = empty
		if !again {
			return Action{}
		}

		if r.Status != NoAnswer {
			wq.position.Unanswered.answered()
		}

		return wq.drop()
	case !again: // a call joined during the release
		return wq.begin(now)
	}

	wq.state = asking
	action, _ := wq.Replied(now, req, r)
	return action
}

// Lost handles a hold that ended prematurely. Waiting calls must request the lock from the server.
func (wq *WaitQueue) Lost(now Instant, h *Hold) Action {
	if wq.hold != h || wq.state != held {
		return Action{}
	}

	wq.hold = nil
	wq.state = empty
	if wq.first == nil {
		return Action{}
	}

	action := wq.begin(now)
	if h.Lease.End() == OwnerLost {
		wq.seen = seenHolderOf(now, h)
	}

	return action
}
