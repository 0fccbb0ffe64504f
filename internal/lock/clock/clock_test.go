package clock

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A sleeper is a machine that can be suspended. gap is how far the clock that includes suspensions is
// ahead of Go's clock, which is the bubble's.
type sleeper struct {
	start time.Time
	gap   atomic.Int64
	set   atomic.Int64 // by how much the time was set
}

func (s *sleeper) read() (time.Duration, bool) {
	return time.Hour + time.Since(s.start) + time.Duration(s.gap.Load()), true
}

// wall is the wall clock, which also runs while the machine is suspended.
func (s *sleeper) wall(t time.Time) int64 { return t.UnixNano() + s.gap.Load() + s.set.Load() }

func (s *sleeper) suspend(d time.Duration) { s.gap.Add(int64(d)) }

func TestClockNeverGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sleeper{start: time.Now()}
		c := NewOn(Machine{SinceBoot: s.read, WallNanos: s.wall})
		time.Sleep(time.Second)
		if got := c.Now(); got != core.Instant(time.Second) {
			t.Errorf("now is %s", time.Duration(got))
		}
		s.suspend(-500 * time.Millisecond) // the other clock is behind: it does not count
		if got := c.Now(); got != core.Instant(time.Second) {
			t.Errorf("now is %s", time.Duration(got))
		}
		s.suspend(time.Second)
		if got := c.Now(); got != core.Instant(1500*time.Millisecond) {
			t.Errorf("now is %s", time.Duration(got))
		}
		if got := c.WallTime(core.Instant(2 * time.Second)); !got.Equal(time.Now().Add(500 * time.Millisecond)) {
			t.Errorf("2 s is in %s", time.Until(got))
		}
		c.machine.SinceBoot = func() (time.Duration, bool) { return 0, false } // the system has no such clock any more
		if got := c.Sync(); got != core.Instant(time.Second) {
			t.Errorf("now is %s", time.Duration(got))
		}
	})
}

// The clock asks the system only after a suspension or a change of the time, which move the wall clock
// and Go's clock apart.
func TestClockAsksTheSystemRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sleeper{start: time.Now()}
		asked := 0
		c := NewOn(Machine{SinceBoot: s.read, WallNanos: s.wall})
		c.machine.SinceBoot = func() (time.Duration, bool) { asked++; return s.read() }
		look := func(want core.Instant, questions int) {
			t.Helper()
			asked = 0
			for range 3 {
				if got := c.Now(); got != want {
					t.Errorf("now is %s, want %s", time.Duration(got), time.Duration(want))
				}
			}
			assert.Equal(t, asked, questions)
		}
		time.Sleep(time.Second)
		look(core.Instant(time.Second), 0)
		s.suspend(time.Minute)
		look(core.Instant(61*time.Second), 1)
		s.set.Store(-int64(time.Hour))
		look(core.Instant(61*time.Second), 1)
		time.Sleep(time.Second)
		look(core.Instant(62*time.Second), 0)
	})
}

// On a busy machine, the process can pause between its reads of the two clocks.
func TestPauseBetweenTwoClocksIsNoSuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sleeper{start: time.Now()}
		c := NewOn(Machine{SinceBoot: s.read, WallNanos: s.wall})
		c.machine.SinceBoot = func() (time.Duration, bool) {
			time.Sleep(time.Second) // before the second clock is read
			defer time.Sleep(time.Second)
			return s.read()
		}
		now := c.Sync()
		old := core.Instant(time.Since(c.origin)).Sub(now)
		if left := time.Until(c.AsDeadline(now.Add(10 * time.Second))); left != 10*time.Second-old {
			t.Errorf("a deadline in 10 s has %s left, %s later", left, old)
		}
	})
}

// A server in the same process is suspended together with the client.
func TestInProcessServerNeedsNoOtherClock(t *testing.T) {
	assert.Equal(t, New(true).bootAtOrigin, 0, "the clock reads the system's although the server is in the same process")
	if boot, ok := sinceBoot(); ok && New(false).bootAtOrigin < boot {
		t.Error("the clock does not read the system's although the server is elsewhere")
	}
}
