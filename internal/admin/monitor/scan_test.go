package monitor_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func newSlowCollector(t *testing.T, server *redistest.Server, scanDelay time.Duration) *monitor.Collector {
	locks := newLocks(t, server, "")
	locks.Conn().(*outageConn).scanDelay = scanDelay
	return newCollector(t, locks)
}

func TestSlowScanIsNoOutage(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	addReportJob(t, server, "every 1h")
	server.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")
	synctest.Test(t, func(t *testing.T) {
		c := newSlowCollector(t, server, 4*time.Second)

		for i := range 20 { // spans the first scan and several more
			o := c.Overview(t.Context())
			require.Equal(t, len(o.Unread), 0, i, o.Unread)
			assert.Len(t, o.Schedules, 1)
			assert.Len(t, o.Flushes, 1)
			time.Sleep(time.Second)
		}
		assert.NoError(t, c.Match(t.Context(), "*", 10).Err, "the lock list has its own scan")
	})
}

func TestOutageIsReportedDuringSlowScan(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	addReportJob(t, server, "every 1h")
	const scanDelay = time.Minute
	for name, uptime := range map[string]time.Duration{"first scan": 2 * time.Second, "later scan": scanDelay} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSlowCollector(t, server, scanDelay)
				require.ErrorContains(t, c.Schedules(t.Context()).Err, "the key scan hasn't finished")
				time.Sleep(uptime)

				startOutage(c.Client())

				err := c.Schedule(t.Context(), "nightly").Err
				require.Error(t, err)
				assert.NotContains(t, err.Error(), "key scan")
				assert.Equal(t, c.Overview(t.Context()).State, monitor.StateUnreachable)
			})
		})
	}
}

func TestOutageEndsBeforeNextScanFinishes(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	addReportJob(t, server, "every 1h")
	synctest.Test(t, func(t *testing.T) {
		const scanDelay = time.Minute
		c := newSlowCollector(t, server, scanDelay)
		finishScan := func() {
			c.Overview(t.Context())
			time.Sleep(2 * scanDelay)
		}
		finishScan()
		server.Do(t, "ACL", "SETUSER", "default", "-scan", "-@scripting")
		finishScan()

		server.Do(t, "ACL", "SETUSER", "default", "+@all")
		require.NoError(t, c.Ping(t.Context()).Err)

		jobs := c.JobNames(t.Context(), "nightly")
		assert.NoError(t, jobs.Err)
		assert.SliceEqual(t, jobs.Value, []string{"report"})
	})
}

// Up to 0.10, the documented ACL lacked DBSIZE.
func TestNewLockIsListedWithoutDBSIZE(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, "ACL", "SETUSER", "default", "-dbsize")
	synctest.Test(t, func(t *testing.T) {
		c := newSlowCollector(t, server, 10*time.Millisecond)
		require.NoError(t, c.Locks(t.Context()).Err)

		_, err := c.Client().Mutex("orders").Try(t.Context())
		require.NoError(t, err)
		time.Sleep(2 * time.Second)

		assert.Len(t, c.Locks(t.Context()).Value.List, 1)
	})
}
