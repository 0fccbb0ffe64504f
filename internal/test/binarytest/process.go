package binarytest

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A Process is the program in the background.
type Process struct {
	T      *testing.T
	Cmd    *exec.Cmd
	Exited chan struct{}

	stderr SyncBuffer
}

// Start starts the program in the background, and kills it at the end of the test.
func Start(t *testing.T, env []string, args ...string) *Process {
	t.Helper()
	return StartCommand(t, Command(t, env, args...))
}

// StartCommand starts a command in the background, and kills it at the end of the test.
func StartCommand(t *testing.T, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{T: t, Cmd: cmd, Exited: make(chan struct{})}
	if cmd.Stderr == nil {
		cmd.Stderr = &p.stderr
	}

	require.NoError(t, p.Cmd.Start())

	go func() {
		_ = p.Cmd.Wait() // ProcessState has the exit code
		close(p.Exited)
	}()
	t.Cleanup(func() {
		_ = p.Cmd.Process.Kill() // it fails if the process has ended
		<-p.Exited
		if t.Failed() {
			t.Logf("standard error of %q:\n%s", cmd.Args, p.Stderr())
		}
	})

	return p
}

// Stderr returns the standard error of the process until now.
func (p *Process) Stderr() string { return p.stderr.String() }

// WaitForLog waits until stderr contains text.
func (p *Process) WaitForLog(text string) {
	p.T.Helper()
	redistest.WaitFor(p.T, "the process logs "+text, func() bool {
		return p.hasExited() || strings.Contains(p.Stderr(), text)
	})

	if !strings.Contains(p.Stderr(), text) {
		p.T.Fatalf("the process exited, want it to log %q first", text)
	}
}

// AssertLogged checks that stderr already contains text.
func (p *Process) AssertLogged(t *testing.T, text string) {
	t.Helper()
	if !strings.Contains(p.Stderr(), text) {
		t.Errorf("got log:\n%s\nwant it to contain %q", p.Stderr(), text)
	}
}

// SignalAndWait sends a signal, waits for the process to end, and returns its exit code.
func (p *Process) SignalAndWait(sig syscall.Signal) int {
	p.T.Helper()
	p.SendSignal(sig)
	return p.WaitForExit()
}

// SendSignal sends a signal, and does not wait for its effect.
func (p *Process) SendSignal(sig syscall.Signal) {
	p.T.Helper()
	require.NoError(p.T, p.Cmd.Process.Signal(sig))
}

// Stop sends SIGTERM, and checks that the process ends with the exit code 0.
func (p *Process) Stop() {
	p.T.Helper()
	if code := p.SignalAndWait(syscall.SIGTERM); code != 0 {
		p.T.Errorf("got exit code %d after SIGTERM, want 0", code)
	}
}

// WaitForExit waits for the process to end and returns its exit code.
func (p *Process) WaitForExit() int {
	p.T.Helper()
	redistest.WaitFor(p.T, "the process ends", p.hasExited)
	return p.Cmd.ProcessState.ExitCode()
}

func (p *Process) hasExited() bool {
	select {
	case <-p.Exited:
		return true
	default:
		return false
	}
}
