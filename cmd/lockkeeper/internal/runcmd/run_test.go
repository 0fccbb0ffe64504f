package runcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestRunUsage(t *testing.T) {
	t.Parallel()
	const example = "example: lockkeeper run nightly-report -- ./report.sh --all"
	for args, want := range map[string]string{
		"":                                    "missing lock name before --; " + example,
		"-- ls":                               "missing lock name",
		"x":                                   "missing command after --; " + example,
		"x --":                                "missing command",
		"x ls":                                "expected one lock name, followed by -- and the command; " + example,
		"x ls -l":                             "unknown shorthand flag: 'l' in -l; put the command and its flags after --, for " + example,
		"x y -- ls":                           "one lock name",
		"--shell true x -- ls":                "--shell and a command after -- are mutually exclusive",
		"--shell x -- ls":                     "use lockkeeper run --shell 'COMMAND' NAME",
		"x --shell -- ls":                     "use lockkeeper run --shell 'COMMAND' NAME",
		"--ttl 999ms x -- ls":                 "--ttl 999ms: must be at least 1s",
		"--ttl 10s --grace 2s x -- l":         "--grace 2s requires --ttl 12s or more, so that the command exits before the lock expires",
		"--wait -1s x -- ls":                  "--wait -1s: must not be negative",
		"--wait 5 x -- ls":                    `--wait "5": expected a duration such as 5s, 10m or 1h; see lockkeeper run --help`,
		"--wait 10min x -- ls":                `--wait "10min": expected a duration such as`,
		"--conflict-exit-code no x -- ls":     "invalid syntax; see lockkeeper run --help",
		"--wait 1ms x -- ls":                  "--wait 1ms: must be 0 or at least 100ms",
		"--on-lost stop x -- ls":              `--on-lost "stop": must be terminate or ignore`,
		"--min-hold 2s --max-hold 1s x -- ls": "--min-hold 2s is longer than --max-hold 1s",
		"--conflict-exit-code 256 x -- ls":    "--conflict-exit-code 256: must be between 0 and 255",
		"--slots 0 x -- ls":                   "--slots 0: must be between 1 and 10000",
		"--slots 10001 x -- ls":               "--slots 10001: must be between 1 and 10000",
		"--slots 2 --shared x -- ls":          "--slots and --shared are mutually exclusive",
		"a}b -- ls":                           "braces must form a hash tag",
		"--metrics 7576 x -- ls":              `--metrics "7576": missing port in address; use a local address with a free port, such as --metrics 127.0.0.1:7576`,
	} {
		r := clitest.Run(t, append([]string{"run"}, strings.Fields(args)...)...)
		r.Assert(t, cli.ExitUsage, "", want)
		if strings.Count(r.Stderr, "\n") != 1 {
			t.Errorf("%q: not one line: %q", args, r.Stderr)
		}
	}
}

func TestRunWarnsOfKilledBackgroundProcesses(t *testing.T) {
	t.Parallel()
	env := []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL()}
	r := clitest.RunCommand(t, clitest.Command(t, env, "run", "--quiet", "--shell", "nohup sleep 600 >/dev/null 2>&1 &", "deploy"))
	r.Assert(t, 0, "", "were killed; start a daemon with setsid")
}

func TestRun(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := []string{"LOCKKEEPER_REDIS=" + server.URL(), "SECRET=1"}
	lockkeeper := func(args ...string) clitest.Result {
		return clitest.RunCommand(t, clitest.Command(t, env, append([]string{"run"}, args...)...))
	}

	r := lockkeeper("x", "--", "sh", "-c", "echo $SECRET $LOCKKEEPER_NAME $LOCKKEEPER_FENCE $LOCKKEEPER_OWNER; echo oops >&2; exit 3")
	words := strings.Fields(r.Stdout)
	require.Equal(t, r.Code, 3)
	require.Equal(t, r.Stderr, "oops\n")
	require.Len(t, words, 4)
	require.Equal(t, words[0], "1")
	require.Equal(t, words[1], "x")
	fence, err := strconv.ParseUint(words[2], 10, 64)
	require.NoError(t, err)
	assert.Contains(t, words[3], ".")
	r = lockkeeper("--shell", "echo $((LOCKKEEPER_FENCE > "+strconv.FormatUint(fence, 10)+"))", "x")
	r.Assert(t, 0, "1\n", "")

	cmd := clitest.Command(t, env, "run", "x", "--", "cat")
	cmd.Stdin = strings.NewReader("typed")
	clitest.RunCommand(t, cmd).Assert(t, 0, "typed", "")

	lockkeeper("x", "--", "lockkeeper-has-no-such-program").Assert(t, 127, "", "not found")
	lockkeeper("x", "--", "echo a | wc").Assert(t, 127, "", "use lockkeeper run --shell")
	lockkeeper("x", "--", "./report --all").Assert(t, 127, "", "use lockkeeper run --shell")
	lockkeeper("x", "--", t.TempDir()).Assert(t, 126, "", "permission denied")
	lockkeeper("x", "--", "sh", "-c", "kill -KILL $$").Assert(t, 128+9, "", "")
	if held := server.Do(t, "EXISTS", "lockkeeper:x"); held != int64(0) {
		t.Error("the lock is held after all of that")
	}
}

func TestRunConflict(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, "SET", "lockkeeper:x", "lk1:a.b:7:1700000000000000:web1/42", "PX", "600000")
	for _, tt := range []struct {
		flags, want string
		code        int
	}{
		{"--wait 0", `lockkeeper: "x" is held by web1/42 (fence 7), `, cli.ExitTimeout},
		{"--wait 0 --conflict-exit-code 0", "is held by", 0},
		{"--wait 0 -q --conflict-exit-code 9", "", 9},
	} {
		r := clitest.Run(t, append(strings.Fields("run --redis "+server.URL()+" "+tt.flags), "x", "--", "echo", "ran")...)
		r.Assert(t, tt.code, "", tt.want)
		if r.Stdout != "" || tt.want == "" && r.Stderr != "" {
			t.Errorf("%s: %+v", tt.flags, r)
		}
	}
	// On a slow machine, the time can be over before Redis has answered. TestGiveUp has the other case alone.
	r := clitest.Run(t, "run", "--redis", server.URL(), "--wait", "300ms", "x", "--", "echo", "ran")
	if r.Code != cli.ExitUnavailable {
		r.Assert(t, cli.ExitTimeout, "", "gave up after 300ms")
	}
}

func TestGiveUp(t *testing.T) {
	r := &lockedRun{lockedFlags: &lockedFlags{wait: time.Minute, conflict: 9}, name: "x", waits: true}
	err := r.acquireError(errors.Join(context.DeadlineExceeded, &lockkeeper.HeldError{Left: time.Second}))
	if cli.ExitCode(err) != 9 || !strings.HasSuffix(err.Error(), "; gave up after 1m0s") {
		t.Errorf("exit code %d: %v", cli.ExitCode(err), err)
	}
}

func TestRunUnreachable(t *testing.T) {
	t.Parallel()
	r := clitest.Run(t, "run", "--wait", "0", "--conflict-exit-code", "0", "x", "--", "echo", "ran")
	r.Assert(t, cli.ExitUnavailable, "", "lockkeeper: Redis is not serving requests; not waiting for it (redis")
	r.Assert(t, cli.ExitUnavailable, "", "dial tcp "+clitest.ClosedAddr()+": connect: connection refused; check that Redis is running")
	clitest.Run(t, "run", "-q", "--wait", "100ms", "--conflict-exit-code", "0", "x", "--", "echo", "ran").
		Assert(t, cli.ExitUnavailable, "", "no answer from Redis at "+clitest.ClosedAddr())
	clitest.Start(t, nil, "run", "--wait", "1h", "x", "--", "true").WaitForLog("waiting for up to 1h0m0s (redis")
	// Without --wait, run also waits for Redis for ever, and says so.
	server := redistest.Start(t)
	proxy := redistest.NewProxy(t, server.Addr())
	proxy.RefuseNew(true)
	process := clitest.Start(t, nil, "run", "--redis", "redis://"+proxy.Addr(), "x", "--", "sh", "-c", "echo ran >&2; exit 5")
	process.WaitForLog("lockkeeper: Redis is not serving requests; waiting indefinitely (use --wait to set a limit) (redis " + proxy.Addr())
	proxy.Heal()
	process.WaitForLog("ran")
	assert.Equal(t, process.WaitForExit(), 5)
}

func TestRunWaits(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, "SET", "lockkeeper:x", "lk1:a.b:7:1700000000000000:web1/42", "PX", "600000")
	env := []string{"LOCKKEEPER_REDIS=" + server.URL()}
	waits := func() *clitest.Process {
		process := clitest.Start(t, env, "run", "x", "--", "sh", "-c", "echo ran >&2")
		process.WaitForLog(`lockkeeper: waiting for "x", held by web1/42 (fence 7), `)
		process.WaitForLog(" left unless renewed")
		return process
	}
	for sig, want := range map[syscall.Signal]int{syscall.SIGTERM: 143, syscall.SIGQUIT: 131} {
		process := waits()
		_ = process.Cmd.Process.Signal(syscall.SIGUSR1) // this signal is for the command
		code := process.SignalAndWait(sig)
		assert.Equal(t, code, want, sig)
		assert.NotContains(t, process.Stderr(), "ran", sig)
	}
	if left := server.Do(t, "ZCARD", "{lockkeeper:x}:lk-line"); left != int64(0) {
		t.Errorf("%v places are left in the line", left)
	}
	process := waits()
	server.Do(t, "DEL", "lockkeeper:x")
	process.WaitForLog("ran")
	assert.Equal(t, process.WaitForExit(), 0)
}

// TestRunCircle: run refuses at once to wait for a command that waits for this run.
func TestRunCircle(t *testing.T) {
	t.Parallel()
	server, other := redistest.Start(t), redistest.Start(t)
	env := []string{"LOCKKEEPER_REDIS=" + server.URL()}
	const circle = `lockkeeper: "a" is already held by an outer lockkeeper command, and waiting for it would deadlock; remove`
	for _, tt := range []struct {
		between, last string // the words after lockkeeper run -q a --
		code          int
		says          string
	}{
		{last: "run -q a", code: cli.ExitUsage, says: circle},
		{between: "run b --", last: "run -q a", code: cli.ExitUsage, says: circle},
		{between: "run b --", last: "run -q c"},
		{last: "run -q --prefix other: a"},
		{last: "run -q --redis " + other.URL() + " a"},
	} {
		cmd := clitest.Command(t, env)
		args := []string{"run", "-q", "a", "--"}
		for _, inner := range []string{tt.between, tt.last + " -- true"} {
			if inner != "" {
				args = append(append(args, cmd.Path), strings.Fields(inner)...)
			}
		}
		cmd.Args = append(cmd.Args, args...)
		clitest.RunCommand(t, cmd).Assert(t, tt.code, "", tt.says)
	}
}

// TestRunSignals: the lock is held until the command has ended, whatever signals come.
func TestRunSignals(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	process := clitest.Start(t, nil, "run", "--redis", server.URL(), "--grace", "10ms", "x", "--", "sh", "-c",
		"trap 'echo user >&2' USR1; trap 'echo term >&2' TERM; trap 'exit 7' HUP; echo ready >&2; while :; do sleep 0.1; done")
	process.WaitForLog("ready")
	for sig, word := range map[syscall.Signal]string{syscall.SIGUSR1: "user", syscall.SIGTERM: "term"} {
		process.SendSignal(sig)
		process.WaitForLog(word)
	}
	time.Sleep(1100 * time.Millisecond) // after a second, another signal would end any other verb
	process.SendSignal(syscall.SIGTERM)
	redistest.WaitFor(t, "the second one has come", func() bool { return strings.Count(process.Stderr(), "term") == 2 })
	if server.Do(t, "EXISTS", "lockkeeper:x") != int64(1) {
		t.Error("the lock is free while the command runs")
	}
	if code := process.SignalAndWait(syscall.SIGHUP); code != 7 || server.Do(t, "EXISTS", "lockkeeper:x") != int64(0) {
		t.Errorf("exit code %d, or the lock is held", code)
	}
}

// stubborn is a command that only SIGKILL ends, like all processes that it has started.
const stubborn = "trap '' TERM; sleep 600 & echo pid $! >&2; while :; do sleep 1; done"

// pid returns the process ID that a command has printed.
func pid(process *clitest.Process) int {
	process.T.Helper()
	process.WaitForLog("pid ")
	var n int
	redistest.WaitFor(process.T, "it says a process id", func() bool {
		_, text, _ := strings.Cut(process.Stderr(), "pid ")
		_, err := fmt.Sscanf(text, "%d\n", &n)
		return err == nil
	})
	return n
}

// alive reports whether a process runs; a zombie does not.
func alive(t *testing.T, pid int) bool {
	t.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if errors.Is(err, os.ErrNotExist) {
		if _, err := os.Stat("/proc/self/stat"); err != nil {
			return syscall.Kill(pid, 0) == nil
		}
		return false
	}
	_, state, _ := strings.Cut(string(stat), ") ")
	return err == nil && !strings.HasPrefix(state, "Z")
}

func TestRunLosesItsKey(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	process := clitest.Start(t, nil, "run", "--redis", server.URL(), "--ttl", "10s", "--grace", "50ms", "x", "--", "sh", "-c", stubborn)
	pid := pid(process)
	server.Do(t, "DEL", "lockkeeper:x")
	if code := process.WaitForExit(); code != cli.ExitLost || alive(t, pid) {
		t.Errorf("exit code %d, or process %d runs on", code, pid)
	}
	process.AssertLogged(t, `lockkeeper: lease on "x" (fence `)
	process.AssertLogged(t, "lost: the key on the server is gone or has another owner; the command exited with code 137\n")

	// With --on-lost ignore the command runs on. Its exit code counts, but never as a success.
	for own, want := range map[int]int{0: cli.ExitLost, 4: 4} {
		process := clitest.Start(t, nil, "run", "--redis", server.URL(), "--on-lost", "ignore", "y", "--", "sh", "-c",
			fmt.Sprintf("trap 'exit %d' HUP; echo ready >&2; while :; do sleep 0.1; done", own))
		process.WaitForLog("ready")
		server.Do(t, "DEL", "lockkeeper:y")
		if code := process.SignalAndWait(syscall.SIGHUP); code != want {
			t.Errorf("exit code %d of a command that ended with %d", code, own)
		}
		process.AssertLogged(t, "the command kept running without the lock")
	}
}

// TestRunLosesRedis: with the default --grace, the command ends before another process can get the lock.
func TestRunLosesRedis(t *testing.T) {
	testcost.Long(t, "the tests that wait for a whole TTL")
	t.Parallel()
	server := redistest.Start(t)
	proxy := redistest.NewProxy(t, server.Addr())
	process := clitest.Start(t, nil, "run", "--redis", "redis://"+proxy.Addr(), "--ttl", "30s", "x", "--", "sh", "-c", stubborn)
	pid := pid(process)
	proxy.DropTraffic()
	redistest.WaitFor(t, "the lock is free", func() bool { return server.Do(t, "EXISTS", "lockkeeper:x") == int64(0) })
	if alive(t, pid) {
		t.Error("the lock is free, and the command runs")
	}
	assert.Equal(t, process.WaitForExit(), cli.ExitLost)
	process.AssertLogged(t, "no renewal was answered in time")
}

func TestRunIsKilled(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	process := clitest.Start(t, nil, "run", "--redis", server.URL(), "x", "--", "sh", "-c", stubborn)
	pid := pid(process)
	// pkill -f lockkeeper must not also hit the process that ends the command.
	found, err := exec.Command("pgrep", "-a", "-f", "-P", strconv.Itoa(process.Cmd.Process.Pid), "lockkeeper").Output()
	assert.Error(t, err, "it has the name of the program", found)
	process.SignalAndWait(syscall.SIGKILL)
	redistest.WaitFor(t, "the command is dead", func() bool { return !alive(t, pid) })
}

// TestRunEndsOtherGroups: a process with its own process group, as timeout makes one, does not run
// on without the lock, whatever ends lockkeeper.
func TestRunEndsOtherGroups(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("optional: needs Linux")
	}
	clitest.RequireProgram(t, "timeout")
	server := redistest.Start(t)
	script := "timeout 600 sh -c '" + strings.ReplaceAll(stubborn, "'", `"`) + "'; echo never >&2"
	for how, end := range map[string]func(process *clitest.Process) int{
		"SIGTERM": func(process *clitest.Process) int { return process.SignalAndWait(syscall.SIGTERM) },
		"SIGKILL": func(process *clitest.Process) int { return process.SignalAndWait(syscall.SIGKILL) },
		"a loss": func(process *clitest.Process) int {
			server.Do(t, "DEL", "lockkeeper:a loss")
			return process.WaitForExit()
		},
	} {
		process := clitest.Start(t, nil, "run", "--redis", server.URL(), "--ttl", "10s", "--grace", "50ms", how, "--", "sh", "-c", script)
		pid := pid(process)
		end(process)
		if how == "SIGKILL" {
			redistest.WaitFor(t, "the guard has killed it", func() bool { return !alive(t, pid) })
		}
		if alive(t, pid) || strings.Contains(process.Stderr(), "never") {
			t.Errorf("after %s process %d runs on", how, pid)
		}
	}
}

func TestRunHolds(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, hold := range []string{"20m", "3h"} { // shorter and longer than the TTL
		clitest.Run(t, "run", "--redis", server.URL(), "--ttl", "1h", "--min-hold", hold, "x"+hold, "--", "sh", "-c", "exit 6").Assert(t, 6, "", "")
		most, _ := time.ParseDuration(hold)
		left, _ := server.Do(t, "PTTL", "lockkeeper:x"+hold).(int64)
		if d := time.Duration(left) * time.Millisecond; d > most || d < most/2 {
			t.Errorf("--min-hold %s leaves the lock held for %s", hold, d)
		}
	}
	clitest.Run(t, "run", "--redis", server.URL(), "--min-hold", "1m", "y", "--", "lockkeeper-has-no-such-program").Assert(t, 127, "", "")
	if server.Do(t, "EXISTS", "lockkeeper:y") != int64(0) {
		t.Error("a command that was not run holds its lock")
	}
	r := clitest.Run(t, "run", "--redis", server.URL(), "--max-hold", "100ms", "--grace", "10ms", "z", "--", "sh", "-c", "trap '' TERM; while :; do sleep 1; done")
	r.Assert(t, cli.ExitLost, "", "lockkeeper: the command was terminated: it exceeded --max-hold\n")
	if server.Do(t, "EXISTS", "lockkeeper:z") != int64(0) {
		t.Error("the lock is held after --max-hold")
	}
	process := clitest.Start(t, nil, "run", "--redis", server.URL(), "--min-hold", "1m", "l", "--", "sh", "-c", "trap 'exit 0' HUP; echo ready >&2; while :; do sleep 0.1; done")
	process.WaitForLog("ready")
	server.Do(t, "SET", "lockkeeper:l", "another")
	if code := process.SignalAndWait(syscall.SIGHUP); code != cli.ExitLost || server.Do(t, "PTTL", "lockkeeper:l") != int64(-1) {
		t.Errorf("exit code %d of a run that has lost its lock, or the lock of another has a TTL now", code)
	}
}

// TestRunHandedOver: a command begins with the whole TTL, long enough to end it, though a
// lock that is handed over has a short one at first.
func TestRunHandedOver(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := []string{"LOCKKEEPER_REDIS=" + server.URL()}
	first := clitest.Start(t, env, "run", "x", "--", "sh", "-c", "trap 'exit 0' HUP; echo ready >&2; while :; do sleep 0.1; done")
	first.WaitForLog("ready")
	second := clitest.Start(t, env, "run", "--ttl", "10m", "x", "--", first.Cmd.Path, "run", "--wait", "0", "x", "--", "true")
	second.WaitForLog("waiting for")
	first.SignalAndWait(syscall.SIGHUP)
	assert.Equal(t, second.WaitForExit(), cli.ExitTimeout)
	if !regexp.MustCompile(`[0-9]m[0-9]+s left unless renewed`).MatchString(second.Stderr()) {
		t.Error("the command began with less than the TTL")
	}
}

// TestRunUnderNohup: ignored signals stay ignored, by the command too.
func TestRunUnderNohup(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	cmd := clitest.Command(t, nil, "run", "--redis", server.URL(), "x", "--", "sh", "-c", "kill -HUP $PPID; kill -HUP $$; echo still there")
	cmd.Args = append([]string{"sh", "-c", "trap '' HUP; exec \"$0\" \"$@\"", cmd.Path}, cmd.Args[1:]...)
	cmd.Path = "/bin/sh"
	clitest.RunCommand(t, cmd).Assert(t, 0, "still there\n", "")
}

// TestRunInOrder: commands run in the order of their requests, each once. LOCKKEEPER_TEST_RUNS=1000 has
// that many of them wait at the same time.
func TestRunInOrder(t *testing.T) {
	t.Parallel()
	runs := 8
	if text := os.Getenv("LOCKKEEPER_TEST_RUNS"); text != "" {
		var err error
		runs, err = strconv.Atoi(text)
		require.NoError(t, err)
	}
	server := redistest.Start(t)
	server.Do(t, "SET", "lockkeeper:x", "somebody", "PX", "3600000")
	path := filepath.Join(t.TempDir(), "ran")
	var all []*clitest.Process
	var want strings.Builder
	for i := range runs {
		all = append(all, clitest.Start(t, nil, "run", "-q", "--redis", server.URL(), "--shell", fmt.Sprintf("echo %d >>%s", i, path), "x"))
		redistest.WaitFor(t, fmt.Sprintf("%d wait", i+1), func() bool {
			return server.Do(t, "ZCARD", "{lockkeeper:x}:lk-line") == int64(i+1)
		})
		fmt.Fprintln(&want, i)
	}
	server.Do(t, "DEL", "lockkeeper:x")
	for i, process := range all {
		if code := process.WaitForExit(); code != 0 {
			t.Errorf("number %d: exit code %d", i, code)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil || string(got) != want.String() {
		t.Errorf("they ran in this order: %s (%v)", strings.ReplaceAll(string(got), "\n", " "), err)
	}
}

// TestRunAsInit: run works as the first process of a container, which the system protects from signals
// that it does not listen to.
func TestRunAsInit(t *testing.T) {
	t.Parallel()
	unshare := []string{"unshare", "--map-root-user", "--pid", "--fork", "--mount-proc"}
	if err := exec.Command(unshare[0], append(unshare[1:], "true")...).Run(); err != nil {
		t.Skip("optional: no right to start a container with unshare")
	}
	server := redistest.Start(t)
	cmd := clitest.Command(t, nil, "run", "--redis", server.URL(), "x", "--", "sh", "-c",
		"trap 'exit 9' TERM; echo $PPID; kill -TERM 1; while :; do sleep 0.1; done")
	path, err := exec.LookPath(unshare[0])
	require.NoError(t, err)
	cmd.Args = append(unshare, append([]string{cmd.Path}, cmd.Args[1:]...)...)
	cmd.Path = path
	clitest.RunCommand(t, cmd).Assert(t, 9, "1\n", "")
}
