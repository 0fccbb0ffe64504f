package schedulecmd

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// suspendDuringRun starts a scheduler in a terminal, triggers the job "work", and presses Ctrl-Z when it has written "began".
func (f *fleet) suspendDuringRun() *clitest.Terminal {
	f.t.Helper()
	terminal := clitest.NewTerminal(f.t, f.server)
	terminal.Type("sh -c 'echo pid $((0 + $$)); exec ${run% run} schedule run -f " + f.file + "'\n")
	terminal.WaitForOutput("\npid ")
	pid, err := strconv.Atoi(terminal.WaitForOutput("\r\n"))
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGKILL) })
	f.waitForStatus("the scheduler has registered", func(s *status) bool { return len(s.Processes) > 0 })
	f.schedule("trigger work").Assert(f.t, cli.ExitOK, "", "")
	f.waitForOutput("began")

	terminal.Type(clitest.CtrlZ)
	terminal.WaitForOutput("Stopped")
	return terminal
}

func isRunning(pid string) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%s/stat", pid))
	return err == nil && !strings.Contains(string(stat), ") Z ")
}

func TestSuspendedSchedulersJobIsKilledBeforeItsLockExpires(t *testing.T) {
	testcost.Long(t, "the tests that wait for a whole TTL")
	t.Parallel()
	const (
		// A process that starts its own session after Ctrl-Z can't be found, so the script waits for that session.
		detached = "setsid sh -c 'touch OUT.detached; exec sleep 600' & echo $! >> OUT; until [ -e OUT.detached ]; do sleep 0.1; done; "
		late     = "timeout 600 sleep 600 & echo $! >> OUT; " // in a process group that doesn't exist at Ctrl-Z
		script   = "echo $$ >> OUT; " + detached + "echo began >> OUT; until [ -e OUT.go ]; do sleep 0.1; done; " + late + "echo ready >> OUT; wait"
	)
	f := newFleet(t, `  - {name: work, every: 24h, shell: "`+script+`"}
ttl: 20s
`)
	terminal := f.suspendDuringRun()
	f.touch(".go")
	f.waitForOutput("ready")

	const lockKey = "lockkeeper:schedule:{nightly/work}"
	redistest.WaitFor(t, "the lock is free", func() bool { return !keyExists(t, f.server, lockKey) })

	lines := f.outputLines()
	for name, pid := range map[string]string{"command": lines[0], "detached process": lines[1], "late process": lines[3]} {
		assert.False(t, isRunning(pid), name, "outlived the lock")
	}
	terminal.Type("fg\n")
	terminal.WaitForOutput("its lock was lost")
}

func TestRunSurvivesShortSuspension(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - {name: work, every: 24h, shell: "echo began >> OUT; until [ -e OUT.go ]; do sleep 0.1; done"}
ttl: 1h
`)
	terminal := f.suspendDuringRun()

	terminal.Type("bg\n")
	f.touch(".go")

	f.waitForStatus("the run has succeeded", func(s *status) bool { return s.Jobs[0].Succeeded != nil })
}
