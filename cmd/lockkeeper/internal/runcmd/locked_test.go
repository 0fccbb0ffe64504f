package runcmd

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// With the default --grace, which is also the longest, SIGKILL leaves at least a tenth of the TTL for clock drift.
func TestKillDeadlinePrecedesKeyExpiry(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, cli.DefaultRunTTL, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			r := parseRun(t, "--ttl", ttl.String(), "x", "--", "true")
			server := lockkeepertest.NewMemory()
			locks, err := lockkeeper.New(server, r.leaseConfig())
			require.NoError(t, err)
			defer locks.Close(t.Context())
			lease, err := locks.Mutex("x").Try(t.Context())
			require.NoError(t, err)

			command := r.newChild(lease)
			require.True(t, command.KillDeadline != nil, "the lease must bound SIGKILL")
			time.Sleep(ttl / 2) // the deadline must follow renewals

			grace := command.KillDeadline().Sub(lease.Deadline())
			assert.Equal(t, grace, ttl/6, "time from lease expiry to SIGKILL", ttl)
			margin := server.TTL("lockkeeper:x") - time.Until(command.KillDeadline())
			assert.GreaterOrEqual(t, margin, ttl/10, "time from SIGKILL to key expiry", ttl)
		})
	}
}

func parseRun(t *testing.T, args ...string) *lockedRun {
	t.Helper()
	var flags lockedFlags
	c := new(cobra.Command)
	flags.addTo(c)
	require.NoError(t, c.ParseFlags(args))
	r, err := newLockedRun(new(cli.App), c, c.Flags().Args(), &flags)
	require.NoError(t, err)
	return r
}

// A lockkeeper process that resumes with less than the grace period left must kill its command immediately.
func TestRunFrozenUntilJustBeforeExpiry(t *testing.T) {
	testcost.Long(t, "the tests that wait for a whole TTL")
	t.Parallel()
	server := redistest.Start(t)
	process := startScript(t, server.URL(), ignoreSIGTERM, "--ttl", "30s", "x")
	pid := waitForPID(process)

	process.SendSignal(syscall.SIGSTOP)
	redistest.WaitFor(t, "less than the grace period of 5 s is left", func() bool {
		return script.Number(server.Do(t, "PTTL", "lockkeeper:x")) < 4000
	})
	process.SendSignal(syscall.SIGCONT)
	redistest.WaitFor(t, "the lock is free", func() bool { return !isHeld(t, server, "x") })

	assert.False(t, isRunning(t, pid), "the command outlived its lock")
	assert.Equal(t, process.WaitForExit(), cli.ExitLost)
}
