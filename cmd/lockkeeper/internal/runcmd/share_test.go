package runcmd

import (
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A sharedLockFixture is a Redis server for commands that share the lock x.
type sharedLockFixture struct {
	t     *testing.T
	env   []string
	locks *lockkeeper.Client
}

func newSharedLockFixture(t *testing.T) *sharedLockFixture {
	t.Helper()
	server := redistest.Start(t)
	config := lockkeeper.Config{Label: "service", TTL: time.Hour}
	locks, err := lockkeeper.New(goredisconn.New(clitest.Redis(t, server)), config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = locks.Close(clitest.Context(t)) }) // the server may be gone

	return &sharedLockFixture{t: t, env: []string{"LOCKKEEPER_REDIS=" + server.URL()}, locks: locks}
}

// start starts a command that prints its slot and exits on SIGHUP.
func (s *sharedLockFixture) start(flags string) *clitest.Process {
	s.t.Helper()
	const command = `trap 'exit 0' HUP; echo "runs in slot ${LOCKKEEPER_SLOT-none}" >&2; while :; do sleep 0.1; done`
	return clitest.Start(s.t, s.env, append(strings.Fields("run "+flags), "x", "--", "sh", "-c", command)...)
}

// command prepares lockkeeper run with space-separated arguments. LOCKKEEPER stands for the path of the binary.
func (s *sharedLockFixture) command(words string, env ...string) *exec.Cmd {
	cmd := clitest.Command(s.t, slices.Concat(s.env, env), "run")
	cmd.Args = append(cmd.Args, strings.Fields(strings.ReplaceAll(words, "LOCKKEEPER ", cmd.Path+" "))...)
	return cmd
}

func (s *sharedLockFixture) run(words string, env ...string) clitest.Result {
	s.t.Helper()
	return clitest.RunCommand(s.t, s.command(words, env...))
}

func (s *sharedLockFixture) holds() []lockkeeper.Hold {
	s.t.Helper()
	q, err := s.locks.Queue(clitest.Context(s.t), "x", 0)
	require.NoError(s.t, err)
	return q.Holds
}

func (s *sharedLockFixture) acquire(lock *lockkeeper.Lock) {
	s.t.Helper()
	_, err := lock.Try(clitest.Context(s.t))
	require.NoError(s.t, err)
}

func TestRunWaitsForFreeSlot(t *testing.T) {
	t.Parallel()
	s := newSharedLockFixture(t)
	s.acquire(s.locks.Semaphore("x", 2))

	first := s.start("--slots 2")
	first.WaitForLog("runs in slot 1")
	s.run("--slots 2 --wait 0 x -- true").Assert(t, cli.ExitTimeout, "", `"x" is held by 2 holders (service, `)

	second := s.start("--slots 2")
	second.WaitForLog(`waiting for "x", held by 2 holders (service, `)
	assert.Equal(t, first.SignalAndWait(syscall.SIGHUP), 0)
	second.WaitForLog("runs in slot 1")

	warning := "callers disagree on the number of slots"
	s.run("-q --slots 3 --wait 0 x -- printenv LOCKKEEPER_SLOT").Assert(t, 0, "2\n", warning)
}

func TestRunQueuesReaderBehindWriter(t *testing.T) {
	t.Parallel()
	s := newSharedLockFixture(t)
	readers := []*clitest.Process{s.start("--shared"), s.start("--shared")}
	for _, reader := range readers {
		reader.WaitForLog("runs in slot none")
	}

	writer := s.start("")
	writer.WaitForLog(`waiting for "x", held by 2 readers (`)
	late := s.start("--shared")
	late.WaitForLog("is first in the wait queue, and needs exclusive access")

	for _, reader := range readers {
		reader.SignalAndWait(syscall.SIGHUP)
	}
	writer.WaitForLog("runs in")
	assert.Len(t, s.holds(), 0, "no reader may hold the lock alongside the writer")
	assert.NotContains(t, late.Stderr(), "runs in")

	writer.SignalAndWait(syscall.SIGHUP)
	late.WaitForLog("runs in")
}

// --min-hold keeps only the command's own slot, whether it is alone or not.
func TestRunKeepsItsSlot(t *testing.T) {
	t.Parallel()
	s := newSharedLockFixture(t)

	s.run("--slots 3 --min-hold 3h x -- true").Assert(t, 0, "", "")
	s.run("--wait 0 x -- true").Assert(t, cli.ExitTimeout, "", "(slot 0 of 3, not adopted yet, fence ")

	s.acquire(s.locks.Semaphore("x", 3))
	s.run("--slots 3 --ttl 1h --min-hold 10m x -- false").Assert(t, 1, "", "")

	holds := s.holds()
	require.Len(t, holds, 3)
	for slot, want := range []time.Duration{3 * time.Hour, time.Hour, 10 * time.Minute} {
		assert.LessOrEqual(t, holds[slot].Left, want+time.Second)
		assert.GreaterOrEqual(t, holds[slot].Left, want/2)
	}

	s.run("--slots 3 --wait 0 x -- true").Assert(t, cli.ExitTimeout, "", "held by 3 holders")
	tooLong := "--min-hold 2m0s is longer than --failover-pause 1m0s"
	s.run("--shared --min-hold 2m --failover-pause 1m y -- true").Assert(t, cli.ExitUsage, "", tooLong)
}

func TestRunReportsLostSlot(t *testing.T) {
	t.Parallel()
	s := newSharedLockFixture(t)
	s.acquire(s.locks.Semaphore("x", 2))

	for _, flags := range []string{"--slots 2", "--slots 2 --min-hold 1h"} {
		process := s.start(flags)
		process.WaitForLog("runs in slot 1")

		require.NoError(t, s.locks.Break(clitest.Context(t), "x", s.holds()[1].Holder.Fence))

		code := process.SignalAndWait(syscall.SIGHUP)
		assert.Equal(t, code, cli.ExitLost, flags)
		assert.Len(t, s.holds(), 1, flags)
	}
}

// A nested run acquires a free slot or read lock, but never waits for a lock that its caller holds.
func TestNestedRunDetectsDeadlockOnSharedLock(t *testing.T) {
	t.Parallel()
	s := newSharedLockFixture(t)
	const certain, possible = "and waiting for it would deadlock", "so waiting could deadlock"

	s.run("--slots 2 a -- LOCKKEEPER run --slots 2 a -- printenv LOCKKEEPER_SLOT").Assert(t, 0, "1\n", "")
	s.run("--shared b -- LOCKKEEPER run --shared b -- true").Assert(t, 0, "", "")
	s.run("c -- LOCKKEEPER run --shared c -- true").Assert(t, cli.ExitUsage, "", certain)

	s.acquire(s.locks.Shared("d"))
	s.run("--shared d -- LOCKKEEPER run d -- true").Assert(t, cli.ExitUsage, "", certain+"; make the outer lock exclusive")

	s.acquire(s.locks.Semaphore("e", 2))
	s.run("--slots 2 e -- LOCKKEEPER run --slots 2 e -- true").Assert(t, cli.ExitUsage, "", possible)

	// The inner reader comes after a writer, which waits for the outer one.
	outer := clitest.Start(t, s.env, "run", "--shared", "x", "--", "sh", "-c",
		`trap 'exec "$0" run --shared x -- true' USR1; echo ready >&2; while :; do sleep 0.1; done`, s.command("").Path)
	outer.WaitForLog("ready")
	writer := s.start("")
	writer.WaitForLog("waiting for")

	assert.Equal(t, outer.SignalAndWait(syscall.SIGUSR1), cli.ExitUsage)
	outer.WaitForLog(possible)
	writer.WaitForLog("runs in")
}

func TestNestedRunInheritsSlotButNotLockKind(t *testing.T) {
	t.Parallel()
	s := newSharedLockFixture(t)
	s.acquire(s.locks.Semaphore("gpu", 2))

	s.run("--slots 2 gpu -- LOCKKEEPER run --shared model -- printenv LOCKKEEPER_SLOT").Assert(t, 0, "1\n", "")

	// If they were inherited, these variables would turn the inner mutex into a shared lock.
	for _, variable := range []string{"LOCKKEEPER_RUN_SLOTS=2", "LOCKKEEPER_RUN_SHARED=true"} {
		s.run("--wait 0 gpu -- true", variable).Assert(t, 0, "", "")
		s.run("--wait 0 z -- LOCKKEEPER run --wait 0 z -- true", variable).Assert(t, cli.ExitTimeout, "", `"z" is held by`)
	}
}
