package runcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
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

// The exit codes of a POSIX shell.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
	exitSignal        = 128 // plus the signal's number
)

// heldByWeb1 is the value of a lock that web1/42 holds with fencing token 7.
const heldByWeb1 = "lk1:a.b:7:1700000000000000:web1/42"

// ignoreSIGTERM is a script that only SIGKILL can stop. It prints the PID of a child that also ignores SIGTERM.
const ignoreSIGTERM = "trap '' TERM; sleep 600 & echo pid $! >&2; while :; do sleep 1; done"

// exitOnSIGHUP returns a script that logs "ready" and runs until it receives SIGHUP.
func exitOnSIGHUP(code int) string {
	return fmt.Sprintf("trap 'exit %d' HUP; echo ready >&2; while :; do sleep 0.1; done", code)
}

// startScript starts a shell script under lockkeeper run. args holds the flags and the lock name.
func startScript(t *testing.T, url, script string, args ...string) *clitest.Process {
	t.Helper()
	args = slices.Concat([]string{"run", "--redis", url}, args, []string{"--", "sh", "-c", script})
	return clitest.Start(t, nil, args...)
}

func isHeld(t *testing.T, server *redistest.Server, name string) bool {
	t.Helper()
	return server.Do(t, "EXISTS", "lockkeeper:"+name).(int64) == 1
}

func TestRunRejectsInvalidUsage(t *testing.T) {
	t.Parallel()
	const example = "example: lockkeeper run nightly-report -- ./report.sh --all"
	for args, want := range map[string]string{
		"":           "missing lock name before --; " + example,
		"-- ls":      "missing lock name",
		"x":          "missing command after --; " + example,
		"x --":       "missing command",
		"x ls":       "expected one lock name, followed by -- and the command; " + example,
		"-n x -- ls": "unknown shorthand flag: 'n' in -n; did you mean --wait 0?",
		"-z x -- ls": "unknown shorthand flag: 'z' in -z; see lockkeeper run --help",
		"x ls -l":    "unknown shorthand flag: 'l' in -l; put the command and its flags after --, for " + example,
		"x y -- ls":  "one lock name",

		"--shell true x -- ls": "--shell and a command after -- are mutually exclusive",
		"--shell x -- ls":      "use lockkeeper run --shell 'COMMAND' NAME",
		"x --shell -- ls":      "use lockkeeper run --shell 'COMMAND' NAME",

		"--ttl 999ms x -- ls": "--ttl 999ms: must be at least 1s",
		"--ttl 10s --grace 2s x -- l": "--grace 2s requires --ttl 12s or more, " +
			"so that the command exits before the lock expires",

		"--wait -1s x -- ls":              "--wait -1s: must not be negative",
		"--wait 5 x -- ls":                `--wait "5": expected a duration such as 5s, 10m or 1h; see lockkeeper run --help`,
		"--wait 10min x -- ls":            `--wait "10min": expected a duration such as`,
		"--conflict-exit-code no x -- ls": "must be an integer; see lockkeeper run --help",
		"--wait 1ms x -- ls":              "--wait 1ms: must be 0 or at least 100ms",
		"--on-lost stop x -- ls":          `--on-lost "stop": must be terminate or ignore`,

		"--min-hold 2s --max-hold 1s x -- ls": "--min-hold 2s is longer than --max-hold 1s",
		"--conflict-exit-code 256 x -- ls":    "--conflict-exit-code 256: must be between 0 and 255",

		"--slots 0 x -- ls":          "--slots 0: must be between 1 and 10000",
		"--slots 10001 x -- ls":      "--slots 10001: must be between 1 and 10000",
		"--slots 2 --shared x -- ls": "--slots and --shared are mutually exclusive",

		"a}b -- ls": "braces must form a hash tag",
		"--metrics 7576 x -- ls": `--metrics "7576": missing port in address; ` +
			"use a local address with a free port, such as --metrics 127.0.0.1:7576",
	} {
		t.Run(args, func(t *testing.T) {
			r := clitest.Run(t, strings.Fields("run "+args)...)

			r.Assert(t, cli.ExitUsage, "", want)
			assert.Equal(t, strings.Count(r.Stderr, "\n"), 1, r.Stderr)
		})
	}
}

func TestRunWarnsOfKilledBackgroundProcesses(t *testing.T) {
	t.Parallel()
	env := []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL()}

	r := clitest.RunWithEnv(t, env, "run", "--quiet", "--shell", "nohup sleep 600 >/dev/null 2>&1 &", "deploy")

	r.Assert(t, 0, "", "were killed; start a daemon with setsid")
}

func TestRunForwardsEnvironmentStreamsAndExitCode(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := []string{"LOCKKEEPER_REDIS=" + server.URL(), "SECRET=1"}
	run := func(args ...string) clitest.Result {
		return clitest.RunWithEnv(t, env, append([]string{"run"}, args...)...)
	}

	const printEnv = "echo $SECRET $LOCKKEEPER_NAME $LOCKKEEPER_FENCE $LOCKKEEPER_OWNER"
	r := run("x", "--", "sh", "-c", printEnv+"; echo oops >&2; exit 3")
	words := strings.Fields(r.Stdout)
	require.Equal(t, r.Code, 3)
	require.Equal(t, r.Stderr, "oops\n")
	require.Len(t, words, 4)
	require.Equal(t, words[0], "1")
	require.Equal(t, words[1], "x")

	fence, err := strconv.ParseUint(words[2], 10, 64)
	require.NoError(t, err)
	assert.Contains(t, words[3], ".")

	r = run("--shell", fmt.Sprintf("echo $((LOCKKEEPER_FENCE > %d))", fence), "x")
	r.Assert(t, 0, "1\n", "")

	cmd := clitest.Command(t, env, "run", "x", "--", "cat")
	cmd.Stdin = strings.NewReader("typed")
	clitest.RunCommand(t, cmd).Assert(t, 0, "typed", "")

	run("x", "--", "lockkeeper-has-no-such-program").Assert(t, exitNotFound, "", "not found")
	run("x", "--", "echo a | wc").Assert(t, exitNotFound, "", "use lockkeeper run --shell")
	run("x", "--", "./report --all").Assert(t, exitNotFound, "", "use lockkeeper run --shell")
	run("x", "--", t.TempDir()).Assert(t, exitNotExecutable, "", "permission denied")
	run("x", "--", "sh", "-c", "kill -KILL $$").Assert(t, exitSignal+int(syscall.SIGKILL), "", "")
	assert.False(t, isHeld(t, server, "x"), "every run must release the lock")
}

func TestRunSuggestsFixForCRLFScript(t *testing.T) {
	server := redistest.Start(t)
	for name, shebang := range map[string]string{"direct": "#!/bin/sh", "through env": "#!/usr/bin/env sh"} {
		t.Run(name, func(t *testing.T) {
			script := clitest.WriteFile(t, "ann's job.sh", shebang+"\r\necho done\r\n")
			require.NoError(t, os.Chmod(script, 0o700))
			args := []string{"run", "--redis", server.URL(), "x", "--", script}

			failed := clitest.Run(t, args...)

			failed.Assert(t, exitNotFound, "", "CRLF")
			_, fix, _ := strings.Cut(failed.Stderr, "convert it with: ")
			require.NoError(t, exec.Command("sh", "-c", fix).Run(), fix)
			clitest.Run(t, args...).Assert(t, 0, "done\n", "")
		})
	}
}

func TestRunSkipsCommandIfLockIsHeld(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, "SET", "lockkeeper:x", heldByWeb1, "PX", "600000")

	for _, tt := range []struct {
		flags, want string
		code        int
	}{
		{flags: "--wait 0", code: cli.ExitTimeout, want: `lockkeeper: "x" is held by web1/42 (fence 7), `},
		{flags: "--wait 0 --conflict-exit-code 0", code: 0, want: "is held by"},
		{flags: "--wait 0 -q --conflict-exit-code 9", code: 9},
	} {
		t.Run(tt.flags, func(t *testing.T) {
			r := clitest.Run(t, strings.Fields("run --redis "+server.URL()+" "+tt.flags+" x -- echo ran")...)

			r.Assert(t, tt.code, "", tt.want)
			assert.Equal(t, r.Stdout, "")
			if tt.want == "" {
				assert.Equal(t, r.Stderr, "")
			}
		})
	}

	// On a slow host, the wait can time out before Redis responds. TestWaitTimeoutIsAConflict has no such race.
	r := clitest.Run(t, "run", "--redis", server.URL(), "--wait", "300ms", "x", "--", "echo", "ran")
	if r.Code != cli.ExitUnavailable {
		r.Assert(t, cli.ExitTimeout, "", "gave up after 300ms")
	}
}

func TestWaitTimeoutIsAConflict(t *testing.T) {
	r := &lockedRun{lockedFlags: &lockedFlags{wait: time.Minute, conflict: 9}, name: "x", waits: true}

	err := r.acquireError(errors.Join(context.DeadlineExceeded, &lockkeeper.HeldError{Left: time.Second}))

	require.Equal(t, cli.ExitCode(err), 9, err)
	if want := "; gave up after 1m0s"; !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %q, want suffix %q", err, want)
	}
}

func TestRunReportsUnreachableRedis(t *testing.T) {
	t.Parallel()
	r := clitest.Run(t, "run", "--wait", "0", "--conflict-exit-code", "0", "x", "--", "echo", "ran")
	r.Assert(t, cli.ExitUnavailable, "", "lockkeeper: Redis is not serving requests; not waiting for it (redis")
	refused := "dial tcp " + clitest.ClosedAddr() + ": connect: connection refused; check that Redis is running"
	r.Assert(t, cli.ExitUnavailable, "", refused)

	clitest.Run(t, "run", "-q", "--wait", "100ms", "--conflict-exit-code", "0", "x", "--", "echo", "ran").
		Assert(t, cli.ExitUnavailable, "", "no answer from Redis at "+clitest.ClosedAddr())
	clitest.Start(t, nil, "run", "--wait", "1h", "x", "--", "true").WaitForLog("waiting for up to 1h0m0s (redis")

	// Without --wait, run waits for Redis indefinitely, and says so.
	server := redistest.Start(t)
	proxy := redistest.NewProxy(t, server.Addr())
	proxy.RefuseNew(true)
	process := startScript(t, "redis://"+proxy.Addr(), "echo ran >&2; exit 5", "x")
	const waiting = "lockkeeper: Redis is not serving requests; waiting indefinitely (use --wait to set a limit)"
	process.WaitForLog(waiting + " (redis " + proxy.Addr())

	proxy.Heal()
	process.WaitForLog("ran")
	assert.Equal(t, process.WaitForExit(), 5)
}

func TestRunWaitsUntilReleaseOrSignal(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, "SET", "lockkeeper:x", heldByWeb1, "PX", "600000")
	env := []string{"LOCKKEEPER_REDIS=" + server.URL()}
	startWaiter := func() *clitest.Process {
		process := clitest.Start(t, env, "run", "x", "--", "sh", "-c", "echo ran >&2")
		process.WaitForLog(`lockkeeper: waiting for "x", held by web1/42 (fence 7), `)
		process.WaitForLog(" left unless renewed")
		return process
	}

	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGQUIT} {
		process := startWaiter()
		process.SendSignal(syscall.SIGUSR1) // meant for the command, so it must not end the wait
		assert.Equal(t, process.SignalAndWait(sig), exitSignal+int(sig))
		assert.NotContains(t, process.Stderr(), "ran", sig)
	}
	assert.Equal(t, server.Do(t, "ZCARD", "{lockkeeper:x}:lk-line").(int64), 0, "the wait queue must be empty")

	process := startWaiter()
	server.Do(t, "DEL", "lockkeeper:x")
	process.WaitForLog("ran")
	assert.Equal(t, process.WaitForExit(), 0)
}

func TestNestedRunDetectsDeadlock(t *testing.T) {
	t.Parallel()
	server, other := redistest.Start(t), redistest.Start(t)
	env := []string{"LOCKKEEPER_REDIS=" + server.URL()}
	const deadlock = `lockkeeper: "a" is already held by an outer lockkeeper command, ` +
		"and waiting for it would deadlock; remove"

	for _, tt := range []struct {
		name   string
		nested []string // the commands inside lockkeeper run -q a, outermost first
		code   int
		want   string
	}{
		{name: "same lock", nested: []string{"run -q a"}, code: cli.ExitUsage, want: deadlock},
		{name: "same lock inside another", nested: []string{"run b", "run -q a"}, code: cli.ExitUsage, want: deadlock},
		{name: "other locks", nested: []string{"run b", "run -q c"}},
		{name: "other prefix", nested: []string{"run -q --prefix other: a"}},
		{name: "other server", nested: []string{"run -q --redis " + other.URL() + " a"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			cmd := clitest.Command(t, env, "run", "-q", "a")
			for _, inner := range tt.nested {
				cmd.Args = slices.Concat(cmd.Args, []string{"--", cmd.Path}, strings.Fields(inner))
			}
			cmd.Args = append(cmd.Args, "--", "true")

			clitest.RunCommand(t, cmd).Assert(t, tt.code, "", tt.want)
		})
	}
}

func TestRunForwardsSignalsAndHoldsLockUntilExit(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	script := "trap 'echo user >&2' USR1; trap 'echo term >&2' TERM; " + exitOnSIGHUP(7)
	process := startScript(t, server.URL(), script, "--grace", "10ms", "x")
	process.WaitForLog("ready")

	for sig, word := range map[syscall.Signal]string{syscall.SIGUSR1: "user", syscall.SIGTERM: "term"} {
		process.SendSignal(sig)
		process.WaitForLog(word)
	}

	time.Sleep(1100 * time.Millisecond) // after one second, a repeated signal would abort any other subcommand
	process.SendSignal(syscall.SIGTERM)
	redistest.WaitFor(t, "the second SIGTERM arrives", func() bool { return strings.Count(process.Stderr(), "term") == 2 })
	assert.True(t, isHeld(t, server, "x"), "the lock must be held while the command runs")

	assert.Equal(t, process.SignalAndWait(syscall.SIGHUP), 7)
	assert.False(t, isHeld(t, server, "x"), "the lock must be released when the command exits")
}

func TestRunWarnsIfCommandIgnoresSIGTERM(t *testing.T) {
	testcost.Long(t, "waits for a TTL")
	t.Parallel()
	server := redistest.Start(t)
	process := startScript(t, server.URL(), "trap '' TERM; "+exitOnSIGHUP(7), "--quiet", "--ttl", "5s", "x")
	process.WaitForLog("ready")

	process.SendSignal(syscall.SIGTERM)
	process.WaitForLog("the command was told to stop, but still holds its lock")

	assert.True(t, isHeld(t, server, "x"), "the lock must be held while the command runs")
	assert.Equal(t, process.SignalAndWait(syscall.SIGHUP), 7)
}

// waitForPID returns the process ID that the command prints.
func waitForPID(process *clitest.Process) int {
	process.T.Helper()
	process.WaitForLog("pid ")
	var n int
	redistest.WaitFor(process.T, "the command prints a PID", func() bool {
		_, text, _ := strings.Cut(process.Stderr(), "pid ")
		_, err := fmt.Sscanf(text, "%d\n", &n)
		return err == nil
	})
	return n
}

// isRunning reports whether a process exists and is not a zombie.
func isRunning(t *testing.T, pid int) bool {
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

func TestRunKillsCommandIfKeyIsDeleted(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	process := startScript(t, server.URL(), ignoreSIGTERM, "--ttl", "10s", "--grace", "50ms", "x")
	pid := waitForPID(process)

	server.Do(t, "DEL", "lockkeeper:x")

	assert.Equal(t, process.WaitForExit(), cli.ExitLost)
	assert.False(t, isRunning(t, pid), "the command's child outlived the run")
	process.AssertLogged(t, `lockkeeper: lease on "x" (fence `)
	process.AssertLogged(t, "lost: the key on the server is gone or has another owner; the command exited with code 137\n")

	// With --on-lost ignore, the command keeps running. Its exit code is passed on, unless it is 0.
	for commandCode, want := range map[int]int{0: cli.ExitLost, 4: 4} {
		process := startScript(t, server.URL(), exitOnSIGHUP(commandCode), "--on-lost", "ignore", "y")
		process.WaitForLog("ready")
		server.Do(t, "DEL", "lockkeeper:y")

		assert.Equal(t, process.SignalAndWait(syscall.SIGHUP), want)
		process.AssertLogged(t, "the command kept running without the lock")
	}
}

// With the default --grace, the command is killed before another process can acquire the lock.
func TestRunKillsCommandIfRedisIsUnreachable(t *testing.T) {
	testcost.Long(t, "the tests that wait for a whole TTL")
	t.Parallel()
	server := redistest.Start(t)
	proxy := redistest.NewProxy(t, server.Addr())
	process := startScript(t, "redis://"+proxy.Addr(), ignoreSIGTERM, "--ttl", "30s", "x")
	pid := waitForPID(process)

	proxy.DropTraffic()
	redistest.WaitFor(t, "the lock is free", func() bool { return !isHeld(t, server, "x") })

	assert.False(t, isRunning(t, pid), "the command outlived its lock")
	assert.Equal(t, process.WaitForExit(), cli.ExitLost)
	process.AssertLogged(t, "no renewal was answered in time")
}

// The cleanup after a loss can take longer than a short TTL, and callers rely on EOF to stop working.
func TestRunClosesStdoutBeforeCleaningUpALostLock(t *testing.T) {
	testcost.Long(t, "the tests that wait for a whole TTL")
	t.Parallel()
	server := redistest.Start(t)

	// On a busy machine, the cleanup may time out before the signal arrives.
	redistest.WaitFor(t, "run is still alive after EOF", func() bool {
		proxy := redistest.NewProxy(t, server.Addr())
		reader, writer, err := os.Pipe()
		require.NoError(t, err)
		defer reader.Close()
		cmd := clitest.Command(t, nil, "run", "--redis", "redis://"+proxy.Addr(), "--ttl", "3s", "x", "--",
			"sh", "-c", "echo held; exec sleep 600")
		cmd.Stdout = writer
		process := clitest.StartCommand(t, cmd)
		require.NoError(t, writer.Close())
		_, _ = reader.Read(make([]byte, 1)) // until the command runs, or the lock is lost before that

		proxy.DropTraffic()
		held, err := io.ReadAll(reader)
		require.NoError(t, err)

		_ = cmd.Process.Kill() // it may have exited
		const killed = -1
		return process.WaitForExit() == killed && len(held) > 0
	})
}

func TestRunNamesProgramInRelativePathEntry(t *testing.T) {
	t.Parallel()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	require.NoError(t, os.Symlink("/bin/sh", dir+"/migrate"))
	cmd := clitest.Command(t, []string{"PATH=."}, "run", "--redis", redistest.Start(t).URL(), "x", "--", "migrate")
	cmd.Dir = dir

	r := clitest.RunCommand(t, cmd)

	r.Assert(t, exitNotExecutable, "", "write its full path: "+dir+"/migrate\n")
}

func TestKillingRunKillsCommand(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	process := startScript(t, server.URL(), ignoreSIGTERM, "x")
	pid := waitForPID(process)

	// pkill -f lockkeeper must not also match the guard, the process that kills the command.
	found, err := exec.Command("pgrep", "-a", "-f", "-P", strconv.Itoa(process.Cmd.Process.Pid), "lockkeeper").Output()
	assert.Error(t, err, "a child process has lockkeeper in its command line", string(found))

	process.SignalAndWait(syscall.SIGKILL)
	redistest.WaitFor(t, "the command is dead", func() bool { return !isRunning(t, pid) })
}

// However lockkeeper exits, it leaves no descendant running without the lock, even in another process group. The
// timeout command creates such a group.
func TestRunKillsOtherProcessGroups(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("optional: needs Linux")
	}
	clitest.RequireProgram(t, "timeout")
	server := redistest.Start(t)
	script := "timeout 600 sh -c '" + strings.ReplaceAll(ignoreSIGTERM, "'", `"`) + "'; echo never >&2"

	for name, stop := range map[string]func(process *clitest.Process) int{
		"SIGTERM": func(process *clitest.Process) int { return process.SignalAndWait(syscall.SIGTERM) },
		"SIGKILL": func(process *clitest.Process) int { return process.SignalAndWait(syscall.SIGKILL) },
		"lost lock": func(process *clitest.Process) int {
			server.Do(process.T, "DEL", "lockkeeper:lost lock")
			return process.WaitForExit()
		},
	} {
		t.Run(name, func(t *testing.T) {
			process := startScript(t, server.URL(), script, "--ttl", "10s", "--grace", "50ms", name)
			pid := waitForPID(process)

			stop(process)

			if name == "SIGKILL" {
				redistest.WaitFor(t, "the guard kills the descendant", func() bool { return !isRunning(t, pid) })
			}
			assert.False(t, isRunning(t, pid), "the descendant outlived the run")
			assert.NotContains(t, process.Stderr(), "never")
		})
	}
}

func TestRunEnforcesMinAndMaxHold(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	run := func(args ...string) clitest.Result {
		return clitest.Run(t, append([]string{"run", "--redis", server.URL()}, args...)...)
	}

	for _, hold := range []time.Duration{20 * time.Minute, 3 * time.Hour} { // shorter and longer than the TTL
		name := "x" + hold.String()
		run("--ttl", "1h", "--min-hold", hold.String(), name, "--", "sh", "-c", "exit 6").Assert(t, 6, "", "")

		ttl := time.Duration(server.Do(t, "PTTL", "lockkeeper:"+name).(int64)) * time.Millisecond
		assert.LessOrEqual(t, ttl, hold)
		assert.GreaterOrEqual(t, ttl, hold/2)
	}

	run("--min-hold", "1m", "y", "--", "lockkeeper-has-no-such-program").Assert(t, exitNotFound, "", "")
	assert.False(t, isHeld(t, server, "y"), "--min-hold must not apply to a command that never started")

	r := run("--max-hold", "100ms", "--grace", "10ms", "z", "--", "sh", "-c", "trap '' TERM; while :; do sleep 1; done")
	r.Assert(t, cli.ExitLost, "", "lockkeeper: the command was terminated: it exceeded --max-hold\n")
	assert.False(t, isHeld(t, server, "z"), "the lock must be released after --max-hold")

	process := startScript(t, server.URL(), exitOnSIGHUP(0), "--min-hold", "1m", "l")
	process.WaitForLog("ready")
	server.Do(t, "SET", "lockkeeper:l", "another")
	assert.Equal(t, process.SignalAndWait(syscall.SIGHUP), cli.ExitLost)
	assert.Equal(t, server.Do(t, "PTTL", "lockkeeper:l").(int64), -1, "another holder's key must not get a TTL")
}

// A handoff grants only a short TTL. The command must start with the full one, which leaves time to terminate it.
func TestRunStartsWithFullTTLAfterHandoff(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := []string{"LOCKKEEPER_REDIS=" + server.URL()}

	first := clitest.Start(t, env, "run", "x", "--", "sh", "-c", exitOnSIGHUP(0))
	first.WaitForLog("ready")
	printTTL := []string{first.Cmd.Path, "run", "--wait", "0", "x", "--", "true"} // as part of its error
	second := clitest.Start(t, env, append([]string{"run", "--ttl", "10m", "x", "--"}, printTTL...)...)
	second.WaitForLog("waiting for")

	first.SignalAndWait(syscall.SIGHUP)

	assert.Equal(t, second.WaitForExit(), cli.ExitTimeout)
	if !regexp.MustCompile(`[0-9]m[0-9]+s left unless renewed`).MatchString(second.Stderr()) {
		t.Errorf("got %q, want a TTL of several minutes", second.Stderr())
	}
}

// As under nohup, both lockkeeper and the command keep ignoring SIGHUP.
func TestRunKeepsIgnoredSignalsIgnored(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	const script = "kill -HUP $PPID; kill -HUP $$; echo still there"
	cmd := clitest.Command(t, nil, "run", "--redis", server.URL(), "x", "--", "sh", "-c", script)
	cmd.Args = append([]string{"sh", "-c", "trap '' HUP; exec \"$0\" \"$@\"", cmd.Path}, cmd.Args[1:]...)
	cmd.Path = "/bin/sh"

	clitest.RunCommand(t, cmd).Assert(t, 0, "still there\n", "")
}

// Commands run once each, in the order of their requests. LOCKKEEPER_TEST_RUNS sets how many wait at the same time.
func TestRunServesWaitersInOrder(t *testing.T) {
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

	var waiters []*clitest.Process
	var want strings.Builder
	for i := range runs {
		script := fmt.Sprintf("echo %d >>%s", i, path)
		waiters = append(waiters, clitest.Start(t, nil, "run", "-q", "--redis", server.URL(), "--shell", script, "x"))
		redistest.WaitFor(t, fmt.Sprintf("%d processes are waiting", i+1), func() bool {
			return server.Do(t, "ZCARD", "{lockkeeper:x}:lk-line") == int64(i+1)
		})
		fmt.Fprintln(&want, i)
	}

	server.Do(t, "DEL", "lockkeeper:x")

	for i, waiter := range waiters {
		assert.Equal(t, waiter.WaitForExit(), 0, fmt.Sprint("waiter ", i))
	}
	assert.Equal(t, clitest.ReadFile(t, path), want.String())
}

// The kernel delivers a signal to the first process of a container only if that process handles it.
func TestRunForwardsSignalsAsPID1(t *testing.T) {
	t.Parallel()
	unshare := []string{"unshare", "--map-root-user", "--pid", "--fork", "--mount-proc"}
	if err := exec.Command(unshare[0], append(unshare[1:], "true")...).Run(); err != nil {
		t.Skip("optional: no permission to start a container with unshare")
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
