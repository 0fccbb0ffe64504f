package runcmd

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// Process states in /proc/PID/stat.
const (
	stateStopped = "T"
	stateZombie  = "Z"
)

const (
	// printPID is a script that prints its process ID after reading a line, which shows that it has the terminal.
	printPID = `echo "press" "enter"; read line; echo "pid" "is" $$`

	// greeter then greets the first name that it reads.
	greeter = printPID + `; until read name; do :; done; echo hello $name`
)

// readPID returns the process ID of a command that begins with printPID.
func readPID(t *testing.T, terminal *clitest.Terminal) int {
	t.Helper()
	terminal.WaitForOutput("press enter")
	terminal.Type("\n")
	terminal.WaitForOutput("pid is ")
	pid, err := strconv.Atoi(terminal.WaitForOutput("\r\n"))
	require.NoError(t, err)
	return pid
}

func hasState(pid int, state string) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // empty if the process is gone
	return strings.Contains(string(stat), ") "+state+" ")
}

// pauseCommand stops a command from outside its terminal, and waits until run has taken the terminal from it.
func pauseCommand(t *testing.T, pid int) {
	t.Helper()
	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	redistest.WaitFor(t, "the command is stopped and in the background", func() bool {
		const foregroundGroup = 7
		stat := clitest.ReadFile(t, fmt.Sprintf("/proc/%d/stat", pid))
		return hasState(pid, stateStopped) && strings.Fields(stat)[foregroundGroup] != strconv.Itoa(pid)
	})
}

func TestRunKeepsSupervisingAfterSIGSTOP(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	terminal := clitest.NewTerminal(t, server)
	terminal.Type("$run x -- sh -c '" + greeter + "'; echo code=$?\n")
	pid := readPID(t, terminal)

	pauseCommand(t, pid)
	require.NoError(t, syscall.Kill(pid, syscall.SIGCONT))
	terminal.Type("Ann\n")

	assert.NotContains(t, terminal.WaitForOutput("hello Ann\r\n"), "Stopped")
	terminal.WaitForOutput("code=0")
	assert.False(t, isHeld(t, server, "x"), "run must release the lock")
}

func TestOnlyTerminationSignalsResumeCommandAfterSIGSTOP(t *testing.T) {
	t.Parallel()
	for name, sig := range map[string]syscall.Signal{"SIGINT": syscall.SIGINT, "SIGTERM": syscall.SIGTERM} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			terminal := clitest.NewTerminal(t, server)
			const script = `trap : HUP USR1; trap "exit 3" INT TERM; ` + printPID + "; while :; do :; done"
			terminal.Type("$run x -- sh -c '" + script + "'; echo code=$?\n")
			pid := readPID(t, terminal)
			pauseCommand(t, pid)
			const parentField = 3
			run, err := strconv.Atoi(strings.Fields(clitest.ReadFile(t, fmt.Sprintf("/proc/%d/stat", pid)))[parentField])
			require.NoError(t, err)

			require.NoError(t, syscall.Kill(run, syscall.SIGHUP))
			require.NoError(t, syscall.Kill(run, syscall.SIGUSR1))
			redistest.WaitFor(t, "both signals are pending, because the command is still stopped", func() bool {
				pending := fmt.Sprintf("ShdPnd:\t%016x", 1<<(syscall.SIGHUP-1)|1<<(syscall.SIGUSR1-1))
				return strings.Contains(clitest.ReadFile(t, fmt.Sprintf("/proc/%d/status", pid)), pending)
			})
			require.NoError(t, syscall.Kill(run, sig))

			terminal.WaitForOutput("code=3")
			assert.False(t, isHeld(t, server, "x"), "run must release the lock")
		})
	}
}

func TestCtrlZAndFgResumeCommandAfterSIGSTOP(t *testing.T) {
	t.Parallel()
	terminal := clitest.NewTerminal(t, redistest.Start(t))
	terminal.Type("$run x -- sh -c '" + greeter + "'\n")
	pauseCommand(t, readPID(t, terminal))

	terminal.Type(clitest.CtrlZ)
	terminal.WaitForOutput("Stopped")
	terminal.WaitForOutput("ready> ")
	terminal.Type("fg\n")
	terminal.WaitForOutput("hello $name'")
	terminal.Type("Ann\n")

	terminal.WaitForOutput("hello Ann\r\n")
}

// Full-screen programs catch SIGTSTP to restore the terminal, and some then stop themselves with SIGSTOP.
func TestCtrlZSuspendsCommandThatStopsItself(t *testing.T) {
	t.Parallel()
	terminal := clitest.NewTerminal(t, redistest.Start(t))
	terminal.Type(`$run x -- sh -c 'trap "kill -STOP $$" TSTP; ` + greeter + "'\n")
	readPID(t, terminal)

	terminal.Type(clitest.CtrlZ)
	terminal.WaitForOutput("Stopped")
	terminal.WaitForOutput("ready> ")
	terminal.Type("fg\n")
	terminal.WaitForOutput("hello $name'")
	terminal.Type("Ann\n")

	terminal.WaitForOutput("hello Ann\r\n")
}

func TestCommandResumedWithoutRunIsKilled(t *testing.T) {
	testcost.Long(t, "the tests that wait for a whole TTL")
	t.Parallel()
	terminal := clitest.NewTerminal(t, redistest.Start(t))
	terminal.Type("$run --ttl 10s x -- sh -c '" + printPID + "; exec sleep 600'\n")
	pid := readPID(t, terminal)
	terminal.Type(clitest.CtrlZ)
	terminal.WaitForOutput("Stopped")

	require.NoError(t, syscall.Kill(pid, syscall.SIGCONT))

	redistest.WaitFor(t, "the command is killed", func() bool { return hasState(pid, stateZombie) })
	terminal.Type("fg; echo code=$?\n")
	terminal.WaitForOutput("code=76")
}
