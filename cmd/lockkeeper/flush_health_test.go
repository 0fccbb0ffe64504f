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
	s := clitest.NewStage(t, "interval: 1h\nttl: 1h\n")
	s.File = clitest.WriteFile(t, "players.yaml", strings.Replace(clitest.ReadFile(t, s.File), "source: set,", "source: set, scan: {every: 2h},", 1))
	s.Migrated()
	clitest.Start(t, nil, s.Args("run")...).Says("term began")
	s.Flush("drain").Want(t, cli.ExitOK, "is drained", "")
	s.Flush("pause", "--reason", "maintenance").Want(t, cli.ExitOK, "paused", "")
	setLag := func(lag time.Duration) {
		s.Server.Do(t, "ZADD", "lockkeeper:flush:{players}:dirty", fmt.Sprint(time.Now().Add(-lag).UnixMicro()), "player:1")
	}
	checkAll := []string{"status", "--check", "--redis", s.Server.URL()}

	setLag(10 * time.Minute)

	s.Flush("status").Want(t, cli.ExitOK, "tag is scanned every 2h", "")
	s.Flush("status", "--check").Want(t, cli.ExitOK, "PAUSED", "")
	s.Flush("status", "--check", "--max-age", "1m").Want(t, cli.ExitFailed, "the limit is 1m0s", "")
	clitest.Run(t, checkAll...).Want(t, cli.ExitOK, "PAUSED", "")

	setLag(2 * time.Hour)

	s.Flush("status", "--check").Want(t, cli.ExitFailed, "the limit is 1h1m", "")
	clitest.Run(t, checkAll...).Want(t, cli.ExitFailed, "PAUSED", "")
}
