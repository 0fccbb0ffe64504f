package lockkeeper

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
)

// Redis generates each fencing token as the larger of its time in microseconds and the last token plus one. These
// scripts in internal/lock/lockproto/lua are involved:
//
//   - acquire.lua, acquire_batch.lua, acquireall.lua and acquire_shared.lua, for a free lock;
//   - handoff.lua, for a lock that goes to a waiter;
//   - group.lua, for a lock with several holders, and raise.lua and transfer.lua, for RaiseFence and tickets;
//   - fence.lua, which stores a counter that may be ahead of the clock.

// A Fence is a fencing token. For a given lock name, it increases with each new holder, provided that Redis keeps its
// data or its clock does not move backward. See docs/reference/guarantees.md for the other cases. The zero value is
// invalid, and is rejected wherever a token is required.
type Fence uint64

// Valid reports whether f is nonzero.
func (f Fence) Valid() bool { return f != 0 }

// String returns f in decimal.
func (f Fence) String() string { return strconv.FormatUint(uint64(f), 10) }

// RaiseFence raises the lease's fencing token above seen, in one round trip. Later holders get higher tokens still.
// Use it when a data store has seen a higher token because the counter in Redis was lost or rolled back.
//
// If the lease has lost its lock, the error matches [ErrLost]. Values of seen above 2^52 are not Lockkeeper tokens
// and are rejected.
//
// RaiseFence waits for Redis for a quarter of the TTL, up to 9 s, and returns sooner if the lease ends.
func (l *Lease) RaiseFence(ctx context.Context, seen Fence) error {
	if l.parts != nil {
		return invalidf("a multi-lock lease has no fencing token: select one lock with Lease.Of")
	}

	if !seen.Valid() {
		return invalidf("0 is not a valid fencing token")
	}

	if seen > maxRaise {
		return invalidf("fence %s: no fence is above %s", seen, maxRaise)
	}

	if err := l.Err(); err != nil {
		return err
	}

	const op = "raise the fence of"
	if err := checkContext(ctx); err != nil {
		return unavailable(op, l.lock.name, err)
	}

	c := l.lock.c
	c.mu.Lock()
	deadline := l.hold.core.Lease.DeadlineWithin(c.clock.Now(), core.MaxRetry)
	l.hold.mayBeRaised = true
	c.mu.Unlock()
	reply, err := l.hold.sendRaise(ctx, min(deadline, c.clock.DeadlineOf(ctx)), seen)
	if err != nil {
		return unavailable(op, l.lock.name, err)
	}

	if reply.IsGone {
		return l.endAsLost()
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	isStillHeld := l.err == nil
	l.hold.core.Raise(reply.Fence, isStillHeld)
	if !isStillHeld {
		return l.err
	}

	l.hold.current.fence.Store(l.hold.core.Fence())
	return nil
}

// maxRaise is the largest fencing token that RaiseFence accepts. The scripts' numbers are floats, exact up to
// 2^53, and the counter must stay below that.
const maxRaise = Fence(1 << 52)

// sendRaise asks for a fencing token above seen.
func (h *hold) sendRaise(ctx context.Context, deadline core.Instant, seen Fence) (lockproto.RaiseReply, error) {
	l := h.lock
	c := l.c
	raise := lockproto.Raise{Keys: &l.keys, Owner: h.core.Owner, TTL: l.ttl, AboveFence: uint64(seen)}
	raw, err := c.send(ctx, deadline, raise.Encode(c.scripts))
	if err != nil {
		return lockproto.RaiseReply{}, err
	}

	return lockproto.ReadRaise(raw, raise)
}
