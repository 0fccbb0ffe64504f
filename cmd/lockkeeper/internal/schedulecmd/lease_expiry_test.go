package schedulecmd

import (
	"strconv"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// Two runs must not overlap, even if the first ignores SIGTERM and its scheduler can't reach Redis.
func TestJobIsKilledBeforeItsLockExpires(t *testing.T) {
	testcost.Long(t, "the tests that wait for a whole TTL")
	t.Parallel()
	const script = "trap '' TERM; echo $$ >> OUT; echo began >> OUT; exec sleep 600"
	f := newFleet(t, `  - {name: stubborn, every: 24h, grace: 10m, shell: "`+script+`"}
ttl: 40s
`)
	proxy := redistest.NewProxy(t, f.server.Addr())
	f.waitForScheduler(clitest.Start(t, nil, "schedule", "run", "-f", f.file, "--redis", "redis://"+proxy.Addr()))
	f.schedule("trigger stubborn").Assert(t, cli.ExitOK, "", "")
	f.waitForOutput("began")
	pid, err := strconv.Atoi(f.outputLines()[0])
	require.NoError(t, err)

	proxy.DropTraffic()
	const lockKey = "lockkeeper:schedule:{nightly/stubborn}"
	redistest.WaitFor(t, "the lock is free", func() bool { return !keyExists(t, f.server, lockKey) })

	assert.Error(t, syscall.Kill(pid, 0), "the command outlived its lock")
}
