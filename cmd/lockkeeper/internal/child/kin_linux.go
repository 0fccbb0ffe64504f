package child

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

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

// names returns the names of the processes in the group that have not ended.
func (g *group) names() (names []string) {
	for _, p := range g.candidates(false) {
		if p.group == g.id && !p.ended {
			names = append(names, p.name)
		}
	}

	return names
}

// reap waits for adopted processes that have ended. It leaves those that are in our own process group,
// or lead one in our session, to the code that has started them: commands are started so.
func reap() {
	orphans, err := adopted()
	session, serr := unix.Getsid(0)
	if err != nil || serr != nil {
		return // not a kernel that says so
	}

	for _, pid := range orphans {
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
	name                       string
	id, parent, group, session int
	ended                      bool // and was not waited for yet
	envSize                    int  // in bytes, or -1 if it is unknown, as during an exec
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
func (g *group) noteSessions() { g.findKin(g.candidates(true), true) }

// others returns the kin of the command that has left its group, such as the processes that timeout runs, and
// the jobs of some shells. Kin that has left our session too, as under su -c, counts only once the command
// was told to end. others reaps those that have ended.
func (g *group) others() []int {
	self, all := os.Getpid(), g.candidates(g.isToldToEnd)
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
	return g.mark != "" && bytes.Contains(readEnviron(pid), []byte(g.mark))
}

// maxExecPolls limits the wait for a process to finish an exec. The polls are a millisecond apart.
const maxExecPolls = 500

// readEnviron returns the environment of a process, or nil if it is unreadable. A read that overlaps an exec is empty
// or truncated, so it is repeated. That is common for a background process that a command starts just before it exits.
func readEnviron(pid int) []byte {
	for range maxExecPolls {
		env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
		if err != nil {
			return nil
		}

		if p, ok := readProcess(pid); !ok || p.ended || p.envSize == len(env) {
			return env
		}

		if self, _ := readProcess(os.Getpid()); self.envSize < 0 { // this kernel never reports the size
			return env
		}

		time.Sleep(time.Millisecond)
	}

	return nil
}

// candidates returns the processes that may be kin of the command: its descendants, and those of the orphans that it
// may have left. It doesn't visit other commands, so its cost doesn't depend on how many are running.
//
// It returns nothing where /proc does not show our processes: then only the group is known.
func (g *group) candidates(inAllSessions bool) []process {
	ours := ourSession()
	if ours < 0 {
		return nil
	}

	mayBeKin := func(orphan int) bool {
		if session, _ := unix.Getsid(orphan); session != ours {
			return inAllSessions
		}

		group, _ := unix.Getpgid(orphan)
		return group == g.id || g.known[orphan] || g.marked(orphan)
	}
	seen := make(map[int]bool)
	found := appendTree(nil, g.id, seen)
	for range 2 { // the second pass finds processes whose parents exited during the first
		orphans, err := adopted()
		if err != nil { // the kernel was built without CONFIG_PROC_CHILDREN
			return allProcesses()
		}

		for _, pid := range orphans {
			if !seen[pid] && mayBeKin(pid) {
				found = appendTree(found, pid, seen)
			}
		}
	}

	return found
}

// appendTree appends a process and its descendants, except those already seen.
func appendTree(found []process, pid int, seen map[int]bool) []process {
	if seen[pid] {
		return found
	}

	seen[pid] = true
	p, ok := readProcess(pid)
	if !ok {
		return found
	}

	found = append(found, p)
	for _, thread := range idsIn(fmt.Sprintf("/proc/%d/task", pid)) {
		children, _ := childrenOf(pid, thread) // none if the thread has exited
		for _, child := range children {
			found = appendTree(found, child, seen)
		}
	}

	return found
}

// adopted returns the children of our main thread, to which Linux reparents orphans. They include at most one running
// command, because each command has a thread to itself.
func adopted() ([]int, error) { return childrenOf(os.Getpid(), os.Getpid()) }

func childrenOf(pid, thread int) ([]int, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, thread))
	return parseIDs(strings.Fields(string(text))), err
}

func allProcesses() (all []process) {
	for _, pid := range idsIn("/proc") {
		if p, ok := readProcess(pid); ok {
			all = append(all, p)
		}
	}

	return all
}

// idsIn returns the process or thread IDs in a directory of /proc, as far as it is readable.
func idsIn(path string) []int {
	dir, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer dir.Close()

	names, _ := dir.Readdirnames(-1)
	return parseIDs(names)
}

// parseIDs ignores words that aren't numbers.
func parseIDs(words []string) (ids []int) {
	for _, word := range words {
		if id, err := strconv.Atoi(word); err == nil {
			ids = append(ids, id)
		}
	}

	return ids
}

// readProcess returns false if the process is gone.
func readProcess(pid int) (process, bool) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return process{}, false
	}

	return parseStat(string(stat))
}

// parseStat reads a line of /proc/*/stat: id (name) state parent group session and so on. The
// name can have anything in it.
func parseStat(line string) (p process, ok bool) {
	const threads = 17
	last := strings.LastIndexByte(line, ')')
	fields := strings.Fields(line[last+1:])
	if last < 0 || len(fields) <= threads {
		return p, false
	}

	_, p.name, _ = strings.Cut(line[:last], "(")
	_, err := fmt.Sscan(line, &p.id)
	_, ferr := fmt.Sscan(strings.Join(fields[1:4], " "), &p.parent, &p.group, &p.session)
	// The first thread may have ended before the others.
	p.ended = strings.Contains("ZXx", fields[0]) && (fields[threads] == "0" || fields[threads] == "1")
	p.envSize = parseEnvSize(fields)
	return p, err == nil && ferr == nil
}

// parseEnvSize returns process.envSize, given the fields that follow the name in /proc/*/stat.
func parseEnvSize(fields []string) int {
	const startCode, envStart, envEnd = 23, 47, 48
	if len(fields) <= envEnd || fields[startCode] == "0" { // exec sets it after the environment
		return -1
	}

	var start, end uint64
	if _, err := fmt.Sscan(fields[envStart]+" "+fields[envEnd], &start, &end); err != nil || end == 0 {
		return -1
	}

	return int(end - start)
}
