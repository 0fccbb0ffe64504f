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
			other, run := connectRun(t, server, tt.flags...), connectRun(t, server, tt.flags...)
			if tt.otherHolds {
				grantLock(t, other)
			}
			if tt.runHolds {
				grantLock(t, run)
			}

			wait := lockWait{lockedRun: run, ctx: t.Context()}
			var log strings.Builder
			wait.log = slog.New(slog.NewTextHandler(&log, nil))

			wait.pollHolder()

			assert.Equal(t, strings.Contains(log.String(), "held by"), tt.wantLog, log.String())
		})
	}
}

// Redis can grant the lock just as the wait times out.
func TestTimeoutMessageAfterALateGrant(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name   string
		flags  []string
		holder lockkeeper.Holder // from the HeldError
		want   string
	}{
		{name: "mutex", want: `"x" is held by another process; gave up after 1s`},
		{
			name: "slot", flags: []string{"--slots", "2"}, holder: lockkeeper.Holder{Owner: "group", Slots: 2, Group: 2},
			want: `"x" is held by 2 holders`,
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			run := connectRun(t, lockkeepertest.NewMemory(), append(tt.flags, "--wait", "1s")...)
			grantLock(t, run)

			err := run.acquireError(&lockkeeper.HeldError{Name: "x", Holder: tt.holder})

			assert.Contains(t, err.Error(), tt.want)
			assert.NotContains(t, err.Error(), "web1/1")
		})
	}
}

// connectRun returns a run for the lock "x" whose client has the label web1/1.
func connectRun(t *testing.T, server lockkeeper.Conn, flags ...string) *lockedRun {
	t.Helper()
	locks, err := lockkeeper.New(server, lockkeeper.Config{Label: "web1/1"})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, locks.Close(context.Background())) })

	r := parseRun(t, slices.Concat(flags, []string{"x", "--", "true"})...)
	r.locks = locks
	return r
}

func grantLock(t *testing.T, r *lockedRun) {
	t.Helper()
	_, err := r.lock().Try(t.Context())
	require.NoError(t, err)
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
