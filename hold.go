package lockkeeper

import (
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/gate"
)

// A hold is a lock that this process has. The calls of the process take turns with it, each with a
// Lease of its own. The client's mutex guards it.
type hold struct {
	core      *core.Hold
	line      *line  // nil if the lock was taken outside a line
	lock      *Lock  // whose key it is
	ttl       string // the TTL that renewals ask for, in ms
	turn      *Lease
	confirmed bool  // a call has waited for the replicas
	replicas  int   // how many replicas are known to have it
	renewErr  error // of the last renewal, if that failed

	priority    gate.Priority // of its waits for replicas
	mayBeRaised bool          // a request has asked for another fence
}

// start completes a hold that core has created.
func (h *hold) start(ln *line, l *Lock) {
	h.line, h.lock, h.ttl = ln, l, l.ttl
	h.core.Lease.Holder = h
}

func (h *hold) id() lockOwner { return lockOwner{h.lock.keys[0], h.core.Owner} }

// lose ends a hold before its time. The current turn is lost, and the calls that wait for the next one
// have to ask the server.
func (h *hold) lose(end core.End, now core.Instant) {
	c := h.lock.c
	c.mu.Lock()
	c.keeper.Drop(&h.core.Lease)
	l := h.turn
	if h.line != nil {
		h.line.dropHold(now, h)
	}
	c.mu.Unlock()
	l.loseFamily(end)
}
