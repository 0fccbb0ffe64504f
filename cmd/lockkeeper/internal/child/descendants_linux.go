package child

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// dieWithParent asks the kernel to kill the command when the thread that starts it exits, which includes this
// process being killed.
func dieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// adopt makes this process a subreaper, which inherits its commands' orphans. It can then detect their exit even if
// init doesn't reap processes, as in many containers.
func adopt() {
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // fails on old kernels, where init reaps them
}

// names returns the names of the group's running processes.
func (g *group) names() (names []string) {
	for _, p := range g.candidates(false) {
		if p.group == g.id && !p.exited {
			names = append(names, p.name)
		}
	}

	return names
}

// hasOnlyZombies reports whether the process group has members, and all of them have exited. They stay in the group if
// their parent is a daemon that doesn't reap them.
func (g *group) hasOnlyZombies() bool {
	if ourSession() < 0 {
		return false
	}

	// A scan misses the child of a process that forks and exits during it, so a second one must agree.
	members := g.members()
	isRunning := func(p process) bool { return !p.exited }
	return len(members) > 0 && !slices.ContainsFunc(members, isRunning) && slices.Equal(members, g.members())
}

// members returns the processes in the process group, whoever their parents are.
func (g *group) members() (members []process) {
	for _, pid := range idsIn("/proc") {
		if group, _ := unix.Getpgid(pid); group != g.id { // much cheaper than reading the process
			continue
		}

		if p, ok := readProcess(pid); ok {
			members = append(members, p)
		}
	}

	return members
}

// mayHandleCtrlZ reports whether a member of the process group overrides the default action of SIGTSTP, or that is
// unknown.
func (g *group) mayHandleCtrlZ() bool {
	return ourSession() < 0 || slices.ContainsFunc(g.members(), func(p process) bool { return p.handlesCtrlZ })
}

// isStopped reports whether a signal has stopped the command.
func (g *group) isStopped() bool {
	p, _ := readProcess(g.id)
	return p.stopped
}

// threadAdoptsOrphans reports whether the calling thread is the one whose children adopted returns.
func threadAdoptsOrphans() bool { return unix.Gettid() == os.Getpid() }

// reap reaps adopted processes that have exited. It skips members of our own process group, because other code may have
// started them and be waiting for them.
func reap() {
	orphans, err := adopted()
	if err != nil {
		return // the kernel doesn't provide this information
	}

	for _, pid := range orphans {
		if group, err := unix.Getpgid(pid); err != nil || group == unix.Getpgrp() {
			continue
		}

		_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // no effect if it is still running
	}
}

// ourSession returns the session ID of this process and its commands. It returns -1 if /proc doesn't show them, for
// example because it belongs to another container.
func ourSession() int {
	self, err := os.Readlink("/proc/self")
	session, serr := unix.Getsid(0) // 0 in a container that was entered from outside
	if err != nil || serr != nil || self != strconv.Itoa(os.Getpid()) {
		return -1
	}

	return session
}

// A process is the parsed content of /proc/PID/stat.
type process struct {
	name                       string
	id, parent, group, session int
	exited                     bool // a zombie: exited, but not yet reaped
	stopped                    bool // by a signal
	handlesCtrlZ               bool // it blocks, ignores or catches SIGTSTP
	envSize                    int  // in bytes, or -1 if it is unknown, as during an exec
}

// findDescendants returns the processes that the command started, directly or indirectly, by following parent IDs.
// Orphans are reparented to this process, and are recognized by the mark or from an earlier scan.
//
// With inAllSessions, it also follows descendants into other sessions. It remembers those sessions, because every
// process in a session descends from its creator. A daemon that can't be traced to the command is excluded.
func (g *group) findDescendants(all []process, inAllSessions bool) map[int]bool {
	self, ours := os.Getpid(), ourSession()
	descendants, sessions := make(map[int]bool), make(map[int]bool)
	isDescendant := func(p process) bool {
		if p.session != ours {
			return inAllSessions && (descendants[p.parent] || (p.parent == self && (g.known[p.id] || sessions[p.session] || g.sessions[p.session])))
		}

		return p.group == g.id || descendants[p.parent] || (p.parent == self && (g.known[p.id] || g.marked(p.id)))
	}
	for grown := true; grown; {
		grown = false
		for _, p := range all {
			if !descendants[p.id] && isDescendant(p) {
				descendants[p.id], sessions[p.session], grown = true, true, true
			}
		}
	}

	if inAllSessions {
		g.sessions = sessions
	}

	return descendants
}

// noteSessions remembers the sessions of the command's descendants, in case a signal is about to end their parents.
func (g *group) noteSessions() { g.findDescendants(g.candidates(true), true) }

// others returns the descendants that have left the command's process group, such as those run by timeout or by a
// shell's job control, and reaps any that have exited. Descendants that have also left our session, as under su -c,
// are included only once the command is being terminated.
func (g *group) others() []int { return g.outsideGroup(g.isTerminating) }

// outsideGroup is like others, but the caller decides whether to include other sessions.
func (g *group) outsideGroup(inAllSessions bool) []int {
	self, all := os.Getpid(), g.candidates(inAllSessions)
	descendants := g.findDescendants(all, inAllSessions)
	g.known = descendants
	var others []int
	for _, p := range all {
		switch {
		case !descendants[p.id] || p.group == g.id:
		case !p.exited:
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

		if p, ok := readProcess(pid); !ok || p.exited || p.envSize == len(env) {
			return env
		}

		if self, _ := readProcess(os.Getpid()); self.envSize < 0 { // this kernel never reports the size
			return env
		}

		time.Sleep(time.Millisecond)
	}

	return nil
}

// candidates returns the process trees of the command and of the orphans that it may have left. It doesn't visit
// other commands, so its cost doesn't depend on how many are running.
//
// It returns nil if /proc doesn't show our processes, in which case only the process group is tracked.
func (g *group) candidates(inAllSessions bool) []process {
	ours := ourSession()
	if ours < 0 {
		return nil
	}

	mayBeDescendant := func(orphan int) bool {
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
			if !seen[pid] && mayBeDescendant(pid) {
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

// adopted returns the children of our main thread, to which Linux reparents orphans. They include no command, because
// Run starts none on that thread.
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

// parseStat parses a line of /proc/*/stat, which starts with "id (name) state parent group session". The name can
// contain any character.
func parseStat(line string) (p process, ok bool) {
	const threads = 17
	head, tail, _ := strings.CutLast(line, ")")
	fields := strings.Fields(tail)
	if len(fields) <= threads {
		return p, false
	}

	_, p.name, _ = strings.Cut(head, "(")
	_, err := fmt.Sscan(line, &p.id)
	_, ferr := fmt.Sscan(strings.Join(fields[1:4], " "), &p.parent, &p.group, &p.session)

	// The main thread can be a zombie while other threads are still running.
	p.exited = strings.Contains("ZXx", fields[0]) && (fields[threads] == "0" || fields[threads] == "1")
	p.stopped = fields[0] == "T"
	p.handlesCtrlZ = !p.exited && overridesSignal(fields, syscall.SIGTSTP)
	p.envSize = parseEnvSize(fields)
	return p, err == nil && ferr == nil
}

// overridesSignal reports whether a process blocks, ignores or catches a signal, given the fields that follow the name
// in /proc/*/stat.
func overridesSignal(fields []string, sig syscall.Signal) bool {
	const blocked, ignored, caught = 29, 30, 31
	if len(fields) <= caught {
		return false
	}

	return slices.ContainsFunc([]int{blocked, ignored, caught}, func(field int) bool {
		mask, _ := strconv.ParseUint(fields[field], 10, 64)
		return mask&(1<<(sig-1)) != 0
	})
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
