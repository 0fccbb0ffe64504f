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
	s := clitest.NewFlushEnv(t, "interval: 1h\nttl: 1h\n")
	s.File = clitest.WriteFile(t, "players.yaml", strings.Replace(clitest.ReadFile(t, s.File), "source: set,", "source: set, scan: {every: 2h},", 1))
	s.Migrate()
	clitest.Start(t, nil, s.Args("run")...).WaitForLog("term began")
	s.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	s.Flush("pause", "--reason", "maintenance").Assert(t, cli.ExitOK, "paused", "")
	setLag := func(lag time.Duration) {
		s.Server.Do(t, "ZADD", "lockkeeper:flush:{players}:dirty", fmt.Sprint(time.Now().Add(-lag).UnixMicro()), "player:1")
	}
	checkAll := []string{"status", "--check", "--redis", s.Server.URL()}

	setLag(10 * time.Minute)

	s.Flush("status").Assert(t, cli.ExitOK, "tag is scanned every 2h", "")
	s.Flush("status", "--check").Assert(t, cli.ExitOK, "PAUSED", "")
	s.Flush("status", "--check", "--max-age", "1m").Assert(t, cli.ExitFailed, "the limit is 1m0s", "")
	clitest.Run(t, checkAll...).Assert(t, cli.ExitOK, "PAUSED", "")

	setLag(2 * time.Hour)

	s.Flush("status", "--check").Assert(t, cli.ExitFailed, "the limit is 1h1m", "")
	clitest.Run(t, checkAll...).Assert(t, cli.ExitFailed, "PAUSED", "")
}
