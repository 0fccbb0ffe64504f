package child

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// dieWithUs has the system kill the command when the thread that starts it ends, and so when
// this process is killed.
func dieWithUs(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// adopt makes this process the parent of processes that its commands leave behind. So it learns of their
// end, even where the first process reaps no others, as in many containers.
func adopt() {
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // an old kernel: the first process waits for them
}

// namesIn returns the names of the processes in a group that have not ended.
func namesIn(group int) (names []string) {
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is a good one
	for _, file := range files {
		text, _ := os.ReadFile(file) // unless it has just ended
		// PID (NAME) STATE PARENT GROUP ...; a name can have anything in it
		head, rest := string(text), ""
		if end := strings.LastIndexByte(head, ')'); end >= 0 {
			head, rest = head[:end], head[end+1:]
		}
		_, name, _ := strings.Cut(head, "(")
		if field := strings.Fields(rest); len(field) > 2 && field[0] != "Z" && field[2] == strconv.Itoa(group) {
			names = append(names, name)
		}
	}
	return names
}

// reap waits for adopted processes that have ended. It leaves those that are in our own process group,
// or lead one in our session, to the code that has started them: commands are started so.
func reap() {
	self := os.Getpid()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", self, self)) // adopted by the first thread
	session, serr := unix.Getsid(0)
	if err != nil || serr != nil {
		return // not a kernel that says so
	}
	for word := range strings.FieldsSeq(string(text)) {
		pid, err := strconv.Atoi(word)
		if err != nil {
			continue
		}
		group, gerr := unix.Getpgid(pid)
		of, serr := unix.Getsid(pid)
		if gerr != nil || serr != nil || group == unix.Getpgrp() || group == pid && of == session {
			continue
		}
		_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // unless it runs
	}
}

// ourSession returns the session of this process and its commands, or -1 if /proc does not
// show them, as where it is that of another container.
func ourSession() int {
	self, err := os.Readlink("/proc/self")
	session, serr := unix.Getsid(0) // 0 in a container that was entered from outside
	if err != nil || serr != nil || self != strconv.Itoa(os.Getpid()) {
		return -1
	}
	return session
}

// A process is what the system shows of one.
type process struct {
	id, parent, group, session int
	ended                      bool // and was not waited for yet
}

// findKin returns the processes that the command has started, directly or not. While their parents live,
// these lead to them. Afterwards this process is their parent, and they have the mark, or were seen before.
//
// With inAllSessions it also follows descendants into sessions of their own, and remembers these: all
// processes of such a session stem from the one that made it. A daemon that no parent leads to is no kin.
func (g *group) findKin(all []process, inAllSessions bool) map[int]bool {
	self, ours := os.Getpid(), ourSession()
	kin, sessions := make(map[int]bool), make(map[int]bool)
	isKin := func(p process) bool {
		if p.session != ours {
			return inAllSessions && (kin[p.parent] || (p.parent == self && (g.known[p.id] || sessions[p.session] || g.sessions[p.session])))
		}
		return p.group == g.id || kin[p.parent] || (p.parent == self && (g.known[p.id] || g.marked(p.id)))
	}
	for grown := true; grown; {
		grown = false
		for _, p := range all {
			if !kin[p.id] && isKin(p) {
				kin[p.id], sessions[p.session], grown = true, true, true
			}
		}
	}
	if inAllSessions {
		g.sessions = sessions
	}
	return kin
}

// noteSessions remembers the sessions of the command's descendants, in case a signal is about to end their parents.
func (g *group) noteSessions() { g.findKin(listProcesses(), true) }

// others returns the kin of the command that has left its group, such as the processes that timeout runs, and
// the jobs of some shells. Kin that has left our session too, as under su -c, counts only once the command
// was told to end. others reaps those that have ended.
func (g *group) others() []int {
	self, all := os.Getpid(), listProcesses()
	kin := g.findKin(all, g.isToldToEnd)
	g.known = kin
	var others []int
	for _, p := range all {
		switch {
		case !kin[p.id] || p.group == g.id:
		case !p.ended:
			others = append(others, p.id)
		case p.parent == self:
			_, _ = unix.Wait4(p.id, nil, unix.WNOHANG, nil)
		}
	}
	return others
}

// marked reports whether a process has inherited the mark of the command.
func (g *group) marked(pid int) bool {
	if g.mark == "" {
		return false
	}
	env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	return err == nil && bytes.Contains(env, []byte(g.mark))
}

// listProcesses returns nothing where /proc does not show our processes: then only the group is known.
func listProcesses() []process {
	if ourSession() < 0 {
		return nil
	}
	dir, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	names, _ := dir.Readdirnames(-1) // what there is
	_ = dir.Close()
	var all []process
	for _, name := range names {
		if name[0] < '0' || name[0] > '9' {
			continue
		}
		stat, err := os.ReadFile("/proc/" + name + "/stat")
		if err != nil {
			continue // it has ended
		}
		if p, ok := parseStat(string(stat)); ok {
			all = append(all, p)
		}
	}
	return all
}

// parseStat reads a line of /proc/*/stat: id (name) state parent group session and so on. The
// name can have anything in it.
func parseStat(line string) (p process, ok bool) {
	const threads = 17
	last := strings.LastIndexByte(line, ')')
	fields := strings.Fields(line[last+1:])
	if len(fields) <= threads {
		return p, false
	}
	_, err := fmt.Sscan(line, &p.id)
	_, ferr := fmt.Sscan(strings.Join(fields[1:4], " "), &p.parent, &p.group, &p.session)
	// The first thread may have ended before the others.
	p.ended = strings.Contains("ZXx", fields[0]) && (fields[threads] == "0" || fields[threads] == "1")
	return p, err == nil && ferr == nil
}
