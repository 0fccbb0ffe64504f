package runcmd

import (
	"bytes"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestFailoverPauseIsNotAConflict(t *testing.T) {
	for _, quiet := range []bool{false, true} {
		t.Run(fmt.Sprint("quiet=", quiet), func(t *testing.T) {
			run := &lockedRun{App: &cli.App{}, lockedFlags: &lockedFlags{quiet: quiet, conflict: 0}}

			err := run.acquireError(&lockkeeper.HeldError{Name: "x", Paused: true, Left: time.Minute})

			assert.Equal(t, cli.ExitCode(err), cli.ExitUnavailable)
			assert.ErrorContains(t, err, "no lock is granted for 1m")
		})
	}
}

func TestQuietStillWarnsOfMissingPermission(t *testing.T) {
	var out bytes.Buffer
	r := &lockedRun{App: &cli.App{}, lockedFlags: &lockedFlags{quiet: true}}
	r.Log = slog.New(slog.NewJSONHandler(&out, nil))

	r.clientLog().Warn("shown", "error", replication.ErrCantWait)
	r.clientLog().Warn("hidden", "error", replication.ErrNotReplicated)

	log := out.String()
	assert.Contains(t, log, "shown")
	assert.NotContains(t, log, "hidden")
}

// --wait limits only the wait for other holders, so the command runs even if a replica has just stopped responding.
func TestRunWaitsForUnresponsiveReplica(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
	s.Set("down-after-milliseconds", "30000") // the default, with which Sentinel gives up on a replica after 5 s
	env := []string{"LOCKKEEPER_REDIS=redis-sentinel://" + strings.Join(s.Addrs(), ",") + "/" + s.Name}
	clitest.RunWithEnv(t, env, "run", "--min-hold", "1h", "held", "--", "true").Assert(t, cli.ExitOK, "", "")

	primary := s.Primary()
	for _, server := range s.Servers {
		if server != primary {
			server.Pause()
		}
	}

	var runs []*clitest.Process
	flagSets := []string{"--wait 0", "--wait 2s", "--wait 0 --slots 2", "--wait 2s --shared", "--wait 0 --ttl 3s"}
	for i, flags := range flagSets {
		args := append(strings.Fields("run "+flags), strconv.Itoa(i), "--", "sh", "-c", "exit 7")
		runs = append(runs, clitest.Start(t, env, args...))
	}

	clitest.RunWithEnv(t, env, "run", "--wait", "0", "held", "--", "true").Assert(t, cli.ExitTimeout, "", "is held by")
	for i, run := range runs {
		assert.Equal(t, run.WaitForExit(), 7, "the command must run", flagSets[i])
	}
}
