//go:build unix

package child

import (
	"os"
	"os/exec"
	"os/signal"
	"os/user"
	"strconv"
	"syscall"
)

// A group is a started command's process group, plus its descendants in other groups. Its ID is the command's PID.
type group struct {
	id       int
	mark     string       // see Command.Mark
	known    map[int]bool // descendants found by the last scan
	guard    *guard       // nil where there is no shell
	terminal *terminal    // nil if the command does not get one

	isTerminating bool         // descendants in other sessions are included
	sessions      map[int]bool // the descendants' sessions, as of the last scan of all sessions

	exited chan int            // receives the command's exit code
	halted chan syscall.Signal // receives the signal that suspended the command
	keys   <-chan os.Signal    // receives Ctrl-Z signals to forward to the group
}

// credentialOf returns the credentials for running a command as u, or nil if u is nil.
func credentialOf(u *user.User) (*syscall.Credential, error) {
	if u == nil {
		return nil, nil
	}

	groups, err := u.GroupIds()
	if err != nil {
		return nil, err
	}

	ids := make([]uint32, 0, len(groups)+2)
	for _, text := range append([]string{u.Uid, u.Gid}, groups...) {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return nil, err
		}

		ids = append(ids, uint32(id))
	}

	return &syscall.Credential{Uid: ids[0], Gid: ids[1], Groups: ids[2:]}, nil
}

// startGroup starts cmd as the leader of a new group.
func (c *Command) startGroup(cmd *exec.Cmd) (*group, error) {
	credential, err := credentialOf(c.User)
	if err != nil {
		return nil, err
	}

	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: credential}
	dieWithParent(cmd.SysProcAttr)
	adopt()
	g := &group{mark: c.Mark, guard: startGuard(c.Mark), exited: make(chan int, 1), halted: make(chan syscall.Signal)}
	if c.Terminal {
		g.terminal = openTerminal() // before Start, so that Ctrl-Z can't suspend us while the command runs
	}

	if err := cmd.Start(); err != nil {
		g.guard.send("") // no group
		g.guard.dismiss()
		g.terminal.close(0, 0)
		return nil, err
	}

	g.id = cmd.Process.Pid
	g.guard.send(strconv.Itoa(g.id))
	if t := g.terminal; t != nil {
		g.keys = t.stops
		signal.Ignore(syscall.SIGTTOU) // lets us reclaim the terminal; after Start, so it isn't inherited
		if c.isInteractive() {
			t.pass(t.ours, g.id)
		}
	}

	go g.wait() // returns when the command exits, which supervise waits for
	return g, nil
}

// wait waits for the command to exit. It also reports when the command is suspended.
func (g *group) wait() {
	for {
		var status syscall.WaitStatus
		_, err := syscall.Wait4(g.id, &status, syscall.WUNTRACED, nil)
		switch {
		case err == syscall.EINTR:
			continue
		case err != nil: // reaped elsewhere in this process
			g.exited <- CodeCannotRun
		case status.Stopped():
			g.halted <- status.StopSignal()
			continue
		case status.Continued(): // how package syscall reports SIGSTOP on macOS and BSD
			g.halted <- syscall.SIGSTOP
			continue
		case status.Signaled():
			g.exited <- 128 + int(status.Signal())
		default:
			g.exited <- status.ExitStatus()
		}

		return
	}
}

// includeDetached extends termination to the command's descendants in other sessions.
func (g *group) includeDetached() { g.isTerminating = true }

// gone reports whether all processes of the group have exited, and reaps adopted ones. Call it only after the
// command itself has exited.
func (g *group) gone() bool {
	for {
		pid, err := syscall.Wait4(-g.id, nil, syscall.WNOHANG, nil)
		if err == syscall.EINTR || err == nil && pid > 0 {
			continue
		}

		hasRunningChild := err == nil
		isEmpty := syscall.Kill(-g.id, 0) == syscall.ESRCH || !hasRunningChild && g.hasOnlyZombies()
		return isEmpty && len(g.others()) == 0
	}
}

// release lets the group outlive this process.
func (g *group) release() {
	g.guard.dismiss()
	g.guard = nil
}

// close dismisses the guard and reclaims the terminal. code is the command's exit code.
func (g *group) close(code int) {
	g.guard.dismiss()
	g.terminal.close(g.id, code)
}
