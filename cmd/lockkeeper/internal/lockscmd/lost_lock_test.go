package lockscmd

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestCommandsExplainAndReopenLostLock(t *testing.T) {
	t.Parallel()
	f := newLockFixture(t)
	ctx := clitest.Context(t)
	lease, err := f.newClient("holder", time.Hour).Mutex("x").Try(ctx)
	require.NoError(t, err)
	fence := lease.Fence().String()
	waiter := f.acquireAsync("waiter", "x", 1)

	require.NoError(t, f.rdb.Del(ctx, "lockkeeper:x", "{lockkeeper:x}:lk-fence").Err())
	redistest.WaitFor(t, "the waiter closes the lock", func() bool { return strings.Contains(f.rdb.Get(ctx, "lockkeeper:x").Val(), ":lost.") })

	f.run("show", "x").Assert(t, cli.ExitOK, "holder   none: Redis lost the lock, and its last holder may still be working", "")
	f.run("show", "x", "--check").Assert(t, cli.ExitOK, "", "")
	assert.Contains(t, strings.ReplaceAll(f.run("show", "x", "--json").Stdout, " ", ""), `"lost_fence":"`+fence+`"`)
	assert.Len(t, f.listNames(), 0)
	f.run("break", "x").Assert(t, cli.ExitFailed, "", "if that holder has stopped, run lockkeeper break x --fence "+fence)
	f.run("break", "x", "--fence", fence).Assert(t, cli.ExitOK, "x was reopened; waiter", "")
	assert.Greater(t, (<-waiter).Fence(), lease.Fence())
}
