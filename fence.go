package lockkeeper

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// A Fence is the number of one hold. For one name it grows from hold to hold, as long as the server
// keeps its memory or its clock does not go back. docs/reference/guarantees.md covers the other cases. The zero
// value is no fence, and is refused wherever one is needed.
type Fence uint64

// Valid reports whether f is a fence at all.
func (f Fence) Valid() bool { return f != 0 }

// String returns the decimal digits.
func (f Fence) String() string { return strconv.FormatUint(uint64(f), 10) }

// RaiseFence gives the lease a fence above seen, in one round trip. Use it if a store has seen a larger
// fence, because the counter on the server was lost or rolled back. Later holds get larger ones still.
// If the lease does not have the lock any more, the error matches ErrLost. A seen above 2^52 is no
// fence of Lockkeeper and is refused.
func (l *Lease) RaiseFence(ctx context.Context, seen Fence) error {
	if l.parts != nil {
		return invalidf("the lease of All has no fence: raise that of one name, see Lease.Of")
	}
	if !seen.Valid() {
		return invalidf("fence 0 is no fence")
	}
	if seen > maxRaise {
		return invalidf("fence %s: no fence is above %s", seen, maxRaise)
	}
	if err := l.Err(); err != nil {
		return err
	}
	const op = "raise the fence of"
	if err := notStarted(ctx); err != nil {
		return unavailable(op, l.lock.name, err)
	}
	c := l.lock.c
	c.mu.Lock()
	bound := l.hold.core.Lease.BoundWithin(c.clock.Now(), core.MaxRetry)
	l.hold.mayBeRaised = true
	c.mu.Unlock()
	reply, err := l.hold.sendRaise(ctx, min(bound, c.clock.DeadlineOf(ctx)), seen)
	if err != nil {
		return unavailable(op, l.lock.name, err)
	}
	fence := number(reply)
	switch {
	case reply == int64(0):
		return l.endTaken()
	case fence <= 0 || Fence(fence) <= seen:
		return unavailable(op, l.lock.name, unexpected(reply))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.err != nil { // it was given back meanwhile
		l.hold.core.Raise(uint64(fence), false)
		return l.err
	}
	l.hold.core.Raise(uint64(fence), true)
	l.hold.turn.fence.Store(l.hold.core.Fence())
	return nil
}

// maxRaise is the largest fence that RaiseFence accepts. The scripts' numbers are floats, exact up to
// 2^53, and the counter must stay below that.
const maxRaise = Fence(1 << 52)

// sendRaise asks for a fence above seen. It returns the reply as raise.lua has it.
func (h *hold) sendRaise(ctx context.Context, bound core.Instant, seen Fence) (any, error) {
	l, c, owner := h.lock, h.lock.c, h.core.Owner
	if !l.sharing.isSharer {
		return c.transport.Run(ctx, c.scripts.raise, bound, l.keys[:2], []string{owner, seen.String()})
	}
	reply, err := c.transport.Run(ctx, c.scripts.transfer, bound, l.scriptKeys(), []string{owner, l.ttl, "", "0", owner, seen.String()})
	if v, _ := reply.([]any); len(v) == 4 {
		return v[1], err
	}
	return reply, err
}

// digits returns a fence as the scripts take it, or "" for none.
func digits(fence uint64) string {
	if fence == 0 {
		return ""
	}
	return Fence(fence).String()
}
