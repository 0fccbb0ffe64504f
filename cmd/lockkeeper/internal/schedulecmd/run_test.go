package schedulecmd

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestFinishStartsRunThatWasClaimedJustBeforeShutdown(t *testing.T) {
	testcost.Long(t, "a slow link to Redis")
	t.Parallel()
	f := newFleet(t, "  - {name: a, every: 100000h, shell: 'echo ran >> OUT'}\nttl: 1h\n")
	proxy := redistest.NewProxy(t, f.server.Addr())
	scheduler := clitest.Start(t, nil, "schedule", "run", "-f", f.file, "--finish", "1h", "--redis", "redis://"+proxy.Addr())
	f.waitForScheduler(scheduler)
	proxy.Delay(200 * time.Millisecond)
	f.schedule("trigger a")
	redistest.WaitFor(t, "the run is claimed", func() bool {
		return f.server.Do(t, "HEXISTS", "lockkeeper:schedule:{nightly/a}:state", "started") == int64(1)
	})

	scheduler.Stop()

	assert.SliceEqual(t, f.outputLines(), []string{"ran"})
}
