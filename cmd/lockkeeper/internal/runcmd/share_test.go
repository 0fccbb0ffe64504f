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

// A shareStage is a Redis server for commands that share the lock x.
type shareStage struct {
	t     *testing.T
	env   []string
	locks *lockkeeper.Client
}

func newShareStage(t *testing.T) *shareStage {
	t.Helper()
	server := redistest.Start(t)
	locks, err := lockkeeper.New(goredisconn.New(clitest.Redis(t, server)), lockkeeper.Config{Label: "service", TTL: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { _ = locks.Close(clitest.Context(t)) }) // the server may be gone
	return &shareStage{t, []string{"LOCKKEEPER_REDIS=" + server.URL()}, locks}
}

// start runs a command that prints its slot, and ends at SIGHUP.
func (s *shareStage) start(flags string) *clitest.Process {
	s.t.Helper()
	const command = `trap 'exit 0' HUP; echo "runs in slot ${LOCKKEEPER_SLOT-none}" >&2; while :; do sleep 0.1; done`
	return clitest.Start(s.t, s.env, slices.Concat([]string{"run"}, strings.Fields(flags), []string{"x", "--", "sh", "-c", command})...)
}

// command returns lockkeeper run with these words. The word LOCKKEEPER is the program itself.
func (s *shareStage) command(words string, env ...string) *exec.Cmd {
	cmd := clitest.Command(s.t, slices.Concat(s.env, env), "run")
	cmd.Args = append(cmd.Args, strings.Fields(strings.ReplaceAll(words, "LOCKKEEPER ", cmd.Path+" "))...)
	return cmd
}

func (s *shareStage) run(words string, env ...string) clitest.Result {
	s.t.Helper()
	return clitest.RunCommand(s.t, s.command(words, env...))
}

func (s *shareStage) holds() []lockkeeper.Hold {
	s.t.Helper()
	q, err := s.locks.Queue(clitest.Context(s.t), "x", 0)
	require.NoError(s.t, err)
	return q.Holds
}

func (s *shareStage) take(lock *lockkeeper.Lock) {
	s.t.Helper()
	_, err := lock.Try(clitest.Context(s.t))
	require.NoError(s.t, err)
}

func TestRunSlots(t *testing.T) {
	t.Parallel()
	s := newShareStage(t)
	s.take(s.locks.Semaphore("x", 2))
	first := s.start("--slots 2")
	first.WaitForLog("runs in slot 1")
	s.run("--slots 2 --wait 0 x -- true").Assert(t, cli.ExitTimeout, "", `"x" is held by 2 holders (service, `)
	second := s.start("--slots 2")
	second.WaitForLog(`waiting for "x", held by 2 holders (service, `)
	assert.Equal(t, first.SignalAndWait(syscall.SIGHUP), 0)
	second.WaitForLog("runs in slot 1")
	s.run("-q --slots 3 --wait 0 x -- printenv LOCKKEEPER_SLOT").Assert(t, 0, "2\n", "callers disagree on the number of slots")
}

func TestRunShared(t *testing.T) {
	t.Parallel()
	s := newShareStage(t)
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
	if len(s.holds()) > 0 || strings.Contains(late.Stderr(), "runs in") {
		t.Error("a reader runs beside the writer")
	}
	writer.SignalAndWait(syscall.SIGHUP)
	late.WaitForLog("runs in")
}

// --min-hold keeps only the command's own slot, whether it is alone or not.
func TestRunKeepsItsSlot(t *testing.T) {
	t.Parallel()
	s := newShareStage(t)
	s.run("--slots 3 --min-hold 3h x -- true").Assert(t, 0, "", "")
	s.run("--wait 0 x -- true").Assert(t, cli.ExitTimeout, "", "(slot 0 of 3, not adopted yet, fence ")
	s.take(s.locks.Semaphore("x", 3))
	s.run("--slots 3 --ttl 1h --min-hold 10m x -- false").Assert(t, 1, "", "")
	holds := s.holds()
	for i, most := range []time.Duration{3 * time.Hour, time.Hour, 10 * time.Minute} {
		if len(holds) != 3 || holds[i].Left > most+time.Second || holds[i].Left < most/2 {
			t.Fatalf("slot %d is not kept for %s: %+v", i, most, holds)
		}
	}
	s.run("--slots 3 --wait 0 x -- true").Assert(t, cli.ExitTimeout, "", "held by 3 holders")
	s.run("--shared --min-hold 2m --failover-pause 1m y -- true").Assert(t, cli.ExitUsage, "", "--min-hold 2m0s is longer than --failover-pause 1m0s")
}

func TestRunLosesItsSlot(t *testing.T) {
	t.Parallel()
	s := newShareStage(t)
	s.take(s.locks.Semaphore("x", 2))
	for _, flags := range []string{"--slots 2", "--slots 2 --min-hold 1h"} {
		process := s.start(flags)
		process.WaitForLog("runs in slot 1")
		require.NoError(t, s.locks.Break(clitest.Context(t), "x", s.holds()[1].Holder.Fence))
		code := process.SignalAndWait(syscall.SIGHUP)
		assert.Equal(t, code, cli.ExitLost, flags)
		assert.Len(t, s.holds(), 1, flags)
	}
}

// A nested run gets a share that is free, but never waits for a lock that its caller holds.
func TestRunCircleOfSharers(t *testing.T) {
	t.Parallel()
	s := newShareStage(t)
	const certain, possible = "and waiting for it would deadlock", "so waiting could deadlock"
	s.run("--slots 2 a -- LOCKKEEPER run --slots 2 a -- printenv LOCKKEEPER_SLOT").Assert(t, 0, "1\n", "")
	s.run("--shared b -- LOCKKEEPER run --shared b -- true").Assert(t, 0, "", "")
	s.run("c -- LOCKKEEPER run --shared c -- true").Assert(t, cli.ExitUsage, "", certain)
	s.take(s.locks.Shared("d"))
	s.run("--shared d -- LOCKKEEPER run d -- true").Assert(t, cli.ExitUsage, "", certain)
	s.take(s.locks.Semaphore("e", 2))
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

func TestRunEnvironmentOfSharers(t *testing.T) {
	t.Parallel()
	s := newShareStage(t)
	s.take(s.locks.Semaphore("gpu", 2))
	s.run("--slots 2 gpu -- LOCKKEEPER run --shared model -- printenv LOCKKEEPER_SLOT").Assert(t, 0, "1\n", "")
	// The variables that stand for the flags would turn the inner mutex into a shared lock.
	for _, variable := range []string{"LOCKKEEPER_RUN_SLOTS=2", "LOCKKEEPER_RUN_SHARED=true"} {
		s.run("--wait 0 gpu -- true", variable).Assert(t, 0, "", "")
		s.run("--wait 0 z -- LOCKKEEPER run --wait 0 z -- true", variable).Assert(t, cli.ExitTimeout, "", `"z" is held by`)
	}
}
