package binarytest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// AsProgram is the variable that makes the test binary run as lockkeeper.
const AsProgram = "LOCKKEEPER_TEST_AS_PROGRAM"

// BinaryPath is the variable with the path of the program. Without it, the test binary runs as the program.
const BinaryPath = "LOCKKEEPER_TEST_BINARY"

// A Result is the exit code and the output of a run.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// Command prepares a lockkeeper process with the NAME=VALUE pairs in env. It inherits the test's environment, except
// for LOCKKEEPER_* and GOGC, which disables a worker's memory limit. Its default Redis address refuses connections,
// so that it doesn't reach a local server by accident.
func Command(t *testing.T, env []string, args ...string) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)

	cmd := exec.Command(cmp.Or(os.Getenv(BinaryPath), self), args...)
	for _, line := range os.Environ() {
		if !strings.HasPrefix(line, "LOCKKEEPER_") && !strings.HasPrefix(line, "GOGC=") {
			cmd.Env = append(cmd.Env, line)
		}
	}

	// By default, the race detector delays the end of every process by a second.
	cmd.Env = append(append(cmd.Env, AsProgram+"=1", "GORACE=atexit_sleep_ms=0", "LOCKKEEPER_REDIS=redis://"+ClosedAddr()), env...)
	return cmd
}

// RunCommand runs cmd to completion.
func RunCommand(t *testing.T, cmd *exec.Cmd) Result {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}

	return Result{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// Assert checks the exit code, and that stdout and stderr contain the given substrings.
func (r Result) Assert(t *testing.T, code int, inStdout, inStderr string) {
	t.Helper()
	if r.Code != code || !strings.Contains(r.Stdout, inStdout) || !strings.Contains(r.Stderr, inStderr) {
		t.Errorf("exit code %d, want %d\nstdout, want %q:\n%s\nstderr, want %q:\n%s", r.Code, code, inStdout, r.Stdout, inStderr, r.Stderr)
	}
}

// ClosedAddr returns an address that refuses connections. This process keeps the port, so no other one can listen there.
var ClosedAddr = sync.OnceValue(func() string {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
		err = syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	}

	addr, nameErr := syscall.Getsockname(fd)
	if err := errors.Join(err, nameErr); err != nil {
		panic(err)
	}

	return fmt.Sprint("127.0.0.1:", addr.(*syscall.SockaddrInet4).Port)
})
