package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
)

func TestChecksAllowForIntervalUnlessMaxAgeIsGiven(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "interval: 1h\nttl: 1h\n")
	withScan := strings.Replace(clitest.ReadFile(t, env.File), "source: set,", "source: set, scan: {every: 2h},", 1)
	env.File = clitest.WriteFile(t, "players.yaml", withScan)
	env.Migrate()
	clitest.Start(t, nil, env.Args("run")...).WaitForLog("term began")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	env.Flush("pause", "--reason", "maintenance").Assert(t, cli.ExitOK, "paused", "")
	setLag := func(lag time.Duration) {
		dirtySince := fmt.Sprint(time.Now().Add(-lag).UnixMicro())
		env.Server.Do(t, "ZADD", "lockkeeper:flush:{players}:dirty", dirtySince, "player:1")
	}
	checkAll := []string{"status", "--check", "--redis", env.Server.URL()}

	setLag(10 * time.Minute)

	env.Flush("status").Assert(t, cli.ExitOK, "tag is scanned every 2h", "")
	env.Flush("status", "--check").Assert(t, cli.ExitOK, "PAUSED", "")
	env.Flush("status", "--check", "--max-age", "1m").Assert(t, cli.ExitFailed, "the limit is 1m0s", "")
	clitest.Run(t, checkAll...).Assert(t, cli.ExitOK, "PAUSED", "")

	setLag(2 * time.Hour)

	env.Flush("status", "--check").Assert(t, cli.ExitFailed, "the limit is 1h1m", "")
	clitest.Run(t, checkAll...).Assert(t, cli.ExitOK, "PAUSED", "") // the overall check allows for an operator's pause
}
