package runcmd

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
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
			if command.KillDeadline == nil {
				t.Fatal("the lease does not bound SIGKILL")
			}
			time.Sleep(ttl / 2) // the deadline must follow renewals
			if grace := command.KillDeadline().Sub(lease.Deadline()); grace != ttl/6 {
				t.Errorf("--ttl %s: SIGKILL is due %s after the lease expires, want %s", ttl, grace, ttl/6)
			}
			if spare := server.TTL("lockkeeper:x") - time.Until(command.KillDeadline()); spare < ttl/10 {
				t.Errorf("--ttl %s: SIGKILL is due %s before the key expires, want at least %s", ttl, spare, ttl/10)
			}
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
	process := clitest.Start(t, nil, "run", "--redis", server.URL(), "--ttl", "30s", "x", "--", "sh", "-c", stubborn)
	pid := pid(process)
	process.SendSignal(syscall.SIGSTOP)
	redistest.WaitFor(t, "less than the grace period of 5 s is left", func() bool { return script.Number(server.Do(t, "PTTL", "lockkeeper:x")) < 4000 })
	process.SendSignal(syscall.SIGCONT)
	redistest.WaitFor(t, "the lock is free", func() bool { return server.Do(t, "EXISTS", "lockkeeper:x") == int64(0) })
	if alive(t, pid) {
		t.Error("the command outlived its lock")
	}
	assert.Equal(t, process.WaitForExit(), cli.ExitLost)
}
