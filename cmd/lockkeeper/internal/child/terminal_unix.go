//go:build unix

package child

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// A terminal is this process's controlling terminal. Only its foreground process group can read from it and
// receives Ctrl-C and Ctrl-Z. The shell puts our group in the foreground, and we do the same for the command's.
type terminal struct {
	file  *os.File
	modes *term.State    // the original modes, to be restored
	ours  int            // our process group
	stops chan os.Signal // receives Ctrl-Z while we are in the foreground

	wasPaused bool // the command's latest stop was a SIGSTOP that didn't suspend this process
}

// openTerminal returns nil if there is no controlling terminal, as under cron.
func openTerminal() *terminal {
	file, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return nil
	}

	t := &terminal{file: file, ours: syscall.Getpgrp(), stops: make(chan os.Signal, 1)}
	t.modes, _ = term.GetState(int(file.Fd())) // nil: none to restore
	signal.Notify(t.stops, syscall.SIGTSTP)
	return t
}

// isInteractive reports whether the command's standard input and output are both terminals. In a pipeline, another
// process may need the terminal, so the command only gets it when it tries to read.
func (c *Command) isInteractive() bool {
	for _, stream := range []any{c.Stdin, c.Stdout} {
		file, ok := stream.(*os.File)
		if !ok || !term.IsTerminal(int(file.Fd())) {
			return false
		}
	}

	return true
}

// foreground returns the foreground process group, or 0.
func (t *terminal) foreground() int {
	group, err := unix.IoctlGetInt(int(t.file.Fd()), unix.TIOCGPGRP)
	if err != nil {
		return 0
	}

	return group
}

// pass moves a group to the foreground, provided that from is the current foreground group.
func (t *terminal) pass(from, to int) bool {
	return t.foreground() == from && unix.IoctlSetPointerInt(int(t.file.Fd()), unix.TIOCSPGRP, to) == nil
}

// close reclaims the terminal after the command has exited. If a signal killed the command, close also restores the
// terminal modes on its behalf.
func (t *terminal) close(group, code int) {
	if t == nil {
		return
	}

	had := t.pass(group, t.ours)
	if had && code > 128 && t.modes != nil {
		_ = term.Restore(int(t.file.Fd()), t.modes)
	}

	if had && code == CodeInterrupted {
		_ = syscall.Kill(0, syscall.SIGINT) // propagate Ctrl-C to the calling script
	}

	signal.Stop(t.stops)
	_ = t.file.Close()
}

// signalDelay is how long to wait for a signal that this process sent to itself to take effect. If a stop signal
// has no effect, there is no shell that could resume the process.
const signalDelay = 100 * time.Millisecond

// handleCtrlZ forwards a Ctrl-Z that this process has received instead of the command.
func (s *supervisor) handleCtrlZ(ctx context.Context) {
	isPaused := s.group.terminal.wasPaused && s.group.isStopped()
	s.group.signal(syscall.SIGTSTP)
	if isPaused { // it can't stop a second time
		s.handleStop(ctx, syscall.SIGTSTP)
	}
}

// handleStop reacts to the signal that has stopped the command.
func (s *supervisor) handleStop(ctx context.Context, sig syscall.Signal) {
	if s.terminating { // it is killed after the grace period
		return
	}

	g, t := s.group, s.group.terminal
	needsTerminal := sig == syscall.SIGTTIN || sig == syscall.SIGTTOU
	if t == nil { // any other stop is a pause, which its sender will end
		if needsTerminal && s.Prompted != nil {
			s.Prompted()
			s.interrupt()
		}

		return
	}

	// A SIGSTOP usually comes from an operator or a tool that will resume only the command, so keep supervising it,
	// and take over the keyboard. However, a program that handles Ctrl-Z may use SIGSTOP to suspend itself.
	t.wasPaused = sig == syscall.SIGSTOP && !g.mayHandleCtrlZ()
	if t.wasPaused {
		t.pass(g.id, t.ours)
		return
	}

	if needsTerminal && (t.foreground() == g.id || t.pass(t.ours, g.id)) {
		g.signal(syscall.SIGCONT)
		return
	}

	// Either the user pressed Ctrl-Z, or we are in the background.
	had := t.pass(g.id, t.ours)
	s.suspend()
	if ctx.Err() != nil {
		g.includeDetached()
		g.kill() // before it does anything more
		return
	}

	if had || needsTerminal {
		t.pass(t.ours, g.id)
	}

	g.signal(syscall.SIGCONT)
}

// suspend stops our whole process group, including any calling script, as the shell expects. It returns when we are
// resumed.
func (s *supervisor) suspend() {
	for _, pid := range s.group.others() { // the terminal doesn't stop these, and we can't supervise them while suspended
		_ = syscall.Kill(pid, syscall.SIGSTOP)
	}

	if s.KillDeadline != nil { // someone may resume the command without us
		cancel := s.group.killLater(s.KillDeadline())
		defer cancel()
	}

	_ = syscall.Kill(0, syscall.SIGTTIN) // not SIGTSTP, which we catch
	time.Sleep(signalDelay)
}

func notifyCtrlZ(signals chan<- os.Signal) { signal.Notify(signals, syscall.SIGTSTP) }

// stopSelf stops this process, and returns when it is resumed. The terminal has already stopped the rest of our group.
func stopSelf() {
	_ = syscall.Kill(syscall.Getpid(), syscall.SIGTTIN) // not SIGTSTP, which we catch
	time.Sleep(signalDelay)
}

// Interrupt kills this process with SIGINT. Call it after Ctrl-C has killed a command, so that the calling shell
// also aborts its loop or script. It returns if there is no terminal or the signal has no effect.
func Interrupt() {
	file, err := os.Open("/dev/tty")
	if err != nil {
		return
	}

	_ = file.Close()
	signal.Reset(syscall.SIGINT)
	_ = syscall.Kill(syscall.Getpid(), syscall.SIGINT)
	time.Sleep(signalDelay)
}
