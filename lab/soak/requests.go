package main

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A request is one lock's part of a script call of a worker.
type request struct {
	event        // asked
	to     int64 // when the answer arrived; math.MaxInt64: never
	answer event
}

// A lockOwner is an owner of one lock. The locks of All can have the same owner.
type lockOwner struct{ name, owner string }

// An ownerHistory is what is known of one owner on the server: its requests, and the answers that prove
// its leases.
type ownerHistory struct {
	first  int64      // its first request
	who    string     // the worker
	waits  []answer   // answers that another owner has the lock, by time
	asks   []*request // requests that made a place in the line, or may have
	gave   *request   // the last successful release so far
	fences map[uint64]bool
	known  int64          // when the owner heard of the last known grant
	proofs []oracle.Proof // by time
}

// An answer is a reply that another owner has the lock.
type answer struct {
	sent, at int64
	fence    uint64 // of the holder
	server   int64  // the server's time
}

// A record is all requests of the workers, and the answers and messages of the server.
type record struct {
	h        *history
	requests []*request
	heard    []event
	owners   map[lockOwner]*ownerHistory
	ops      []oracle.Op
}

// readRecord turns the events into operations and proofs.
func (h *history) readRecord(events []event) *record {
	r := &record{h: h, owners: make(map[lockOwner]*ownerHistory)}
	type key struct {
		who string
		id  int64
	}
	open := make(map[key]*request)
	for _, e := range events {
		switch e.What {
		case asked:
			q := &request{event: e, to: math.MaxInt64, answer: event{Text: dark}}
			open[key{e.Who, e.Request}] = q
			r.requests = append(r.requests, q)
		case answered:
			if q := open[key{e.Who, e.Request}]; q != nil {
				q.to, q.answer = e.At, e
			}
		case heard:
			r.heard = append(r.heard, e)
		}
	}

	slices.SortStableFunc(r.requests, func(a, b *request) int { return cmp.Compare(a.to, b.to) })
	slices.SortStableFunc(r.heard, func(a, b event) int { return cmp.Compare(a.At, b.At) })
	r.meet()
	for _, e := range r.heard { // before the answers, which may repeat them
		r.hear(e)
	}

	for _, q := range r.requests {
		r.take(q)
	}

	r.fill()
	for _, o := range r.owners {
		slices.SortStableFunc(o.proofs, func(a, b oracle.Proof) int { return cmp.Compare(a.Learned, b.Learned) })
	}

	return r
}

// meet finds the owners, and when each was told that another owner has the lock.
func (r *record) meet() {
	owner := func(q *request, name string) *ownerHistory {
		o := r.owners[lockOwner{q.Name, name}]
		if o == nil {
			o = &ownerHistory{first: q.At, who: q.Who, fences: make(map[uint64]bool)}
			r.owners[lockOwner{q.Name, name}] = o
		}

		o.first = min(o.first, q.At)
		return o
	}
	for _, q := range r.requests {
		o, told := owner(q, q.Owner), q.answer.Text
		if q.Next != "" {
			o, told = owner(q, q.Next), q.answer.Kind
		}

		if (told == no || told == paused || told == dark) && (q.Text == toAcquire || q.Next != "") {
			o.asks = append(o.asks, q)
		}

		if (told == no || told == paused) && (q.Text == toAcquire || q.Next != "") {
			o.waits = append(o.waits, answer{q.At, q.to, q.answer.Fence, q.answer.Value})
		}
	}
}

// take turns a request into operations.
func (r *record) take(q *request) {
	if q.answer.Text == nothing {
		return
	}

	switch q.Text {
	case toAcquire:
		r.acquire(q, q.Owner, q.answer.Text)
	case toRelease:
		r.op(q, oracle.Release, q.Owner, q.answer.Text)
		switch {
		case q.Next == "":
		case q.answer.Text == dark:
			r.acquire(q, q.Next, dark)
		case q.answer.Kind != "": // else the request made no place
			r.acquire(q, q.Next, q.answer.Kind)
		}
	case toRenew:
		r.op(q, oracle.Renew, q.Owner, q.answer.Text)
		if q.answer.Text == yes && q.Kind != kindRepeat { // no caller heard the answer of a repeated request
			r.prove(q.Owner, q.Name, q.At, q.to)
		}
	case toRaise:
		r.owners[lockOwner{q.Name, q.Owner}].fences[q.answer.Fence] = true
	}
}

func (r *record) acquire(q *request, owner, told string) {
	if told == nothing || told == paused {
		return
	}

	r.op(q, oracle.Acquire, owner, told)
	if told != yes {
		return
	}

	r.prove(owner, q.Name, q.At, q.to)
	o := r.owners[lockOwner{q.Name, owner}]
	o.known = max(o.known, q.to)
	if o.fences[q.answer.Fence] {
		return
	}

	o.fences[q.answer.Fence] = true
	if before := o.waitedBefore(q.At); before > 0 { // the lock was handed over meanwhile, and the message was lost
		r.granted(owner, q.Name, before, q.to)
	}
}

// waitedBefore returns when the owner sent the last request that the server had answered with
// "held" by a time, or 0.
func (o *ownerHistory) waitedBefore(at int64) (sent int64) {
	for _, a := range o.waits {
		if a.at <= at {
			sent = a.sent
		}
	}

	return sent
}

// op adds an operation. A request without an answer is over once the faults have been healed for
// a while: by then it is lost or done.
func (r *record) op(q *request, kind oracle.OpKind, owner, told string) {
	op := oracle.Op{
		Lock: q.Name, Who: q.Who, Owner: owner, Kind: kind, Call: oracle.Time(q.At), Return: oracle.Time(q.to), TTL: r.h.ttl(q.Name),
	}
	switch told {
	case no:
		op.Outcome = oracle.No
	case dark:
		op.Outcome, op.Return = oracle.Unknown, r.h.settled(q.At)
	}

	r.ops = append(r.ops, op)
}

// settled returns the time by which a request that was sent at a given time is lost or done.
func (h *history) settled(at int64) oracle.Time {
	for _, q := range h.quiets {
		if q.At >= at {
			return oracle.Time(q.Until)
		}
	}

	return oracle.Never
}

// prove adds a proof: the answer to a request that was sent at a time.
func (r *record) prove(owner, name string, sent, learned int64) {
	ttl := r.h.ttl(name)
	until := sent + int64(ttl-ttl/10) // the default margin; a hand-off to one of these locks has its TTL
	o := r.owners[lockOwner{name, owner}]
	o.proofs = append(o.proofs, oracle.Proof{Learned: oracle.Time(learned), Until: oracle.Time(until)})
}

// hear adds a hand-off. It happened after the owner had sent the last request that the server
// answered with "held", or else its first request. A message that is older than that answer
// proves nothing.
func (r *record) hear(e event) {
	o := r.owners[lockOwner{e.Name, e.Owner}]
	if o == nil || o.fences[e.Fence] {
		return // a repeated message, or one for another prefix
	}

	o.fences[e.Fence] = true
	from, fresh := o.first, true
	for _, a := range o.waits {
		newer := e.Value > a.server && e.Fence > a.fence
		switch {
		case a.at > e.At && newer: // the client may have read the answer before the message
			r.prove(e.Owner, e.Name, a.sent, a.at)
		case a.at > e.At:
		case newer:
			from, fresh = a.sent, true
		default:
			fresh = false
		}
	}

	if fresh {
		r.prove(e.Owner, e.Name, from, e.At)
	} else {
		from = o.first
	}

	r.granted(e.Owner, e.Name, from, e.At)
}

func (r *record) granted(owner, name string, from, to int64) {
	o := r.owners[lockOwner{name, owner}]
	o.known = max(o.known, to)
	r.ops = append(r.ops, oracle.Op{
		Lock: name, Who: o.who, Owner: owner, Kind: oracle.Acquire, Outcome: oracle.Yes,
		Call: oracle.Time(from), Return: oracle.Time(to), TTL: r.h.ttl(name),
	})
}

// fill adds hand-offs of which the new owner never heard. They show in the answers to other
// owners, which name the holder, and in a later release or renewal that succeeded.
func (r *record) fill() {
	for _, q := range r.requests {
		if mine := r.owners[lockOwner{q.Name, q.Owner}]; q.answer.Text == yes && (q.Text == toRelease || q.Text == toRenew) {
			r.had(mine, q)
		}

		holder := r.owners[lockOwner{q.Name, q.answer.Holder}]
		if holder == nil || holder.fences[q.answer.Fence] {
			continue
		}

		holder.fences[q.answer.Fence] = true
		r.granted(q.answer.Holder, q.Name, min(holder.first, q.to), q.to)
	}
}

// had adds the hand-off that must have come before a successful release or renewal, if no grant
// is known. A request that runs after a release makes a new place in the line. That place may get
// the lock again, until the owner releases it, too. The same goes for an owner whose lease has
// expired, and which was then told that another owner has the lock.
func (r *record) had(mine *ownerHistory, q *request) {
	refused := mine.waitedBefore(q.to)
	switch {
	case len(mine.fences) == 0:
		mine.fences[0] = true
		r.granted(q.Owner, q.Name, mine.first, q.to)
	case mine.gave != nil && mine.mayAskAfter(mine.gave.At, q.to):
		r.granted(q.Owner, q.Name, mine.gave.At, q.to)
	case refused > mine.known:
		r.granted(q.Owner, q.Name, refused, q.to)
	}

	if q.Text == toRelease {
		mine.gave = q
	}
}

// mayAskAfter reports whether a request for the lock may have run between two times.
func (o *ownerHistory) mayAskAfter(from, to int64) bool {
	return slices.ContainsFunc(o.asks, func(q *request) bool { return q.to > from && q.At < to })
}

// proofsOf returns the proofs for the holds of an owner, of which the first began at a given
// time. It leaves out proofs that had run out by then: if a message comes too late, the client
// asks again.
func (r *record) proofsOf(id lockOwner, first int64) (proofs []oracle.Proof) {
	o := r.owners[id]
	if o == nil {
		return nil
	}

	for _, p := range o.proofs {
		if p.Until >= oracle.Time(first) {
			proofs = append(proofs, oracle.Proof{Learned: r.h.since(int64(p.Learned)), Until: r.h.since(int64(p.Until))})
		}
	}

	return proofs
}

// onServer returns the owner as the server knows it: CLIENT.TOKEN, without the number of the
// turn.
func onServer(owner string) string {
	part := strings.SplitN(owner, ".", 3)
	return strings.Join(part[:min(len(part), 2)], ".")
}

// spec returns the description of a lock.
func (r *round) spec(name string) lockSpec {
	for _, lock := range r.Locks {
		if lock.Name == name {
			return lock
		}
	}

	return lockSpec{Name: name, TTL: briefTTL}
}

func (r *round) ttl(name string) time.Duration { return r.spec(name).TTL }
