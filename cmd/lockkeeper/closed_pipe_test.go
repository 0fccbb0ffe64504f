package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A Go program dies when it writes to a broken pipe on standard output or error, unless it handles SIGPIPE. Its
// children inherit an ignored SIGPIPE, but not a handled one. See https://pkg.go.dev/os/signal#hdr-SIGPIPE.

// exitSIGPIPE is a shell's exit code for a command that was killed by SIGPIPE.
const exitSIGPIPE = 128 + int(syscall.SIGPIPE)

// startWithClosedPipe starts a command whose standard output and error go to a pipe that has no reader.
func startWithClosedPipe(t *testing.T, cmd *exec.Cmd) *clitest.Process {
	t.Helper()
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	defer writer.Close()
	require.NoError(t, reader.Close())

	cmd.Stdout, cmd.Stderr = writer, writer
	return clitest.StartCommand(t, cmd)
}

// waitWhileRunning waits for a condition, and fails if the process exits first.
func waitWhileRunning(p *clitest.Process, what string, isMet func() bool) {
	p.T.Helper()
	redistest.WaitFor(p.T, what, func() bool {
		select {
		case <-p.Exited:
			p.T.Fatalf("got %v, want the process to run until %s", p.Cmd.ProcessState, what)
		default:
		}

		return isMet()
	})
}

func TestRunOutlivesItsLogReader(t *testing.T) {
	t.Parallel()
	env := []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL()}

	for _, tt := range []struct {
		name, script string
		want         int
	}{
		{name: "run writes a warning", script: "sleep 600 & exit 7", want: 7},
		{name: "the command gets SIGPIPE", script: "exec yes", want: exitSIGPIPE},
	} {
		t.Run(tt.name, func(t *testing.T) {
			run := startWithClosedPipe(t, clitest.Command(t, env, "run", "--wait", "0", "--shell", tt.script, "x"))

			assert.Equal(t, run.WaitForExit(), tt.want)
		})
	}
}

func TestSchedulerOutlivesItsLogReader(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"text", "json"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			env := []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL()}
			codes := filepath.Join(t.TempDir(), "codes")
			file := clitest.WriteFile(t, "s.yaml", "schedule: s\njobs:\n  - name: a\n    every: 100ms\n"+
				"    shell: echo out; echo err >&2; (yes; echo $? >>"+codes+") | head -1\n")

			scheduler := startWithClosedPipe(t, clitest.Command(t, env, "schedule", "run", "-f", file, "--log-format", format))

			waitWhileRunning(scheduler, "the job has run twice", func() bool {
				text, _ := os.ReadFile(codes) // missing until the first run
				return strings.Count(string(text), "\n") >= 2
			})
			scheduler.Stop()
			assert.Equal(t, strings.Fields(clitest.ReadFile(t, codes))[0], "141", "the job's own pipeline must get SIGPIPE")
		})
	}
}

func TestFlushWorkerOutlivesItsLogReader(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	file, _ := clitest.PlayersFile(t)

	worker := startWithClosedPipe(t, clitest.Command(t, nil, "flush", "run", "--migrate", "-f", file, "--redis", server.URL()))

	waitWhileRunning(worker, "it is active", func() bool {
		return strings.Contains(clitest.Run(t, "ls", "--redis", server.URL()).Stdout, "players")
	})
	worker.Stop()
}

func TestServeOutlivesItsLogReader(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)

	serve := startWithClosedPipe(t, clitest.Command(t, nil, "serve", "--listen", "127.0.0.1:0", "--redis", server.URL()))

	waitWhileRunning(serve, "it reads from Redis", func() bool { return server.Commands(t)["scan"] > 0 })
	serve.Stop()
}

func TestPrintingCommandsEndWithTheirReader(t *testing.T) {
	t.Parallel()
	env := []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL()}

	for _, args := range []string{"ls --json", "run --help", "serve user ann --token"} {
		t.Run(args, func(t *testing.T) {
			p := startWithClosedPipe(t, clitest.Command(t, env, strings.Fields(args)...))

			p.WaitForExit()

			assert.Equal(t, p.Cmd.ProcessState.String(), "signal: broken pipe")
		})
	}
}
