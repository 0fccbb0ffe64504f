//go:build unix

package child

import (
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// A terminal is the controlling terminal of this process. One process group at a time has it:
// it may read, and gets what Ctrl-C and Ctrl-Z send. The shell gives it to our group, and we
// give it to that of the command.
type terminal struct {
	file  *os.File
	modes *term.State    // as the shell has left them
	ours  int            // our process group
	stops chan os.Signal // Ctrl-Z, when it comes to us
}

// openTerminal returns nil if there is none, as under cron.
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

// isInteractive reports whether the command reads from a terminal and writes to it. In a
// pipeline another process may need the terminal: there it has to ask for it, by reading.
func (c *Command) isInteractive() bool {
	for _, stream := range []any{c.Stdin, c.Stdout} {
		file, ok := stream.(*os.File)
		if !ok || !term.IsTerminal(int(file.Fd())) {
			return false
		}
	}

	return true
}

// has returns the group that has the terminal, or 0.
func (t *terminal) has() int {
	group, err := unix.IoctlGetInt(int(t.file.Fd()), unix.TIOCGPGRP)
	if err != nil {
		return 0
	}

	return group
}

// pass gives the terminal from one group to another, if the first one has it.
func (t *terminal) pass(from, to int) bool {
	return t.has() == from && unix.IoctlSetPointerInt(int(t.file.Fd()), unix.TIOCSPGRP, to) == nil
}

// close takes the terminal back when a command has ended. It restores the modes, since a command that
// was killed can't have done so.
func (t *terminal) close(group, code int) {
	if t == nil {
		return
	}

	had := t.pass(group, t.ours)
	if had && code > 128 && t.modes != nil {
		_ = term.Restore(int(t.file.Fd()), t.modes)
	}

	if had && code == CodeInterrupted {
		_ = syscall.Kill(0, syscall.SIGINT) // Ctrl-C is also for the script that has started us
	}

	signal.Stop(t.stops)
	_ = t.file.Close()
}

// standstill is how long it takes at most until this process stands still after it has told
// its group to stop. If it does not, there is no shell that would continue it.
const standstill = 100 * time.Millisecond

// stopped goes on after the command has stopped. over says whether it has to end.
func (t *terminal) stopped(g *group, sig syscall.Signal, over func() bool) {
	asks := sig == syscall.SIGTTIN || sig == syscall.SIGTTOU
	if asks && (t.has() == g.id || t.pass(t.ours, g.id)) {
		g.signal(syscall.SIGCONT)
		return
	}

	// It was Ctrl-Z, or we are in the background. Our whole group stops, as a shell expects it:
	// a script that has started us as well. SIGTTIN does what SIGTSTP would, if we did not
	// listen for that.
	for _, pid := range g.others() { // the terminal does not stop those, and we can't guard them now
		_ = syscall.Kill(pid, syscall.SIGSTOP)
	}

	had := t.pass(g.id, t.ours)
	_ = syscall.Kill(0, syscall.SIGTTIN)
	time.Sleep(standstill)
	if over() {
		g.includeDetached()
		g.kill() // before it does anything more
		return
	}

	if had || asks {
		t.pass(t.ours, g.id)
	}

	g.signal(syscall.SIGCONT)
}

// Interrupt ends this process as Ctrl-C does, for a command that was ended by it: so shells
// know that a loop or script is to end as well. It returns if there is no terminal, or if
// nothing ends this process.
func Interrupt() {
	file, err := os.Open("/dev/tty")
	if err != nil {
		return
	}

	_ = file.Close()
	signal.Reset(syscall.SIGINT)
	_ = syscall.Kill(syscall.Getpid(), syscall.SIGINT)
	time.Sleep(standstill)
}
