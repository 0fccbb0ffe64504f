package clock

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// A Clock measures the time since its creation. It is safe for concurrent use.
//
// Measuring suspended time requires a system call, which takes a microsecond on some hosts. However, a suspend also
// shifts the wall clock relative to Go's monotonic clock, and both are cheap to read. Now therefore makes the system
// call only when they diverge, which also happens when the system time is set.
type Clock struct {
	machine      Machine
	origin       time.Time
	bootAtOrigin time.Duration // Machine.SinceBoot at origin; 0 to use only Go's clock

	syncing    sync.Mutex
	suspended  atomic.Int64 // how far this clock was ahead of Go's at the last Sync, in ns
	wallOffset atomic.Int64 // the wall clock minus Go's clock at the last Sync, in ns
}

// A Machine provides the two clocks that keep running while the host is suspended. Tests use a fake one.
type Machine struct {
	SinceBoot func() (elapsed time.Duration, isKnown bool)
	WallNanos func(now time.Time) int64
}

// tolerance is how far the wall clock and Go's clock may diverge without a Sync. It is measured from the last Sync, so
// small steps can't accumulate undetected.
const tolerance = int64(100 * time.Microsecond)

// New starts a clock. For an in-process server (see lockkeepertest), it uses only Go's clock, because the server is
// suspended along with the client.
func New(isServerInProcess bool) *Clock {
	if isServerInProcess {
		return &Clock{origin: time.Now()}
	}

	return NewOn(Machine{SinceBoot: sinceBoot, WallNanos: time.Time.UnixNano})
}

// NewOn starts a clock that uses machine to measure suspended time.
func NewOn(machine Machine) *Clock {
	c := &Clock{machine: machine, origin: time.Now()}
	c.wallOffset.Store(machine.WallNanos(c.origin))
	c.bootAtOrigin, _ = machine.SinceBoot()
	return c
}

// Now returns the current time, including time spent suspended.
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

// Sync is like Now, but doesn't use the cached suspended time.
func (c *Clock) Sync() core.Instant {
	if c.bootAtOrigin == 0 {
		return core.Instant(time.Since(c.origin))
	}

	c.syncing.Lock() // a goroutine that sees the new wallOffset must see the new value of suspended
	defer c.syncing.Unlock()

	_, wallOffset := c.readCheapClocks() // read first, so that the next Now detects any later suspend

	// The order matters: a pause between these two reads must not be mistaken for a suspend.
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

// NowOrEarlier returns a lower bound on the current time, without checking for a suspend. After one, it lags until Now
// is called. Use it where an early time is safe, such as for a request's send time.
func (c *Clock) NowOrEarlier() core.Instant {
	return core.Instant(time.Since(c.origin)) + core.Instant(c.suspended.Load())
}

// Until returns the duration until i.
func (c *Clock) Until(i core.Instant) time.Duration { return i.Sub(c.Now()) }

// AsDeadline converts i to a request deadline. It reads no clock, so after a suspend the result is late until Now is
// called. That is acceptable for a request, but not for a lease.
func (c *Clock) AsDeadline(i core.Instant) time.Time {
	return c.origin.Add(time.Duration(int64(i) - c.suspended.Load()))
}

// SleepUntil waits until i, or returns the context's error.
func (c *Clock) SleepUntil(ctx context.Context, i core.Instant) error {
	return backoff.Sleep(ctx, c.Until(i), nil)
}

// WallTime converts i to wall-clock time, for display.
func (c *Clock) WallTime(i core.Instant) time.Time { return time.Now().Add(c.Until(i)) }

// DeadlineOf returns ctx's deadline on this clock, or core.Never if it has none.
func (c *Clock) DeadlineOf(ctx context.Context) core.Instant {
	if deadline, ok := ctx.Deadline(); ok {
		return c.Now().Add(time.Until(deadline))
	}

	return core.Never
}

// readCheapClocks returns the monotonic time since the origin, and the wall clock's offset from it.
func (c *Clock) readCheapClocks() (elapsed time.Duration, wallOffset int64) {
	t := time.Now()
	elapsed = t.Sub(c.origin)
	return elapsed, c.machine.WallNanos(t) - int64(elapsed)
}
