package lockkeeper

import (
	"context"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// maxPatientTries is how many calls of Try may ask again at a time. Further ones end after their first request.
const maxPatientTries = 2000

// try takes a lock without waiting. It carries out the steps that core.Try decides.
func (l *Lock) try(ctx context.Context, mode acquireMode) (*Lease, error) {
	c, t := l.c, l.c.transport
	now := c.clock.about()
	machine := core.NewTry(l.kind.Terms, now, min(mode.until, c.clock.deadlineOf(ctx)))
	if c.withdrawals.await(ctx, c.clock, l.keys[0], now.Add(machine.Until().Sub(now)/2)) {
		now = c.clock.now()
	}
	owner := l.newOwner()
	var overdue *flight
	var hasHurried bool // a release of this client that an outage had held up
	for isFirst := true; ; isFirst = false {
		r := acquireRequest{lock: l, Request: core.Request{Owner: owner, Kind: l.kind, Sent: now, Bound: machine.Bound(now)}}
		r.notAfter = t.serverTime(machine.Until())
		machine.Asked(r.notAfter)
		r.Bound = t.link.stretchBound(now, r.Bound, machine.Until())
		var got response
		switch {
		case isFirst:
			got, overdue = r.sendPatiently(ctx, false, machine.Until())
		case overdue != nil:
			got, overdue = r.sendBeside(ctx, overdue)
		default:
			got = r.send(ctx, false)
		}
		result := r.readResponse(got)
		now = c.clock.now()
		step, needsUndo := machine.Replied(now, r.Sent, result.Reply)
		mayAskAgain := step == core.Ask && ended(ctx) == nil && !c.isClosed()
		if mayAskAgain && isFirst {
			mayAskAgain = t.patientTries.Add(1) <= maxPatientTries
			defer t.patientTries.Add(-1)
		}
		if mayAskAgain {
			continue
		}
		if result.Answer == core.Held && !hasHurried && c.hurryReleases(l.keys[0], now) {
			c.withdrawals.await(ctx, c.clock, l.keys[0], now.Add(machine.Until().Sub(now)/2))
			now, hasHurried = c.clock.now(), true
			continue
		}
		if step == core.Obtained {
			return r.beginHold(ctx, mode, result.Grant, now, machine.Loose())
		}
		if needsUndo {
			l.source.undoAcquire(ctx, l, owner, machine.Loose())
		}
		if c.isClosed() {
			return nil, ErrClosed
		}
		return nil, acquireError(l.name, ended(ctx), result.held, result.err)
	}
}

// beginHold makes the lease for a request that was granted without a wait. Later calls stand in line behind it, unless
// it is a sharer, or this process already has a line for the key. loose are the owner's requests without an answer.
func (r *acquireRequest) beginHold(ctx context.Context, mode acquireMode, grant core.Grant, now core.Instant, loose core.Loose) (*Lease, error) {
	l, c := r.lock, r.lock.c
	first := &firstCall{call: l.newCall(ctx, mode)}
	first.hold.core = core.NewHold(r.Owner, r.Kind, r.Sent, grant)
	first.hold.core.Loose = loose
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		l.source.undoAcquire(ctx, l, r.Owner, loose)
		return nil, ErrClosed
	}
	defer c.mu.Unlock()
	if _, hasLine := c.lines[l.keys[0]]; hasLine || l.sharing.isSharer {
		first.hold.start(nil, l)
	} else {
		first.line.open(l, l.keys[0], c.newMutexOwner)
		first.line.core.Take(now, first.hold.core)
		first.line.isContended = true
		first.hold.start(&first.line, l)
	}
	first.accept(&first.hold, now, false)
	return first.lease, nil
}
