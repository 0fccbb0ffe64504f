package flushcmd

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
)

func TestForgetRequiresStoppedJobAndConfirmation(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "ttl: 1h\n").Migrate()
	worker := clitest.Start(t, nil, env.Args("run")...)
	worker.WaitForLog("term began")
	byName := []string{"flush", "forget", "players", "--yes", "--redis", env.Server.URL()}

	env.Flush("forget", "--yes").Assert(t, cli.ExitFailed, "", "still running")

	worker.Stop()
	env.App.SetPoints(1, 10)

	env.Flush("forget").Assert(t, cli.ExitUsage, "", "--yes")
	env.Flush("forget", "other", "--yes").Assert(t, cli.ExitUsage, "", "either one job name or -f")
	clitest.Run(t, byName...).Assert(t, cli.ExitOK, "leaving 1 dirty or parked key unflushed", "")
	clitest.Run(t, byName...).Assert(t, cli.ExitUsage, "", "not found")
}
