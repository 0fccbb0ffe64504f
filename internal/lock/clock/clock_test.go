package clock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A fakeHost is a host that can be suspended. Go's monotonic clock, which synctest controls, excludes that time.
type fakeHost struct {
	start     time.Time
	suspended time.Duration
	wallStep  time.Duration // by how much the system time was changed
}

func newClockOnFakeHost() (*Clock, *fakeHost) {
	host := &fakeHost{start: time.Now()}
	return NewOn(Machine{SinceBoot: host.sinceBoot, WallNanos: host.wallNanos}), host
}

func (h *fakeHost) sinceBoot() (time.Duration, bool) {
	return time.Hour + time.Since(h.start) + h.suspended, true
}

func (h *fakeHost) wallNanos(now time.Time) int64 {
	return now.Add(h.suspended + h.wallStep).UnixNano()
}

func TestClockAddsSuspendedTimeToMonotonicTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, host := newClockOnFakeHost()

		time.Sleep(time.Second)
		assert.Equal(t, time.Duration(clock.Now()), time.Second)

		host.suspended = -500 * time.Millisecond
		assert.Equal(t, time.Duration(clock.Now()), time.Second, "a boot clock that lags must be ignored")

		host.suspended = 500 * time.Millisecond
		assert.Equal(t, time.Duration(clock.Now()), 1500*time.Millisecond)
		assert.Equal(t, time.Until(clock.WallTime(core.Instant(2*time.Second))), 500*time.Millisecond)

		clock.machine.SinceBoot = func() (time.Duration, bool) { return 0, false }
		assert.Equal(t, time.Duration(clock.Sync()), time.Second, "without a boot clock, only Go's clock counts")
	})
}

func TestClockReadsBootClockOnlyAfterWallClockJumps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, host := newClockOnFakeHost()
		bootReads := 0
		clock.machine.SinceBoot = func() (time.Duration, bool) {
			bootReads++
			return host.sinceBoot()
		}
		assertNow := func(want time.Duration) {
			t.Helper()
			for range 3 {
				assert.Equal(t, time.Duration(clock.Now()), want)
			}
		}

		time.Sleep(time.Second)
		assertNow(time.Second)
		assert.Equal(t, bootReads, 0)

		host.suspended = time.Minute
		assertNow(time.Minute + time.Second)
		assert.Equal(t, bootReads, 1)

		host.wallStep = -time.Hour
		assertNow(time.Minute + time.Second)
		assert.Equal(t, bootReads, 2)

		time.Sleep(time.Second)
		assertNow(time.Minute + 2*time.Second)
		assert.Equal(t, bootReads, 2)
	})
}

// On a busy host, the process can be descheduled between its reads of the two clocks.
func TestPauseBetweenClockReadsIsNotMistakenForSuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, host := newClockOnFakeHost()
		clock.machine.SinceBoot = func() (time.Duration, bool) {
			time.Sleep(time.Second)
			defer time.Sleep(time.Second)
			return host.sinceBoot()
		}

		synced := clock.Sync()

		sinceSync := core.Instant(time.Since(clock.origin)).Sub(synced)
		deadline := clock.AsDeadline(synced.Add(10 * time.Second))
		assert.Equal(t, time.Until(deadline), 10*time.Second-sinceSync)
	})
}

// An in-process server is suspended along with its client.
func TestBootClockIsUsedOnlyForRemoteServer(t *testing.T) {
	const inProcess, remote = true, false

	assert.Equal(t, New(inProcess).bootAtOrigin, 0)
	if boot, ok := sinceBoot(); ok {
		assert.GreaterOrEqual(t, New(remote).bootAtOrigin, boot)
	}
}
