package clitest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
)

// AsProgram is the variable that makes the test binary run as lockkeeper.
const AsProgram = "LOCKKEEPER_TEST_AS_PROGRAM"

// ClockAhead is the variable that sets the program's wall clock ahead, by a duration such as 1h.
const ClockAhead = "LOCKKEEPER_TEST_CLOCK_AHEAD"

// tested is lockkeeper with only the commands that the package tests.
var tested cli.Program

// Main runs the tests of a package, or if AsProgram is set, lockkeeper with these commands. Call it in TestMain.
func Main(m *testing.M, sections ...cli.Section) {
	p := cli.Program{Sections: sections}
	tested = p
	switch ahead := os.Getenv(ClockAhead); {
	case os.Getenv(AsProgram) == "":
		redistest.DefaultSignals()
		logging.Disable() // as main does
		os.Exit(m.Run())
	case ahead == "":
		os.Exit(p.Main())
	default:
		d, err := time.ParseDuration(ahead)
		if err != nil {
			panic(err)
		}
		p.Clock = func() time.Time { return time.Now().Add(d) }
		os.Exit(p.Main())
	}
}

// A Result is the exit code and the output of a run.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// Command prepares a run of the program. env has lines NAME=VALUE. The program inherits the variables of the test,
// except those of lockkeeper. Its default Redis is one that refuses connections, and not that of this machine.
func Command(t *testing.T, env []string, args ...string) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self, args...)
	for _, line := range os.Environ() {
		if !strings.HasPrefix(line, "LOCKKEEPER_") {
			cmd.Env = append(cmd.Env, line)
		}
	}
	// By default, the race detector delays the end of every process by a second.
	cmd.Env = append(append(cmd.Env, AsProgram+"=1", "GORACE=atexit_sleep_ms=0", "LOCKKEEPER_REDIS=redis://"+ClosedAddr()), env...)
	return cmd
}

// Finish runs a command to its end.
func Finish(t *testing.T, cmd *exec.Cmd) Result {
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

// Run runs the program to its end.
func Run(t *testing.T, args ...string) Result {
	t.Helper()
	return RunIn(t, nil, args...)
}

// RunIn runs the program to its end, with more variables. It calls the program as a function, which is much quicker
// than a process. The commands run and demo need a process, because they start others and handle signals.
func RunIn(t *testing.T, env []string, args ...string) Result {
	t.Helper()
	if slices.Contains(args, "run") || slices.Contains(args, "demo") {
		return Finish(t, Command(t, env, args...))
	}
	return Call(t.Context(), t, env, args...)
}

// Call calls the program as a function. The end of ctx has the effect of Ctrl-C.
func Call(ctx context.Context, t *testing.T, env []string, args ...string) Result {
	t.Helper()
	cmd := Command(t, env, args...)
	var stdout, stderr bytes.Buffer
	code := tested.Run(ctx, cmd.Args[1:], strings.NewReader(""), &stdout, &stderr, cmd.Env)
	return Result{code, stdout.String(), stderr.String()}
}

// Want checks the exit code, and that the output has these texts.
func (r Result) Want(t *testing.T, code int, inStdout, inStderr string) {
	t.Helper()
	if r.Code != code || !strings.Contains(r.Stdout, inStdout) || !strings.Contains(r.Stderr, inStderr) {
		t.Errorf("exit code %d, want %d\nstdout, want %q:\n%s\nstderr, want %q:\n%s", r.Code, code, inStdout, r.Stdout, inStderr, r.Stderr)
	}
}

// SkipIfShort leaves a test to make test-all. what names the test's kind, such as "the upgrades".
func SkipIfShort(t *testing.T, what string) {
	t.Helper()
	if testing.Short() {
		t.Skip("make test-all runs " + what)
	}
}

// NeedProgram returns the path of a program. Without it the test is skipped, or fails if CI=true.
func NeedProgram(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		skipOutsideCI(t, err.Error())
	}
	return path
}

func skipOutsideCI(t *testing.T, reason string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatal(reason)
	}
	t.Skip(reason)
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
