package lockkeeper

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/core"
)

// A clock measures for how long a lease may be relied on. It never goes back, and it counts the time
// for which the machine was suspended, if the system tells.
type clock struct {
	origin time.Time
	boot   time.Duration // sinceBoot at origin; 0: don't call read
	read   func() (time.Duration, bool)
	ahead  atomic.Int64 // how far this clock is ahead of Go's, as of the last look

	// read is a system call, which takes a microsecond on some machines. Go's clock and the wall
	// clock need none. After a suspension the kernel adds the same time to the wall clock and to
	// the clock of read, in one step. So now calls read only when the wall clock and Go's clock
	// have moved apart since the last look, which also happens when the time is set.
	wall    func(time.Time) int64 // in ns; tests replace it to simulate a suspension
	apart   atomic.Int64          // wall clock minus Go's at the last look
	looking sync.Mutex
}

// tolerance is how far the two clocks may move apart without a look. Small steps do not add up unseen,
// since each is compared with the last look.
const tolerance = int64(100 * time.Microsecond)

// newClock starts a clock. A server inside this process (see lockkeepertest) is suspended together with
// it, so only Go's clock counts.
func newClock(conn Conn) *clock {
	c := &clock{origin: time.Now(), read: sinceBoot, wall: time.Time.UnixNano}
	if isInProcess(conn) {
		return c
	}
	c.apart.Store(c.wall(c.origin))
	c.boot, _ = c.read()
	return c
}

// isInProcess reports whether the server of a Conn runs inside this process.
func isInProcess(conn Conn) bool {
	in, ok := conn.(interface{ InProcess() bool })
	return ok && in.InProcess()
}

func (c *clock) now() core.Instant {
	if c.boot == 0 {
		return core.Instant(time.Since(c.origin))
	}
	elapsed, apart := c.both()
	if moved := apart - c.apart.Load(); moved <= -tolerance || moved >= tolerance {
		return c.look()
	}
	return core.Instant(int64(elapsed) + c.ahead.Load())
}

// both returns the time since the origin by Go's clock, and how far the wall clock is from that.
func (c *clock) both() (elapsed time.Duration, apart int64) {
	t := time.Now()
	elapsed = t.Sub(c.origin)
	return elapsed, c.wall(t) - int64(elapsed)
}

// look returns the same as now, but always asks the system.
func (c *clock) look() core.Instant {
	if c.boot == 0 {
		return core.Instant(time.Since(c.origin))
	}
	c.looking.Lock() // a goroutine that sees the new apart must see the new ahead
	defer c.looking.Unlock()
	_, apart := c.both() // first, so that the next call of now notices a suspension from here on
	// In this order: a pause between the two reads must not look like a suspension.
	boot, ok := c.read()
	elapsed := time.Since(c.origin)
	ahead := time.Duration(0)
	if ok {
		ahead = max(0, boot-c.boot-elapsed)
	}
	c.ahead.Store(int64(ahead))
	c.apart.Store(apart)
	return core.Instant(elapsed + ahead)
}

// about returns the time without asking the system. After a suspension it is too early until now is called.
// That is right for times that may be too early but not too late, such as when a request was sent.
func (c *clock) about() core.Instant {
	return core.Instant(time.Since(c.origin)) + core.Instant(c.ahead.Load())
}

// until returns how long a timer for i has to run.
func (c *clock) until(i core.Instant) time.Duration { return i.Sub(c.now()) }

// deadline returns i as a deadline for a request. It reads no clock, so after a suspension it is late
// until now is called. A request may end late; a lease may not.
func (c *clock) deadline(i core.Instant) time.Time {
	return c.origin.Add(time.Duration(int64(i) - c.ahead.Load()))
}

// sleep waits until i, or returns the context's error.
func (c *clock) sleep(ctx context.Context, i core.Instant) error {
	return backoff.Sleep(ctx, c.until(i), nil)
}

// at returns i as wall-clock time, for people.
func (c *clock) at(i core.Instant) time.Time { return time.Now().Add(c.until(i)) }

// deadlineOf returns the deadline of a context on this clock.
func (c *clock) deadlineOf(ctx context.Context) core.Instant {
	if deadline, ok := ctx.Deadline(); ok {
		return c.now().Add(time.Until(deadline))
	}
	return core.Never
}

// boundOf returns the end of a request that belongs to no lease.
func (c *clock) boundOf(ctx context.Context) core.Instant {
	return min(c.now().Add(3*time.Second), c.deadlineOf(ctx))
}
