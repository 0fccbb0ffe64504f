//go:build unix

package child_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/child"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// patient is a grace that no test waits for.
const patient = time.Minute

func shell(script string, out io.Writer) *child.Command {
	return &child.Command{Args: []string{"sh", "-c", script}, Stdout: out, Stderr: out, Grace: patient}
}

func needOnLinux(t *testing.T, program string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("optional: needs Linux")
	}
	clitest.RequireProgram(t, program)
}

// marked is a command by whose environment its kin is known.
func marked(script string, out io.Writer) *child.Command {
	command := shell(script, out)
	command.Mark = rand.Text()
	command.Env = append(os.Environ(), "MARK="+command.Mark)
	return command
}

func TestExitCodes(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, []byte(text), mode))
		return path
	}
	for _, tt := range []struct {
		args  []string
		dir   string
		code  int
		fails string
	}{
		{args: []string{"true"}},
		{args: []string{"sh", "-c", "exit 42"}, code: 42},
		{args: []string{"sh", "-c", "kill -TERM $$"}, code: 128 + 15},
		{args: []string{"sh", "-c", "kill -KILL $$"}, code: 128 + 9},
		{args: []string{write("bare", "exit $(($# + 10))\n", 0o700), "a", "b"}, code: 12},
		{args: []string{"lockkeeper-has-no-such-program"}, code: 127, fails: "not found"},
		{args: []string{filepath.Join(dir, "none")}, code: 127, fails: "no such file"},
		{args: []string{write("plain", "exit 0\n", 0o600)}, code: 126, fails: "permission denied: make it executable with: chmod +x "},
		{args: []string{dir}, code: 126, fails: "permission denied"},
		{args: []string{"true"}, dir: filepath.Join(dir, "none"), code: 126, fails: "working directory for true"},
		{code: 127, fails: "no command"},
	} {
		command := child.Command{Args: tt.args, Dir: tt.dir}
		code, err := command.Run(t.Context())
		if code != tt.code || (err == nil) != (tt.fails == "") || err != nil && !strings.Contains(err.Error(), tt.fails) {
			t.Errorf("%q: code %d, want %d; error %v, want %q", tt.args, code, tt.code, err, tt.fails)
		}
	}
	ended, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("too late"))
	if code, err := shell("true", nil).Run(ended); code != 126 || err == nil || err.Error() != "too late" {
		t.Errorf("after the end: %d, %v", code, err)
	}
}

func TestStreams(t *testing.T) {
	var out, errs bytes.Buffer
	command := child.Command{
		Args: []string{"sh", "-c", "cat; echo $WORD; pwd >&2"}, Env: []string{"WORD=there"}, Dir: "/",
		Stdin: strings.NewReader("hello\n"), Stdout: &out, Stderr: &errs,
	}
	code, err := command.Run(t.Context())
	assert.Equal(t, code, 0)
	require.NoError(t, err)
	assert.Equal(t, out.String(), "hello\nthere\n")
	assert.Equal(t, errs.String(), "/\n")
}

// ready makes a named pipe, and returns its path and what waits until a script has written
// a process id into it.
func ready(t *testing.T) (path string, pid func() int) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "ready")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	return path, func() int {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		var n int
		_, err = fmt.Sscan(string(text), &n)
		require.NoError(t, err, text)
		return n
	}
}

// ended waits until a process is gone, or is a zombie that others have to wait for.
func ended(t *testing.T, pid int) {
	t.Helper()
	redistest.WaitFor(t, fmt.Sprintf("process %d has ended", pid), func() bool { return !runs(pid) })
}

func runs(pid int) bool {
	if syscall.Kill(pid, 0) == syscall.ESRCH {
		return false
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	_, state, _ := strings.Cut(string(stat), ") ")
	return !strings.HasPrefix(state, "Z")
}

// TestEnd: the group has ended when Run returns, however it reacts to SIGTERM.
func TestEnd(t *testing.T) {
	for name, tt := range map[string]struct {
		script string
		grace  time.Duration
		code   int
	}{
		"obeys":        {"echo $$ >%s; exec sleep 600", patient, 128 + 15},
		"cleans up":    {"trap 'exit 3' TERM; echo $$ >%s; while :; do sleep 0.01; done", patient, 3},
		"ignores TERM": {"trap '' TERM; echo $$ >%s; while :; do sleep 1; done", 10 * time.Millisecond, 128 + 9},
		"is stopped":   {"trap 'exit 4' TERM; echo $$ >%s; while :; do sleep 0.01; done", patient, 4},
		"stops and ignores": {
			"trap '' TERM; echo $$ >%s; while :; do kill -STOP $$; done", 10 * time.Millisecond, 128 + 9,
		},
		"its child ignores": {
			`sh -c 'trap "" TERM; echo $$ >%s; while :; do sleep 1; done' & wait`, 10 * time.Millisecond, 128 + 15,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path, pid := ready(t)
			command := shell(fmt.Sprintf(tt.script, path), nil)
			command.Grace = tt.grace
			ctx, cancel := context.WithCancel(t.Context())
			pids := make(chan int, 1)
			go func() {
				n := pid()
				if name == "is stopped" {
					_ = syscall.Kill(n, syscall.SIGSTOP) // it runs
				}
				pids <- n
				cancel()
			}()
			code, err := command.Run(ctx)
			assert.Equal(t, code, tt.code)
			assert.NoError(t, err)
			if n := <-pids; runs(n) {
				t.Errorf("process %d runs on", n)
			}
		})
	}
}

// TestLatest: there is no grace if it is too late for one.
func TestLatest(t *testing.T) {
	path, pid := ready(t)
	command := shell("trap '' TERM; echo $$ >"+path+"; while :; do sleep 1; done", nil)
	command.KillDeadline = func() time.Time { return time.Now().Add(-time.Hour) }
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		pid()
		cancel()
	}()
	code, err := command.Run(ctx)
	assert.Equal(t, code, 128+9)
	assert.NoError(t, err)
}

// TestLeftBehind: what a command has started in its group ends after it.
func TestLeftBehind(t *testing.T) {
	for name, script := range map[string]string{
		"obeys":   "sleep 600 & echo $!; exit 5",
		"ignores": "trap '' TERM; sleep 600 & echo $!; exit 5",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out bytes.Buffer
			command := shell(script, &out)
			command.Grace = 100 * time.Millisecond
			code, err := command.Run(t.Context())
			var pid int
			if _, serr := fmt.Sscan(out.String(), &pid); code != 5 || err != nil || serr != nil {
				t.Fatalf("code %d, %v, %q", code, err, out.String())
			}
			if runs(pid) {
				t.Errorf("process %d runs on", pid)
			}
		})
	}
}

// TestOtherGroups: a process with its own group, as timeout makes one, ends like all others.
func TestOtherGroups(t *testing.T) {
	needOnLinux(t, "timeout")
	const stubborn = `trap "" TERM; echo $$ >%s; while :; do sleep 1; done`
	for name, script := range map[string]string{
		"its parents live":  "timeout 600 sh -c '" + stubborn + "'; echo never",
		"its parents ended": "(timeout 600 sh -c '" + stubborn + "' &); exec sleep 600",
		"a clean one":       "env -i timeout 600 sh -c '" + stubborn + "'; echo never",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path, pid := ready(t)
			var out bytes.Buffer
			command := marked(fmt.Sprintf(script, path), &out)
			command.Grace = 50 * time.Millisecond
			ctx, cancel := context.WithCancel(t.Context())
			pids := make(chan int, 1)
			go func() {
				pids <- pid()
				cancel()
			}()
			code, err := command.Run(ctx)
			if code <= 128 || err != nil || out.Len() > 0 {
				t.Errorf("code %d, %v, %q", code, err, out.String())
			}
			if n := <-pids; runs(n) {
				_ = syscall.Kill(n, syscall.SIGKILL)
				t.Errorf("process %d runs on", n)
			}
		})
	}
}

// TestOtherSessions: a descendant with its own session, as su -c makes one, ends with a command that is told to end.
func TestOtherSessions(t *testing.T) {
	needOnLinux(t, "setsid")
	const stubborn = `trap "" TERM HUP; echo $$ >%s; while :; do sleep 1; done`
	for name, script := range map[string]string{
		"its parents live":         "setsid -w sh -c '" + stubborn + "'; echo never",
		"an orphan in its session": "export S='" + stubborn + `'; setsid -w env -i S="$S" sh -c '(sh -c "sleep 0.1; $S" &); exec sleep 600'; echo never`,
	} {
		for _, sig := range []os.Signal{nil, syscall.SIGTERM, syscall.SIGHUP} { // nil ends the context
			t.Run(fmt.Sprint(name, ", ", sig), func(t *testing.T) {
				t.Parallel()
				path, pid := ready(t)
				command, signals := marked(fmt.Sprintf(script, path), nil), make(chan os.Signal, 1)
				command.Grace, command.Signals = 50*time.Millisecond, signals
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				pids := make(chan int, 1)
				go func() {
					if pids <- pid(); sig == nil {
						cancel()
					} else {
						signals <- sig
					}
				}()
				code, err := command.Run(ctx)
				assert.Greater(t, code, 128)
				assert.NoError(t, err)
				if n := <-pids; runs(n) {
					_ = syscall.Kill(n, syscall.SIGKILL)
					t.Errorf("process %d runs on", n)
				}
			})
		}
	}
}

// TestDaemonOutlivesAStop: a daemon whose parent has ended is no descendant any more.
func TestDaemonOutlivesAStop(t *testing.T) {
	needOnLinux(t, "setsid")
	t.Parallel()
	path, pid := ready(t)
	ctx, cancel := context.WithCancel(t.Context())
	pids := make(chan int, 1)
	go func() {
		pids <- pid()
		cancel()
	}()
	script := "daemon=$(setsid -f sh -c 'echo $$; exec sleep 600 >&-'); echo $daemon >" + path + "; exec sleep 600"
	code, err := marked(script, nil).Run(ctx)
	assert.Equal(t, code, 128+15)
	assert.NoError(t, err)
	daemon := <-pids
	if !runs(daemon) {
		t.Fatal("the daemon has ended with the command")
	}
	_ = syscall.Kill(daemon, syscall.SIGKILL)
}

// TestUnmarked: a guard that has no mark to go by kills the group only, not the session.
func TestUnmarked(t *testing.T) {
	needOnLinux(t, "pgrep")
	needOnLinux(t, "timeout")
	self, err := os.Executable()
	require.NoError(t, err)
	guardPath, guardPID := ready(t)
	path, pid := ready(t)
	script := fmt.Sprintf("until guard=$(pgrep -P $PPID -f 'read [e]nded'); do :; done; echo $guard >%s; "+
		"timeout 600 sh -c 'echo $$ >%s; exec sleep 600'", guardPath, path)
	parent := exec.Command(self)
	parent.Env = append(os.Environ(), asParent+"="+script, withoutMark+"=1")
	parent.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // should it fail, not ours
	require.NoError(t, parent.Start())
	guard, bystander := guardPID(), pid()
	_ = parent.Process.Kill()
	_ = parent.Wait() // it was killed
	ended(t, guard)
	if !runs(bystander) {
		t.Error("another process of the session was killed")
	}
	_ = syscall.Kill(bystander, syscall.SIGKILL)
}

// TestLinger: a process that ends by itself gets no signal. The fake clock stands still while output is awaited.
func TestLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		code, err := shell("(while kill -0 $$; do :; done 2>/dev/null; echo the last line) & exit 5", &out).Run(t.Context())
		assert.Equal(t, code, 5)
		require.NoError(t, err)
		assert.Equal(t, out.String(), "the last line\n")
	})
}

func TestSignals(t *testing.T) {
	path, pid := ready(t)
	signals := make(chan os.Signal, 1)
	command := shell("trap 'echo $$ >"+path+"' USR1; trap 'exit 7' HUP; echo $$ >"+path+"; while :; do sleep 0.01; done", nil)
	command.Signals = signals
	go func() {
		pid()
		signals <- syscall.SIGUSR1
		pid()
		signals <- syscall.SIGHUP
	}()
	code, err := command.Run(t.Context())
	assert.Equal(t, code, 7)
	assert.NoError(t, err)
}

// TestOrphans: a process that has left the group lives on, and is waited for in the end.
func TestOrphans(t *testing.T) {
	needOnLinux(t, "setsid")
	path, pid := ready(t)
	left, _ := ready(t)
	done, _ := ready(t)
	pids := make(chan int, 1)
	go func() { pids <- pid() }()
	script := fmt.Sprintf("setsid sh -c 'echo >%s; echo $$ >%s; read x <%s' & read x <%s", left, path, done, left)
	code, err := shell(script, nil).Run(t.Context())
	require.Equal(t, code, 0)
	require.NoError(t, err)
	orphan := <-pids
	if !runs(orphan) {
		t.Fatal("it has ended with the command")
	}
	require.NoError(t, os.WriteFile(done, []byte("\n"), 0))
	redistest.WaitFor(t, "the orphan was waited for", func() bool {
		_, err := shell("true", nil).Run(t.Context())
		require.NoError(t, err)
		return syscall.Kill(orphan, 0) == syscall.ESRCH
	})
}
