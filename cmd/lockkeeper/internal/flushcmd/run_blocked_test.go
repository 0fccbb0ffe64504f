//go:build unix

package flushcmd

import (
	"os"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestBlockedStderrStopsNeitherFlushingNorTakeover(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	unread, stderr, err := os.Pipe()
	require.NoError(t, err)
	defer unread.Close()
	defer stderr.Close()
	require.NoError(t, stderr.SetWriteDeadline(time.Now().Add(time.Second)))
	_, err = stderr.Write(make([]byte, 4<<20)) // fills the pipe
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)

	cmd := clitest.Command(t, nil, env.Args("run")...)
	cmd.Stderr = stderr
	blocked := clitest.StartCommand(t, cmd)
	env.App.SetPoints(1, 1)
	awaitTotals(env.App, 1, 1)

	standby := startWorker(env)
	blocked.Stop()
	standby.WaitForLog("term began")
}
