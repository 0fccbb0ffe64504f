package lockkeeper

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/gate"
)

// A hold is a lock that this process has. The calls of the process take turns with it, each with a
// Lease of its own. The client's mutex guards it.
type hold struct {
	core      *core.Hold
	line      *line // nil if the lock was taken outside a line
	lock      *Lock // whose key it is
	turn      *Lease
	confirmed bool  // a call has waited for the replicas
	replicas  int   // how many replicas are known to have it
	renewErr  error // of the last renewal, if that failed

	background  *backgroundContext // of the call that has the turn
	marginTimer *time.Timer        // see freeAfterMarginLocked

	priority    gate.Priority // of its waits for replicas
	mayBeRaised bool          // a request has asked for another fence
}

// start completes a hold that core has created.
func (h *hold) start(ln *line, l *Lock) {
	h.line, h.lock = ln, l
	h.core.Lease.Holder = h
}

func (h *hold) id() lockOwner { return lockOwner{h.lock.keys[0], h.core.Owner} }

// lose ends a hold before its time. The current turn is lost, and the calls that wait for the next one
// have to ask the server.
func (h *hold) lose(end core.End, now core.Instant) {
	c := h.lock.c
	c.mu.Lock()
	c.keeper.Drop(&h.core.Lease)
	if end == core.HeldMost {
		h.freeAfterMarginLocked(now)
	}
	l := h.turn
	if h.line != nil {
		h.line.dropHold(now, h)
	}
	c.mu.Unlock()
	l.loseFamily(end)
}

// freeAfterMarginLocked frees the lock of a hold that has reached its WithMaxHold, once the work has had the margin to stop.
func (h *hold) freeAfterMarginLocked(now core.Instant) {
	if h.marginTimer != nil {
		return
	}
	c := h.lock.c
	c.inMargin[h] = struct{}{}
	left := h.core.Lease.Until().Sub(now) + h.turn.lock.kind.Terms.Margin
	h.marginTimer = time.AfterFunc(left, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		h.startPendingReleaseLocked(h.background, h.core.Loose)
	})
}

// newUndoLocked describes the release of the hold in the background.
func (h *hold) newUndoLocked(ctx context.Context, loose core.Loose) *undo {
	if h.marginTimer != nil {
		h.marginTimer.Stop()
		delete(h.lock.c.inMargin, h)
	}
	u := newUndo(ctx, h.lock, h.core.Owner, loose, h.core.Used())
	u.ttl = max(u.ttl, h.core.Lease.KeyLife(h.lock.c.clock.now()))
	u.send = func(ctx context.Context, bound core.Instant) (any, error) {
		reply, err := u.sendRelease(ctx, bound)
		if reply == int64(1) {
			h.releaseOnSuccessor(ctx)
		}
		return reply, err
	}
	return u
}
