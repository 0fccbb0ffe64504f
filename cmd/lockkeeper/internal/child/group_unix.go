//go:build unix

package child

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"os/user"
	"strconv"
	"syscall"
)

// A group is the process group of a started command, whose process ID it has, together with the command's
// kin outside of the group.
type group struct {
	id       int
	mark     string       // see Command.Mark
	known    map[int]bool // the kin at the last look
	guard    *guard       // nil where there is no shell
	terminal *terminal    // nil if the command does not get one

	isToldToEnd bool         // so descendants in other sessions are kin too
	sessions    map[int]bool // of the descendants, at the last look into all sessions

	exited chan int            // gets the exit code of the command
	halted chan syscall.Signal // gets the signal that has stopped the command, if it has a terminal
	keys   <-chan os.Signal    // Ctrl-Z for the group that this process got
}

// credentialOf returns what a command needs to run as a user, or nil for the user of this process.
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

// start starts a command as the leader of a new group.
func start(cmd *exec.Cmd, as *syscall.Credential, mark string, interactive, terminal bool) (*group, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: as}
	dieWithUs(cmd.SysProcAttr)
	adopt()
	g := &group{mark: mark, guard: startGuard(mark), exited: make(chan int, 1), halted: make(chan syscall.Signal)}
	if terminal {
		g.terminal = openTerminal() // before: Ctrl-Z must not stop us and leave the command running
	}

	if err := cmd.Start(); err != nil {
		g.guard.tell("") // no group
		g.guard.dismiss()
		g.terminal.close(0, 0)
		return nil, err
	}

	g.id = cmd.Process.Pid
	g.guard.tell(strconv.Itoa(g.id))
	options := 0
	if t := g.terminal; t != nil {
		options = syscall.WUNTRACED
		g.keys = t.stops
		signal.Ignore(syscall.SIGTTOU) // so that we can take the terminal back; the command is started
		if interactive {
			t.pass(t.ours, g.id)
		}
	}

	go g.wait(options) // ends with the command, which attend waits for
	return g, nil
}

// isBareScript reports whether the system does not know how to run a file that may be run.
func isBareScript(err error) bool { return errors.Is(err, syscall.ENOEXEC) }

// wait waits for the command to end, and tells when it stops if the options say so.
func (g *group) wait(options int) {
	for {
		var status syscall.WaitStatus
		_, err := syscall.Wait4(g.id, &status, options, nil)
		switch {
		case err == syscall.EINTR:
			continue
		case err != nil: // another part of this process has waited for it
			g.exited <- CodeCannotRun
		case status.Stopped():
			g.halted <- status.StopSignal()
			continue
		case status.Signaled():
			g.exited <- 128 + int(status.Signal())
		default:
			g.exited <- status.ExitStatus()
		}

		return
	}
}

// stopped goes on after the command has stopped. over says whether it has to end.
func (g *group) stopped(sig syscall.Signal, over func() bool) { g.terminal.stopped(g, sig, over) }

// includeDetached makes the command's descendants in other sessions end with it.
func (g *group) includeDetached() { g.isToldToEnd = true }

// gone reports whether the group and its kin have ended, once the command itself has. It reaps those that
// this process has adopted.
func (g *group) gone() bool {
	for {
		pid, err := syscall.Wait4(-g.id, nil, syscall.WNOHANG, nil)
		if err == syscall.EINTR || err == nil && pid > 0 {
			continue
		}

		return syscall.Kill(-g.id, 0) == syscall.ESRCH && len(g.others()) == 0
	}
}

// release lets the group outlive this process.
func (g *group) release() {
	g.guard.dismiss()
	g.guard = nil
}

// close ends the guard and the terminal of the group, which has ended with this code.
func (g *group) close(code int) {
	g.guard.dismiss()
	g.terminal.close(g.id, code)
}
