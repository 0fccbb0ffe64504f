package clock

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// A Clock tells the time since it was made. It is safe for concurrent use.
//
// Only a system call tells for how long the machine was suspended, and that takes a microsecond on some machines. But a
// suspension also moves the wall clock away from Go's monotonic clock, and those two are cheap to read. So Now makes
// the system call only when they have moved apart, which also happens when somebody sets the time.
type Clock struct {
	machine      Machine
	origin       time.Time
	bootAtOrigin time.Duration // Machine.SinceBoot at origin; 0 if only Go's clock counts

	syncing    sync.Mutex
	suspended  atomic.Int64 // how far this clock was ahead of Go's at the last Sync, in ns
	wallOffset atomic.Int64 // the wall clock minus Go's clock at the last Sync, in ns
}

// A Machine has the two clocks that go on during a suspension. Tests simulate one.
type Machine struct {
	SinceBoot func() (elapsed time.Duration, isKnown bool)
	WallNanos func(now time.Time) int64
}

// tolerance is how far the wall clock and Go's clock may move apart without a Sync. Small steps do not add up unseen,
// since each is compared with the last Sync.
const tolerance = int64(100 * time.Microsecond)

// New starts a clock. A server inside this process (see lockkeepertest) is suspended together with it, so then only
// Go's clock counts.
func New(isServerInProcess bool) *Clock {
	if isServerInProcess {
		return &Clock{origin: time.Now()}
	}

	return NewOn(Machine{SinceBoot: sinceBoot, WallNanos: time.Time.UnixNano})
}

// NewOn starts a clock that counts the suspensions of a machine.
func NewOn(machine Machine) *Clock {
	c := &Clock{machine: machine, origin: time.Now()}
	c.wallOffset.Store(machine.WallNanos(c.origin))
	c.bootAtOrigin, _ = machine.SinceBoot()
	return c
}

// Now returns the time, including all suspensions so far.
func (c *Clock) Now() core.Instant {
	if c.bootAtOrigin == 0 {
		return core.Instant(time.Since(c.origin))
	}

	elapsed, wallOffset := c.readCheapClocks()
	if moved := wallOffset - c.wallOffset.Load(); moved <= -tolerance || moved >= tolerance {
		return c.Sync()
	}

	return core.Instant(int64(elapsed) + c.suspended.Load())
}

// Sync returns the same as Now, but always asks the system.
func (c *Clock) Sync() core.Instant {
	if c.bootAtOrigin == 0 {
		return core.Instant(time.Since(c.origin))
	}

	c.syncing.Lock() // a goroutine that sees the new wallOffset must see the new value of suspended
	defer c.syncing.Unlock()

	_, wallOffset := c.readCheapClocks() // first, so that the next call of Now notices a suspension from here on
	// In this order: a pause between the two reads must not look like a suspension.
	boot, ok := c.machine.SinceBoot()
	elapsed := time.Since(c.origin)
	suspended := time.Duration(0)
	if ok {
		suspended = max(0, boot-c.bootAtOrigin-elapsed)
	}

	c.suspended.Store(int64(suspended))
	c.wallOffset.Store(wallOffset)
	return core.Instant(elapsed + suspended)
}

// NowOrEarlier returns the time without asking the system. After a suspension it is too early until Now is called.
// That is right for times that may be too early but not too late, such as when a request was sent.
func (c *Clock) NowOrEarlier() core.Instant {
	return core.Instant(time.Since(c.origin)) + core.Instant(c.suspended.Load())
}

// Until returns how long a timer for i has to run.
func (c *Clock) Until(i core.Instant) time.Duration { return i.Sub(c.Now()) }

// AsDeadline returns i as a deadline for a request. It reads no clock, so after a suspension it is late
// until Now is called. A request may end late; a lease may not.
func (c *Clock) AsDeadline(i core.Instant) time.Time {
	return c.origin.Add(time.Duration(int64(i) - c.suspended.Load()))
}

// SleepUntil waits until i, or returns the context's error.
func (c *Clock) SleepUntil(ctx context.Context, i core.Instant) error {
	return backoff.Sleep(ctx, c.Until(i), nil)
}

// WallTime returns i as wall-clock time, for people.
func (c *Clock) WallTime(i core.Instant) time.Time { return time.Now().Add(c.Until(i)) }

// DeadlineOf returns the deadline of a context on this clock.
func (c *Clock) DeadlineOf(ctx context.Context) core.Instant {
	if deadline, ok := ctx.Deadline(); ok {
		return c.Now().Add(time.Until(deadline))
	}

	return core.Never
}

// readCheapClocks returns the time since the origin by Go's clock, and how far the wall clock is from that.
func (c *Clock) readCheapClocks() (elapsed time.Duration, wallOffset int64) {
	t := time.Now()
	elapsed = t.Sub(c.origin)
	return elapsed, c.machine.WallNanos(t) - int64(elapsed)
}
