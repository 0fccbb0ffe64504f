package lockkeeper

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/lockproto"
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
	if reply.IsGone {
		return l.endTaken()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.err != nil { // it was given back meanwhile
		l.hold.core.Raise(reply.Fence, false)
		return l.err
	}
	l.hold.core.Raise(reply.Fence, true)
	l.hold.current.fence.Store(l.hold.core.Fence())
	return nil
}

// maxRaise is the largest fence that RaiseFence accepts. The scripts' numbers are floats, exact up to
// 2^53, and the counter must stay below that.
const maxRaise = Fence(1 << 52)

// sendRaise asks for a fence above seen.
func (h *hold) sendRaise(ctx context.Context, bound core.Instant, seen Fence) (lockproto.RaiseReply, error) {
	l, c := h.lock, h.lock.c
	raise := lockproto.Raise{Keys: &l.keys, Owner: h.core.Owner, TTL: l.ttl, AboveFence: uint64(seen)}
	raw, err := c.send(ctx, bound, raise.Encode(c.scripts))
	if err != nil {
		return lockproto.RaiseReply{}, err
	}
	return lockproto.ReadRaise(raw, raise)
}
