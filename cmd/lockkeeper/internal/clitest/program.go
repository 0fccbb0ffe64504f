package clitest

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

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
		os.Exit(runWithFakeCrontab(m))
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

// Run runs the program to completion.
func Run(t *testing.T, args ...string) Result {
	t.Helper()
	return RunWithEnv(t, nil, args...)
}

// RunWithEnv is like Run with extra environment variables. It runs in-process for speed, except for run and demo,
// which start child processes and handle signals.
func RunWithEnv(t *testing.T, env []string, args ...string) Result {
	t.Helper()
	if slices.Contains(args, "run") || slices.Contains(args, "demo") {
		return RunCommand(t, Command(t, env, args...))
	}

	return Call(t.Context(), t, env, args...)
}

// Call runs the program in-process. Canceling ctx acts like Ctrl-C.
func Call(ctx context.Context, t *testing.T, env []string, args ...string) Result {
	t.Helper()
	cmd := Command(t, env, args...)
	var stdout, stderr SyncBuffer
	code := tested.Run(ctx, cmd.Args[1:], strings.NewReader(""), &stdout, &stderr, cmd.Env)
	return Result{Code: code, Stdout: stdout.String(), Stderr: stderr.String()}
}
