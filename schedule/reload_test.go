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
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		job := l.job("a", Job{Name: "report", When: Every(time.Minute)}, 0)
		p := startProcess(t, server, "a", 0, job)
		defer p.stop()
		for _, jobs := range [][]Job{{{Name: "report"}}, {job, job}} {
			assert.Error(t, p.s.Reload(jobs...), jobs)
		}
		time.Sleep(61 * time.Second)
		l.want(t, "a 1m0s@1m0s")
	})
}

func TestRepeatedReloadsKeepLeadersAndLeakNoGoroutines(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		const reloads = 100
		unchanged := l.job("a", Job{Name: "unchanged", When: Every(time.Minute), Leader: true}, 0)
		p := startProcess(t, server, "a", 0, unchanged)
		defer p.stop()
		time.Sleep(time.Second)
		defer startProcess(t, server, "b", 0, l.job("b", unchanged, 0)).stop()
		synctest.Wait()
		before := runtime.NumGoroutine()
		for i := range reloads {
			edited := l.job("a", Job{Name: "edited", When: Every(time.Hour), Leader: i%2 == 0, Detail: fmt.Sprint(i)}, 0)
			require.NoError(t, p.s.Reload(unchanged, edited))
			time.Sleep(time.Second)
		}
		l.want(t, "a 1m0s@1m0s")
		if added := runtime.NumGoroutine() - before; added > reloads/4 {
			t.Errorf("%d reloads left %d goroutines", reloads, added)
		}
	})
}
