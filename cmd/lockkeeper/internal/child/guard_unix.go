//go:build unix

package child

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

// A guard kills a command and its descendants if this process dies first. It is a shell that reads from a pipe,
// which closes no matter how this process exits.
type guard struct {
	cmd  *exec.Cmd
	pipe io.WriteCloser
}

// guardScript takes a session ID and a mark as arguments, and reads the command's process group ID from its input.
const guardScript = `trap '' HUP INT TERM
session=$1 mark=$2
read group && read ended && exit
` + killScript

// killScript kills $group, and then every process in $session that has $mark in its environment, repeating until it
// finds no new ones. It uses only portable shell syntax and builtins.
const killScript = `[ "$group" ] && kill -9 "-$group"
[ "$mark" ] || exit
found= before=-
while [ "$found" != "$before" ]; do
	before=$found found=
	for p in /proc/[0-9]*; do
		read -r stat <"$p/stat" || continue
		set -- ${stat##*) }
		[ "$4" = "$session" ] || continue
		while read -r line || [ "$line" ]; do
			case $line in *"$mark"*) kill -9 "${p#/proc/}"; found="$found $p"; break;; esac
		done <"$p/environ"
	done
done`

// startGuard is called before the command starts, so that the command is never unguarded. It returns nil if there
// is no shell, as in some containers. The guard's arguments omit this program's name, so that it survives pkill -f
// lockkeeper.
func startGuard(mark string) *guard {
	cmd := exec.Command("/bin/sh", "-c", guardScript, "guard", strconv.Itoa(ourSession()), mark)
	cmd.Env, cmd.Dir = []string{}, "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // shields it from signals meant for the command
	pipe, err := cmd.StdinPipe()
	if err != nil {
		return nil
	}

	if err := cmd.Start(); err != nil {
		_ = pipe.Close()
		return nil
	}

	return &guard{cmd, pipe}
}

// send writes a line to the guard. It ignores errors, because the guard may have been killed.
func (g *guard) send(line string) {
	if g != nil {
		_, _ = io.WriteString(g.pipe, line+"\n")
	}
}

// dismiss makes the guard exit without killing anything.
func (g *guard) dismiss() {
	if g == nil {
		return
	}

	g.send("ended")
	_ = g.pipe.Close()
	_ = g.cmd.Wait()
}

// killLaterScript takes a delay in seconds, the variables of killScript, and further process IDs. If its parent has died in
// the meantime, the guard has killed them, and their IDs may have been reused.
const killLaterScript = `sleep "$1" && kill -0 "$PPID" || exit
session=$2 mark=$3 group=$4
shift 4
kill -9 "-$group" "$@"
` + killScript

// killLater kills the command and its descendants at the given time, even if this process is suspended then. It does
// nothing if there is no shell. The caller must call cancel.
func (g *group) killLater(at time.Time) (cancel func()) {
	delay := fmt.Sprintf("%.3f", max(0, time.Until(at).Seconds()))
	cmd := exec.Command("/bin/sh", "-c", killLaterScript, "timer", delay, strconv.Itoa(ourSession()), g.mark, strconv.Itoa(g.id))
	for _, pid := range g.outsideGroup(true) {
		cmd.Args = append(cmd.Args, strconv.Itoa(pid))
	}

	cmd.Env, cmd.Dir = []string{"PATH=/usr/bin:/bin:" + os.Getenv("PATH")}, "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // so that it isn't suspended with us
	if err := cmd.Start(); err != nil {
		return func() {}
	}

	return func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	}
}
