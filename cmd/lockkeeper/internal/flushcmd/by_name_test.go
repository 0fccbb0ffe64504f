package flushcmd

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// Redis has no record of the job's mappings until a worker has become active.
func TestJobThatWaitsForItsTablesIsControlledByName(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	byName := func(args ...string) clitest.Result {
		return clitest.Run(t, append(args, "players", "--redis", env.Server.URL())...)
	}
	clitest.Start(t, nil, env.Args("run")...).WaitForLog("not ready to become active")
	redistest.WaitFor(t, "the job can be paused", func() bool {
		return byName("flush", "pause", "--reason", "cutover").Code == cli.ExitOK
	})

	byName("flush", "status").Assert(t, cli.ExitOK, "cutover", "")
	byName("flush", "parked", "ls").Assert(t, cli.ExitOK, "", "")
	byName("flush", "resume").Assert(t, cli.ExitOK, "", "")
}
