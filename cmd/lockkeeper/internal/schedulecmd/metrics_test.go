package schedulecmd

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// TestMetrics: the process leads the one job, has no other lock, and counts its runs.
func TestMetrics(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - {name: led, every: 24h, leader: true, shell: "true"}
  - {name: shared, every: 24h, shell: "true"}
`)
	process := clitest.Start(t, nil, f.args("run", clitest.WithMetrics...)...)
	const runs = `lockkeeper_schedule_runs_total{name="shared",outcome="%s",schedule="nightly"} %d`
	process.WaitForMetrics(`lockkeeper_leader{name="schedule:{nightly/led}"} 1`, "lockkeeper_leases 1", fmt.Sprintf(runs, "ok", 0))
	f.sees(process)
	clitest.Run(t, f.args("trigger", "shared", "--wait")...)
	process.WaitForMetrics(fmt.Sprintf(runs, "ok", 1), fmt.Sprintf(runs, "failed", 0))
	code, text := process.Get("/check/schedule/nightly/shared")
	assert.Equal(t, code, http.StatusOK, "the check of a job", text)
	second := clitest.Start(t, nil, f.args("run", clitest.WithMetrics...)...)
	second.WaitForMetrics(`lockkeeper_leader{name="schedule:{nightly/led}"} 0`, "lockkeeper_leases 0")
}
