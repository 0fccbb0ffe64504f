package smoke

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// timeout limits each process and each wait. Only a failing test reaches it.
const timeout = 3 * time.Minute

// TestMain lets the test binary double as the command that lockkeeper runs, since Windows has no sh, echo or sleep.
func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == "child" {
		os.Exit(runChild(os.Args[2], os.Args[3:]))
	}

	m.Run()
}

func runChild(action string, args []string) (exitCode int) {
	switch action {
	case "echo":
		fmt.Printf("lock=%s args=%q\n", os.Getenv("LOCKKEEPER_NAME"), args)
		return 0
	case "connect": // stays connected until it is terminated or the test hangs up
		conn, err := net.Dial("tcp", args[0])
		if err != nil {
			panic(err)
		}
		defer conn.Close()

		_, _ = conn.Read(make([]byte, 1))
		return 0
	case "exit-3":
		return 3
	default:
		panic("unknown action " + action)
	}
}

// buildBinary returns the path of the binary under test.
func buildBinary(t *testing.T) string {
	t.Helper()
	if binary := os.Getenv("LOCKKEEPER_BINARY"); binary != "" {
		return binary
	}

	binary := filepath.Join(t.TempDir(), "lockkeeper.exe") // only Windows needs the extension
	cmd := exec.CommandContext(t.Context(), "go", "build", "-C", "../..",
		"-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", binary, "./cmd/lockkeeper")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, string(output))
	return binary
}

// A fixture runs lockkeeper with a private working directory and Redis server.
type fixture struct {
	t      *testing.T
	binary string
	self   string // the test binary
	dir    string
	redis  *redis.Client
}

func newFixture(t *testing.T, binary string) *fixture {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)

	listener := listen(t)
	addr := listener.Addr().(*net.TCPAddr)
	require.NoError(t, listener.Close())

	client := redis.NewClient(&redis.Options{Addr: addr.String()})
	t.Cleanup(func() { client.Close() })

	f := &fixture{t: t, binary: binary, self: self, dir: t.TempDir(), redis: client}
	config := f.writeFile("redis.conf", fmt.Sprintf("bind 127.0.0.1\nport %d\nsave \"\"\n", addr.Port))
	f.startProgram(cmp.Or(os.Getenv("LOCKKEEPER_REDIS_SERVER"), "redis-server"), config)
	waitFor(t, "Redis to start", func() bool { return client.Ping(t.Context()).Err() == nil })
	return f
}

func (f *fixture) writeFile(name, text string) (path string) {
	f.t.Helper()
	path = filepath.Join(f.dir, name)
	require.NoError(f.t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// run runs lockkeeper, requires it to succeed, and returns its output.
func (f *fixture) run(args ...string) string {
	f.t.Helper()
	p := f.start(args...)
	p.requireExit(0)
	return p.output()
}

// start starts lockkeeper in the background.
func (f *fixture) start(args ...string) *process {
	f.t.Helper()
	return f.startProgram(f.binary, args...)
}

// startProgram starts a process that is killed when the test ends. Its output is logged if the test fails.
func (f *fixture) startProgram(program string, args ...string) *process {
	f.t.Helper()
	log, err := os.CreateTemp(f.dir, "output-")
	require.NoError(f.t, err)
	defer log.Close()

	ctx, cancel := context.WithTimeout(f.t.Context(), timeout)
	f.t.Cleanup(cancel)

	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = f.dir, log, log
	cmd.Env = []string{"LOCKKEEPER_REDIS=redis://" + f.redis.Options().Addr}
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "LOCKKEEPER_") {
			cmd.Env = append(cmd.Env, variable)
		}
	}
	require.NoError(f.t, cmd.Start())

	p := &process{t: f.t, cmd: cmd, logPath: log.Name()}
	f.t.Cleanup(func() {
		p.kill()
		if f.t.Failed() {
			f.t.Logf("%s\n%s", cmd, p.output())
		}
	})
	return p
}

type process struct {
	t       *testing.T
	cmd     *exec.Cmd
	logPath string
}

// output returns what the process has written to stdout and stderr so far.
func (p *process) output() string {
	p.t.Helper()
	data, err := os.ReadFile(p.logPath)
	require.NoError(p.t, err)
	return string(data)
}

func (p *process) waitForOutput(text string) {
	p.t.Helper()
	waitFor(p.t, "the output "+text, func() bool { return strings.Contains(p.output(), text) })
}

func (p *process) requireExit(code int) {
	p.t.Helper()
	err := p.cmd.Wait()
	require.Equal(p.t, p.cmd.ProcessState.ExitCode(), code, err)
}

// kill does nothing if the process has already exited.
func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

func listen(t *testing.T) *net.TCPListener {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	require.NoError(t, listener.SetDeadline(time.Now().Add(timeout)))
	return listener
}

func waitFor(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(timeout); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}
