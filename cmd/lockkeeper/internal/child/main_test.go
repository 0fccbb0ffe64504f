//go:build unix

package child_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// asParent makes the test binary a process that runs a shell script as a child.
const asParent = "LOCKKEEPER_TEST_AS_PARENT"

// withoutMark runs that child without a mark.
const withoutMark = "LOCKKEEPER_TEST_WITHOUT_MARK"

// That process calls Run on its main thread, which is otherwise a matter of chance.
func init() {
	if os.Getenv(asParent) != "" {
		runtime.LockOSThread()
	}
}

func TestMain(m *testing.M) {
	if script := os.Getenv(asParent); script != "" {
		command := markedShell(script, nil)
		if os.Getenv(withoutMark) != "" {
			command.Mark = ""
		}
		code, err := command.Run(context.Background())
		fmt.Fprintln(os.Stderr, code, err)
		os.Exit(code)
	}
	redistest.DefaultSignals()
	os.Exit(m.Run())
}

// On Linux, the kernel kills the command itself even if the guard is gone.
func TestCommandDiesWithKilledParent(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	scripts := map[string]string{"guard": "sh -c 'echo $$ >%s; exec sleep 600' & wait"}
	if _, err := exec.LookPath("pkill"); err == nil && runtime.GOOS == "linux" {
		scripts["system"] = "until pkill -KILL -P $PPID -f 'read [e]nded'; do :; done; echo $$ >%s; exec sleep 600"
	}
	if _, err := exec.LookPath("timeout"); err == nil && runtime.GOOS == "linux" {
		scripts["another group"] = "timeout 600 sh -c 'echo $$ >%s; exec sleep 600' & wait"
	}

	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			path, readPID := newPIDPipe(t)
			parent := exec.Command(self)
			parent.Env = append(os.Environ(), asParent+"="+fmt.Sprintf(script, path))
			require.NoError(t, parent.Start())
			pid := readPID()

			require.NoError(t, parent.Process.Signal(syscall.SIGKILL))
			_ = parent.Wait() // it was killed

			waitForExit(t, pid)
		})
	}
}

// Linux lists orphans among the children of the main thread, so a command there would be reaped as one of them.
func TestCommandIsNotAChildOfTheMainThread(t *testing.T) {
	if _, err := os.Stat("/proc/thread-self/children"); err != nil {
		t.Skip("optional: /proc doesn't list the children of a thread")
	}
	self, err := os.Executable()
	require.NoError(t, err)
	parent := exec.Command(self)
	parent.Env = append(os.Environ(), asParent+"=! grep -qw $$ /proc/$PPID/task/$PPID/children")

	out, err := parent.CombinedOutput()

	require.NoError(t, err, string(out))
}
