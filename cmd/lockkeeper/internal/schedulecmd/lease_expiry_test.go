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
	f := newFleet(t, `  - {name: stubborn, every: 24h, grace: 10m, shell: "trap '' TERM; echo $$ >> OUT; echo began >> OUT; exec sleep 600"}
ttl: 40s
`)
	proxy := redistest.NewProxy(t, f.server.Addr())
	f.sees(clitest.Start(t, nil, "schedule", "run", "-f", f.file, "--redis", "redis://"+proxy.Addr()))
	f.schedule("trigger stubborn").Assert(t, cli.ExitOK, "", "")
	f.writes("began")
	pid, err := strconv.Atoi(f.written()[0])
	require.NoError(t, err)
	proxy.DropTraffic()
	redistest.WaitFor(t, "the lock is free", func() bool { return f.server.Do(t, "EXISTS", "lockkeeper:schedule:{nightly/stubborn}") == int64(0) })
	assert.Error(t, syscall.Kill(pid, 0), "the command outlived its lock")
}
