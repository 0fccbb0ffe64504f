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
	"sync"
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

const (
	longGrace  = time.Minute // no test waits this long
	shortGrace = 10 * time.Millisecond
)

// The exit codes of a POSIX shell.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
	exitSignal        = 128 // plus the signal's number
	exitSIGKILL       = exitSignal + 9
	exitSIGTERM       = exitSignal + 15
)

func shell(script string, out io.Writer) *child.Command {
	return &child.Command{Args: []string{"sh", "-c", script}, Stdout: out, Stderr: out, Grace: longGrace}
}

func requireLinuxProgram(t *testing.T, program string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("optional: needs Linux")
	}
	clitest.RequireProgram(t, program)
}

// markedShell returns a command whose descendants can be recognized by a mark in their environment.
func markedShell(script string, out io.Writer) *child.Command {
	command := shell(script, out)
	command.Mark = rand.Text()
	command.Env = append(os.Environ(), "MARK="+command.Mark)
	return command
}

func TestRunReturnsShellExitCodes(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, []byte(text), mode))
		return path
	}

	missing := filepath.Join(dir, "none")
	for name, tt := range map[string]struct {
		args    []string
		dir     string
		code    int
		wantErr string
	}{
		"success":      {args: []string{"true"}},
		"failure":      {args: []string{"sh", "-c", "exit 42"}, code: 42},
		"SIGTERM":      {args: []string{"sh", "-c", "kill -TERM $$"}, code: exitSIGTERM},
		"SIGKILL":      {args: []string{"sh", "-c", "kill -KILL $$"}, code: exitSIGKILL},
		"no shebang":   {args: []string{write("bare", "exit $(($# + 10))\n", 0o700), "a", "b"}, code: 12},
		"not in PATH":  {args: []string{"lockkeeper-has-no-such-program"}, code: exitNotFound, wantErr: "not found"},
		"missing file": {args: []string{missing}, code: exitNotFound, wantErr: "no such file"},
		"not executable": {
			args:    []string{write("plain", "exit 0\n", 0o600)},
			code:    exitNotExecutable,
			wantErr: "permission denied: make it executable with: chmod +x ",
		},
		"directory":   {args: []string{dir}, code: exitNotExecutable, wantErr: "permission denied"},
		"missing Dir": {args: []string{"true"}, dir: missing, code: exitNotExecutable, wantErr: "working directory for true"},
		"no command":  {code: exitNotFound, wantErr: "no command"},
	} {
		t.Run(name, func(t *testing.T) {
			command := child.Command{Args: tt.args, Dir: tt.dir}

			code, err := command.Run(t.Context())

			assert.Equal(t, code, tt.code)
			if tt.wantErr == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, tt.wantErr)
			}
		})
	}
}

func TestRunReturnsCauseIfAlreadyCanceled(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("too late"))

	code, err := shell("true", nil).Run(ctx)

	assert.Equal(t, code, exitNotExecutable)
	require.Error(t, err)
	assert.Equal(t, err.Error(), "too late")
}

func TestRunPassesStreamsEnvAndDir(t *testing.T) {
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

// newPIDPipe creates a named pipe. readPID blocks until a script writes a process ID to it. It may be called from
// any goroutine, and returns an unused PID if it fails.
func newPIDPipe(t *testing.T) (path string, readPID func() int) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "ready")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	return path, func() int {
		text, err := os.ReadFile(path)
		assert.NoError(t, err)
		pid := 1 << 30 // not 0, which Kill would take for our own process group
		_, err = fmt.Sscan(string(text), &pid)
		assert.NoError(t, err, string(text))
		return pid
	}
}

// cancelOnPID returns a context that is canceled once readPID returns, and a channel that receives the PID.
func cancelOnPID(t *testing.T, readPID func() int) (context.Context, <-chan int) {
	ctx, cancel := context.WithCancel(t.Context())
	pids := make(chan int, 1)
	go func() {
		pids <- readPID()
		cancel()
	}()
	return ctx, pids
}

// assertExited checks that a process has exited, and kills it otherwise.
func assertExited(t *testing.T, pid int) {
	t.Helper()
	if isRunning(pid) {
		_ = syscall.Kill(pid, syscall.SIGKILL)
		t.Errorf("process %d is running, want it to have exited", pid)
	}
}

// waitForExit waits until a process is gone or is a zombie.
func waitForExit(t *testing.T, pid int) {
	t.Helper()
	redistest.WaitFor(t, fmt.Sprintf("process %d has ended", pid), func() bool { return !isRunning(pid) })
}

func isRunning(pid int) bool {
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

// The whole group has exited when Run returns, however it reacts to SIGTERM.
func TestCancelTerminatesProcessGroup(t *testing.T) {
	for name, tt := range map[string]struct {
		script  string
		grace   time.Duration
		suspend bool
		code    int
	}{
		"exits on SIGTERM": {script: "echo $$ >%s; exec sleep 600", grace: longGrace, code: exitSIGTERM},
		"cleans up": {
			script: "trap 'exit 3' TERM; echo $$ >%s; while :; do sleep 0.01; done",
			grace:  longGrace, code: 3,
		},
		"ignores SIGTERM": {
			script: "trap '' TERM; echo $$ >%s; while :; do sleep 1; done",
			grace:  shortGrace, code: exitSIGKILL,
		},
		"is suspended": {
			script: "trap 'exit 4' TERM; echo $$ >%s; while :; do sleep 0.01; done",
			grace:  longGrace, suspend: true, code: 4,
		},
		"suspends itself and ignores SIGTERM": {
			script: "trap '' TERM; echo $$ >%s; while :; do kill -STOP $$; done",
			grace:  shortGrace, code: exitSIGKILL,
		},
		"child ignores SIGTERM": {
			script: `sh -c 'trap "" TERM; echo $$ >%s; while :; do sleep 1; done' & wait`,
			grace:  shortGrace, code: exitSIGTERM,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path, readPID := newPIDPipe(t)
			command := shell(fmt.Sprintf(tt.script, path), nil)
			command.Grace = tt.grace
			ctx, pids := cancelOnPID(t, func() int {
				pid := readPID()
				if tt.suspend {
					assert.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
				}
				return pid
			})

			code, err := command.Run(ctx)

			assert.Equal(t, code, tt.code)
			assert.NoError(t, err)
			assertExited(t, <-pids)
		})
	}
}

func TestPastKillDeadlineSkipsGracePeriod(t *testing.T) {
	path, readPID := newPIDPipe(t)
	command := shell("trap '' TERM; echo $$ >"+path+"; while :; do sleep 1; done", nil)
	command.KillDeadline = func() time.Time { return time.Now().Add(-time.Hour) }
	ctx, _ := cancelOnPID(t, readPID)

	code, err := command.Run(ctx)

	assert.Equal(t, code, exitSIGKILL)
	assert.NoError(t, err)
}

func TestRunTerminatesLeftoverProcesses(t *testing.T) {
	for name, script := range map[string]string{
		"exits on SIGTERM": "sleep 600 & echo $!; exit 5",
		"ignores SIGTERM":  "trap '' TERM; sleep 600 & echo $!; exit 5",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out bytes.Buffer
			command := shell(script, &out)
			command.Grace = 100 * time.Millisecond

			code, err := command.Run(t.Context())

			require.NoError(t, err)
			require.Equal(t, code, 5)
			var pid int
			_, err = fmt.Sscan(out.String(), &pid)
			require.NoError(t, err, out.String())
			assertExited(t, pid)
		})
	}
}

// The timeout command creates its own process group.
func TestCancelTerminatesOtherProcessGroups(t *testing.T) {
	requireLinuxProgram(t, "timeout")
	const ignoreSIGTERM = `trap "" TERM; echo $$ >%s; while :; do sleep 1; done`

	for name, script := range map[string]string{
		"parents running":   "timeout 600 sh -c '" + ignoreSIGTERM + "'; echo never",
		"parents exited":    "(timeout 600 sh -c '" + ignoreSIGTERM + "' &); exec sleep 600",
		"empty environment": "env -i timeout 600 sh -c '" + ignoreSIGTERM + "'; echo never",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path, readPID := newPIDPipe(t)
			var out bytes.Buffer
			command := markedShell(fmt.Sprintf(script, path), &out)
			command.Grace = 50 * time.Millisecond
			ctx, pids := cancelOnPID(t, readPID)

			code, err := command.Run(ctx)

			assert.Greater(t, code, exitSignal)
			assert.NoError(t, err)
			assert.Equal(t, out.String(), "")
			assertExited(t, <-pids)
		})
	}
}

// For example, su -c creates its own session.
func TestStopTerminatesOtherSessions(t *testing.T) {
	requireLinuxProgram(t, "setsid")
	const ignoreSIGTERM = `trap "" TERM HUP; echo $$ >%s; while :; do sleep 1; done`

	for name, script := range map[string]string{
		"parents running": "setsid -w sh -c '" + ignoreSIGTERM + "'; echo never",
		"orphan in the session": "export S='" + ignoreSIGTERM + "'; " +
			`setsid -w env -i S="$S" sh -c '(sh -c "sleep 0.1; $S" &); exec sleep 600'; echo never`,
	} {
		for _, sig := range []os.Signal{nil, syscall.SIGTERM, syscall.SIGHUP} { // nil cancels the context
			t.Run(fmt.Sprint(name, ", ", sig), func(t *testing.T) {
				t.Parallel()
				path, readPID := newPIDPipe(t)
				signals := make(chan os.Signal, 1)
				command := markedShell(fmt.Sprintf(script, path), nil)
				command.Grace = 50 * time.Millisecond
				command.Signals = signals

				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				pids := make(chan int, 1)
				go func() {
					pids <- readPID()
					if sig == nil {
						cancel()
					} else {
						signals <- sig
					}
				}()

				code, err := command.Run(ctx)

				assert.Greater(t, code, exitSignal)
				assert.NoError(t, err)
				assertExited(t, <-pids)
			})
		}
	}
}

// A daemon whose parent has exited is no longer a descendant.
func TestDaemonOutlivesAStop(t *testing.T) {
	requireLinuxProgram(t, "setsid")
	t.Parallel()
	path, readPID := newPIDPipe(t)
	ctx, pids := cancelOnPID(t, readPID)
	script := "daemon=$(setsid -f sh -c 'echo $$; exec sleep 600 >&-'); echo $daemon >" + path + "; exec sleep 600"

	code, err := markedShell(script, nil).Run(ctx)

	assert.Equal(t, code, exitSIGTERM)
	assert.NoError(t, err)
	daemon := <-pids
	require.True(t, isRunning(daemon), "the daemon must outlive the command")
	_ = syscall.Kill(daemon, syscall.SIGKILL)
}

func TestGuardWithoutMarkKillsOnlyProcessGroup(t *testing.T) {
	requireLinuxProgram(t, "pgrep")
	requireLinuxProgram(t, "timeout")
	self, err := os.Executable()
	require.NoError(t, err)

	guardPath, guardPID := newPIDPipe(t)
	path, readPID := newPIDPipe(t)
	script := fmt.Sprintf("until guard=$(pgrep -P $PPID -f 'read [e]nded'); do :; done; echo $guard >%s; "+
		"timeout 600 sh -c 'echo $$ >%s; exec sleep 600'", guardPath, path)
	parent := exec.Command(self)
	parent.Env = append(os.Environ(), asParent+"="+script, withoutMark+"=1")
	parent.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // so that a bug can't kill the test's session
	require.NoError(t, parent.Start())
	guard, bystander := guardPID(), readPID()

	_ = parent.Process.Kill()
	_ = parent.Wait() // it was killed
	waitForExit(t, guard)

	assert.True(t, isRunning(bystander), "other processes in the session must survive")
	_ = syscall.Kill(bystander, syscall.SIGKILL)
}

// The fake clock doesn't advance while Run waits for output, so the leftover process is never too slow.
func TestLeftoverProcessMayExitOnItsOwn(t *testing.T) {
	const script = "(while kill -0 $$; do :; done 2>/dev/null; echo the last line) & exit 5"
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer

		code, err := shell(script, &out).Run(t.Context())

		assert.Equal(t, code, 5)
		require.NoError(t, err)
		assert.Equal(t, out.String(), "the last line\n")
	})
}

func TestRunForwardsSignals(t *testing.T) {
	path, readPID := newPIDPipe(t)
	signals := make(chan os.Signal, 1)
	writePID := "echo $$ >" + path
	command := shell("trap '"+writePID+"' USR1; trap 'exit 7' HUP; "+writePID+"; while :; do sleep 0.01; done", nil)
	command.Signals = signals
	go func() {
		readPID()
		signals <- syscall.SIGUSR1
		readPID()
		signals <- syscall.SIGHUP
	}()

	code, err := command.Run(t.Context())

	assert.Equal(t, code, 7)
	assert.NoError(t, err)
}

func TestDetachedOrphanSurvivesAndIsReaped(t *testing.T) {
	requireLinuxProgram(t, "setsid")
	path, readPID := newPIDPipe(t)
	left, _ := newPIDPipe(t)
	done, _ := newPIDPipe(t)
	pids := make(chan int, 1)
	go func() { pids <- readPID() }()
	script := fmt.Sprintf("setsid sh -c 'echo >%s; echo $$ >%s; read x <%s' & read x <%s", left, path, done, left)

	code, err := shell(script, nil).Run(t.Context())
	require.Equal(t, code, 0)
	require.NoError(t, err)

	orphan := <-pids
	require.True(t, isRunning(orphan), "the orphan must outlive the command")

	require.NoError(t, os.WriteFile(done, []byte("\n"), 0))
	redistest.WaitFor(t, "a later run reaps the orphan", func() bool {
		_, err := shell("true", nil).Run(t.Context())
		require.NoError(t, err)
		return syscall.Kill(orphan, 0) == syscall.ESRCH
	})
}

// Like a command, timeout leads its own process group.
func TestOrphanedGroupLeaderIsReaped(t *testing.T) {
	requireLinuxProgram(t, "timeout")
	path, readPID := newPIDPipe(t)
	orphanMayExit, _ := newPIDPipe(t)
	commandMayExit, _ := newPIDPipe(t)
	script := fmt.Sprintf("(timeout 600 cat %s & echo $! >%s); read x <%s", orphanMayExit, path, commandMayExit)
	var command sync.WaitGroup
	command.Go(func() {
		code, err := markedShell(script, nil).Run(t.Context())
		assert.NoError(t, err)
		assert.Equal(t, code, 0)
	})
	orphan := readPID()
	require.NoError(t, os.WriteFile(orphanMayExit, nil, 0))
	waitForExit(t, orphan)

	require.NoError(t, os.WriteFile(commandMayExit, []byte("\n"), 0))
	command.Wait()

	assert.ErrorIs(t, syscall.Kill(orphan, 0), syscall.ESRCH)
}

func TestOnlyAStopForTheTerminalInterruptsTheCommand(t *testing.T) {
	requireLinuxProgram(t, "sh")
	const resumeOnceStopped = `(until grep -q ') T' /proc/$$/stat; do sleep 0.01; done; sleep 0.05; kill -CONT $$) & `

	for _, tt := range []struct {
		name, script string
		wantPrompt   bool
		wantCode     int
	}{
		{name: "read", script: "kill -TTIN $$", wantPrompt: true, wantCode: exitSIGTERM},
		{name: "change of modes", script: "kill -TTOU $$", wantPrompt: true, wantCode: exitSIGTERM},
		{name: "SIGSTOP", script: resumeOnceStopped + "kill -STOP $$"},
		{name: "SIGTSTP", script: resumeOnceStopped + "kill -TSTP $$"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			hasPrompted := false
			command := shell(tt.script, nil)
			command.Prompted = func() { hasPrompted = true }

			code, err := command.Run(clitest.Context(t))

			require.NoError(t, err)
			assert.Equal(t, code, tt.wantCode)
			assert.Equal(t, hasPrompted, tt.wantPrompt)
		})
	}
}

// The filter stays in the command's process group, but its parent is the daemon, which never reaps it.
func TestRunDoesNotWaitForZombies(t *testing.T) {
	requireLinuxProgram(t, "setsid")
	for name, tt := range map[string]struct {
		filter string
		grace  time.Duration
	}{
		"exits on SIGTERM": {filter: "sleep 600", grace: time.Hour},
		"ignores SIGTERM":  {filter: "trap '' TERM; sleep 600", grace: shortGrace},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path, readPID := newPIDPipe(t)
			detached, _ := newPIDPipe(t)
			pids := make(chan int, 1)
			go func() { pids <- readPID() }()
			const script = `(%s & exec setsid sh -c 'exec sleep 600 >%s') & echo $! >%s; : <%[2]s; exit 5`
			command := shell(fmt.Sprintf(script, tt.filter, detached, path), nil)
			command.Grace = tt.grace

			code, err := command.Run(t.Context())

			assert.Equal(t, code, 5)
			assert.NoError(t, err)
			daemon := <-pids
			require.True(t, isRunning(daemon), "the daemon must outlive the command")
			_ = syscall.Kill(daemon, syscall.SIGKILL)
		})
	}
}
