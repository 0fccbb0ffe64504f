package flushcmd

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
)

func TestForget(t *testing.T) {
	t.Parallel()
	s := clitest.NewStage(t, "ttl: 1h\n").Migrated()
	worker := clitest.Start(t, nil, s.Args("run")...)
	worker.Says("term began")
	byName := []string{"flush", "forget", "players", "--yes", "--redis", s.Server.URL()}

	s.Flush("forget", "--yes").Want(t, cli.ExitFailed, "", "still running")

	worker.Stop()
	s.App.SetPoints(1, 10)

	s.Flush("forget").Want(t, cli.ExitUsage, "", "--yes")
	s.Flush("forget", "other", "--yes").Want(t, cli.ExitUsage, "", "either one job name or -f")
	clitest.Run(t, byName...).Want(t, cli.ExitOK, "leaving 1 dirty or parked key unflushed", "")
	clitest.Run(t, byName...).Want(t, cli.ExitUsage, "", "not found")
}
