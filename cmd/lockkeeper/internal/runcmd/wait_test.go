package runcmd

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// Redis can grant the lock long before Acquire returns, for example while the replicas confirm it.
func TestWaitLogsOnlyOtherHolders(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name                 string
		flags                []string
		otherHolds, runHolds bool
		wantLog              bool
	}{
		{name: "own grant", runHolds: true},
		{name: "own slot alongside another", flags: []string{"--slots", "2"}, otherHolds: true, runHolds: true},
		{name: "earlier container with the same label", otherHolds: true, wantLog: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			server := lockkeepertest.NewMemory()
			newRun := func(holds bool) *lockedRun {
				r := parseRun(t, slices.Concat(tt.flags, []string{"x", "--", "true"})...)
				locks, err := lockkeeper.New(server, lockkeeper.Config{Label: "web1/1"})
				require.NoError(t, err)
				r.locks = locks
				t.Cleanup(func() { assert.NoError(t, locks.Close(context.Background())) })
				if holds {
					_, err = r.lock().Try(t.Context())
					require.NoError(t, err)
				}

				return r
			}
			newRun(tt.otherHolds)
			wait := lockWait{lockedRun: newRun(tt.runHolds), ctx: t.Context()}
			var log strings.Builder
			wait.log = slog.New(slog.NewTextHandler(&log, nil))

			wait.pollHolder()

			assert.Equal(t, strings.Contains(log.String(), "held by"), tt.wantLog, log.String())
		})
	}
}

func TestRunWarnsThatAnUnansweredRequestMayHoldTheLock(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, "CLIENT", "PAUSE", "3600000", "WRITE") // Redis answers the handshake, but not the request
	t.Cleanup(func() { server.Do(t, "CLIENT", "UNPAUSE") })

	tests := []struct {
		name  string
		flags []string
	}{
		{name: "without a wait", flags: []string{"--wait", "0"}},
		{name: "quiet wait for a slot", flags: []string{"-q", "--wait", "3s", "--slots", "2"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			process := startScript(t, server.URL(), "true", slices.Concat(tt.flags, []string{"--ttl", "3m", "x"})...)

			assert.Equal(t, process.WaitForExit(), cli.ExitUnavailable)
			assert.Contains(t, process.Stderr(), `the lock "x" may be held for up to 3m0s`)
		})
	}
}

func TestRunDoesNotWarnOfALockThatItNeverRequested(t *testing.T) {
	t.Parallel()

	process := startScript(t, "redis://"+clitest.ClosedAddr(), "true", "--wait", "0", "x")

	assert.Equal(t, process.WaitForExit(), cli.ExitUnavailable)
	assert.NotContains(t, process.Stderr(), "may be held")
}
