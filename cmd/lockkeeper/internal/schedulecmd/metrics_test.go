package schedulecmd

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestMetricsTrackLeadershipAndRuns(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - {name: led, every: 24h, leader: true, shell: "true"}
  - {name: shared, every: 24h, shell: "true"}
`)
	const runs = `lockkeeper_schedule_runs_total{name="shared",outcome="%s",schedule="nightly"} %d`
	const leader = `lockkeeper_leader{name="schedule:{nightly/led}"} `

	process := clitest.Start(t, nil, f.args("run", clitest.WithMetrics...)...)
	process.WaitForMetrics(leader+"1", "lockkeeper_leases 1", fmt.Sprintf(runs, "ok", 0))
	f.waitForScheduler(process)

	f.schedule("trigger shared --wait")
	process.WaitForMetrics(fmt.Sprintf(runs, "ok", 1), fmt.Sprintf(runs, "failed", 0))
	code, body := process.Get("/check/schedule/nightly/shared")
	assert.Equal(t, code, http.StatusOK, body)

	standby := clitest.Start(t, nil, f.args("run", clitest.WithMetrics...)...)
	standby.WaitForMetrics(leader+"0", "lockkeeper_leases 0")
}
