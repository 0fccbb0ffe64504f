package schedule

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestReloadRejectsInvalidJobs(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		job := runs.track("a", Job{Name: "report", When: Every(time.Minute)}, noWork)
		a := startProcess(t, server, "a", noSkew, job)
		defer a.stop()

		assert.Error(t, a.scheduler.Reload(Job{Name: "report"}), "incomplete job")
		assert.Error(t, a.scheduler.Reload(job, job), "duplicate name")

		time.Sleep(61 * time.Second)
		runs.assertNew(t, "a 1m0s@1m0s")
	})
}

func TestRepeatedReloadsKeepLeadersAndLeakNoGoroutines(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		const reloads = 100
		unchanged := runs.track("a", Job{Name: "unchanged", When: Every(time.Minute), Leader: true}, noWork)
		a := startProcess(t, server, "a", noSkew, unchanged)
		defer a.stop()
		time.Sleep(time.Second)
		defer startProcess(t, server, "b", noSkew, runs.track("b", unchanged, noWork)).stop()
		synctest.Wait()
		before := runtime.NumGoroutine()

		for i := range reloads {
			edited := Job{Name: "edited", When: Every(time.Hour), Leader: i%2 == 0, Detail: fmt.Sprint(i)}
			require.NoError(t, a.scheduler.Reload(unchanged, runs.track("a", edited, noWork)))
			time.Sleep(time.Second)
		}

		runs.assertNew(t, "a 1m0s@1m0s")
		runtime.GC() // NumGoroutine counts exited goroutines while a collection is freeing their stacks
		assert.LessOrEqual(t, runtime.NumGoroutine()-before, reloads/4, "leaked goroutines")
	})
}
