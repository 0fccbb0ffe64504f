//go:build unix

package child

import (
	"io"
	"os/exec"
	"strconv"
	"syscall"
)

// A guard kills a command and its kin if this process is gone before them: a shell that reads
// from a pipe whose other end closes with us, whatever ends us.
type guard struct {
	cmd  *exec.Cmd
	pipe io.WriteCloser
}

// guardScript gets a session and a mark, and then reads the group of the command. Besides the group it
// kills what is of the session and has the mark in its environment, until nothing new appears. It is
// written as every shell takes it, and needs no other program.
const guardScript = `trap '' HUP INT TERM
session=$1 mark=$2
read group && read ended && exit
[ "$group" ] && kill -9 "-$group"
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

// startGuard is called before the command starts, so that there is no moment without a guard. It returns
// nil where there is no shell, as in some containers. The guard's arguments do not have the name of this
// program: pkill -f lockkeeper must not end the guard.
func startGuard(mark string) *guard {
	cmd := exec.Command("/bin/sh", "-c", guardScript, "guard", strconv.Itoa(ourSession()), mark)
	cmd.Env, cmd.Dir = []string{}, "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // signals to the command and its kin are not for it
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

// tell writes a line to the guard, unless that was killed.
func (g *guard) tell(line string) {
	if g != nil {
		_, _ = io.WriteString(g.pipe, line+"\n")
	}
}

// dismiss ends the guard when the command and its kin have ended, or did not start.
func (g *guard) dismiss() {
	if g == nil {
		return
	}

	g.tell("ended")
	_ = g.pipe.Close()
	_ = g.cmd.Wait()
}
