package packaging_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
)

// namespaceScript runs a program with a private network, /etc, /opt and /usr. The manual's hostnames resolve to
// localhost, its ports are free, and changes to those directories are discarded on exit.
const namespaceScript = `set -e
ip link set lo up
mount -t tmpfs tmpfs /mnt
for folder in etc opt usr; do
	mkdir -p /mnt/$folder/upper /mnt/$folder/work
	mount -t overlay -o lowerdir=/$folder,upperdir=/mnt/$folder/upper,workdir=/mnt/$folder/work overlay /$folder
done
echo '127.0.0.1 localhost redis.example.com db.example.com db' >/etc/hosts
exec "$@"`

// envInNamespaces is set for a test that runs in those namespaces.
const envInNamespaces = "LOCKKEEPER_TEST_OWN_MACHINE"

var failedTest = regexp.MustCompile(`FAIL: \S+`)

// rerunInNamespaces runs the matching tests in new namespaces. It returns false if that is forbidden, as in many
// containers, or if the test is already running there.
func rerunInNamespaces(t *testing.T, pattern string) bool {
	t.Helper()
	args := []string{"--net", "--mount", "bash", "-c", namespaceScript, "bash"}
	if os.Getenv(envInNamespaces) != "" {
		return false
	}
	if out, err := exec.Command("unshare", append(args, "true")...).CombinedOutput(); err != nil {
		t.Logf("substituting the manual's ports and directories: unshare: %v %s", err, out)
		return false
	}

	cmd := exec.CommandContext(t.Context(), "unshare", append(args, os.Args[0], "-test.v", "-test.run="+pattern)...)
	cmd.Env = append(os.Environ(), envInNamespaces+"=1")
	out, err := cmd.CombinedOutput()
	assert.NoError(t, err, failedTest.FindAllString(string(out), -1)) // before the output, which CI may truncate
	t.Logf("%s", out)
	if err == nil && strings.Contains(string(out), "\n--- SKIP") {
		t.SkipNow()
	}
	return true
}

// A machine has what the documents expect: servers, programs and directories.
type machine struct {
	*user
	redis    *redistest.Server
	database *sqltest.Server
	// localize replaces the manual's addresses and directories with the test's. In private namespaces it does nothing.
	localize *strings.Replacer
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	u := newUser(t)
	bin := filepath.Join(u.dir, "bin")
	m := &machine{user: u, localize: strings.NewReplacer()}

	var database *sqltest.Server
	if os.Getenv(envInNamespaces) != "" {
		m.redis = redistest.Start(t, redistest.Port(6379))
		database = sqltest.Start(t, sqltest.Postgres, sqltest.Port(5432))
		// There is no network: the modules that the tests need have already been downloaded.
		cache := strings.TrimSpace(u.run("go env GOMODCACHE"))
		u.env = append(u.env, "GOSUMDB=off", "GOPROXY=file://"+cache+"/cache/download")
	} else {
		m.redis = redistest.Start(t)
		database = sqltest.Start(t, sqltest.Postgres)

		root := filepath.Join(u.dir, "root")
		pairs := []string{
			"db.example.com:5432", database.Addr(), "localhost:5432", database.Addr(), "-h db.example.com", "-h 127.0.0.1",
		}
		for _, address := range []string{"redis.example.com:6379", "localhost:6379", "db:6379"} {
			pairs = append(pairs, address, m.redis.Addr())
		}
		pairs = append(pairs, "redis.example.com 6379", "127.0.0.1 "+strconv.Itoa(m.redis.Port()))
		for _, folder := range []string{
			"/etc/bash_completion.d", "/etc/lockkeeper", "/etc/systemd/system", "/opt/", "/usr/bin/backup", "/usr/local/",
		} {
			pairs = append(pairs, folder, root+folder)
		}
		m.localize = strings.NewReplacer(pairs...)
		m.writeScript(filepath.Join(bin, "redis-cli"), fmt.Sprintf(`exec /usr/bin/redis-cli -p %d "$@"`, m.redis.Port()))
	}
	m.database = database

	m.writeScript(filepath.Join(bin, "sudo"), `exec "$@"`) // root needs no sudo, and may not have it

	// The reader has no crontab, whoever runs the tests.
	m.writeScript(filepath.Join(bin, "crontab"), "exit 1")
	for _, folder := range []string{"/usr/local/bin", "/etc/bash_completion.d", "/etc/systemd/system"} {
		require.NoError(t, os.MkdirAll(m.localize.Replace(folder), 0o755))
	}

	// The README installs the program; other pages expect it in PATH.
	err := os.Symlink(filepath.Join(u.dir, "go", "bin", "lockkeeper"), m.localize.Replace("/usr/local/bin/lockkeeper"))
	require.NoError(t, err)
	path := m.localize.Replace("/usr/local/bin:") + bin + ":" + os.Getenv("PATH")
	u.env = append(u.env, "PATH="+path, "PGPORT="+strconv.Itoa(database.Port()))
	return m
}

// writeScript writes an executable script.
func (m *machine) writeScript(path, text string) {
	m.t.Helper()
	require.NoError(m.t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(m.t, os.WriteFile(path, []byte("#!/bin/sh\n"+text+"\n"), 0o755))
}

// A shell runs statements one at a time, as if they were pasted from a page. Variables, the working directory and
// the exit code carry over.
type shell struct {
	t        *testing.T
	dir      string // for its statements and their output
	input    *os.File
	replies  *bufio.Reader
	pipe     *os.File
	started  int
	services []*service
}

// Without a trap, bash would end together with a service that SIGINT ends, before it has written the exit code.
// Without disown, it would report a service's exit in the output of whichever statement is running.
// With the MAKEFLAGS of make --jobs, a make of the page would take the descriptors 3 and 4 for its job server.
const shellLoop = `set -m
unset MAKEFLAGS MFLAGS MAKELEVEL
status=0
while IFS= read -r file <&3; do
	case $file in
	*.service) { trap : INT; . "$file"; echo $? >"$file.status"; } >"$file.out" 2>&1 3<&- 4>&- & disown; echo $! >&4 ;;
	*) (exit $status); . "$file" >"$file.out" 2>&1; status=$?; echo $status >&4 ;;
	esac
done`

func newShell(t *testing.T, dir string, env []string) *shell {
	t.Helper()
	read, run, err := os.Pipe()
	require.NoError(t, err)
	pipe, answer, err := os.Pipe()
	require.NoError(t, err)

	cmd := exec.Command("bash", "-c", shellLoop)
	cmd.Dir, cmd.Env, cmd.ExtraFiles = dir, env, []*os.File{read, answer}
	require.NoError(t, cmd.Start())
	_, _ = read.Close(), answer.Close() // the shell has its own

	s := &shell{t: t, dir: t.TempDir(), input: run, pipe: pipe, replies: bufio.NewReader(pipe)}
	t.Cleanup(func() {
		_ = run.Close() // this ends the shell
		timer := time.AfterFunc(waitTimeout, func() { _ = cmd.Process.Kill() })
		defer timer.Stop()
		_ = cmd.Wait() // returns the code of its last command
		_ = pipe.Close()
	})
	return s
}

// These timeouts allow for a busy host. A statement may build the program; nothing else takes minutes.
const (
	statementTimeout = 30 * time.Minute
	waitTimeout      = 2 * time.Minute
)

// start sends a statement to the shell. The reply is its exit code or, for a service, its process ID.
func (s *shell) start(statement, kind string) (file string, answer int) {
	s.t.Helper()
	s.started++
	file = filepath.Join(s.dir, strconv.Itoa(s.started)+kind)
	require.NoError(s.t, os.WriteFile(file, []byte(statement), 0o600))

	_ = s.pipe.SetReadDeadline(time.Now().Add(statementTimeout)) // a pipe can have a deadline
	_, err := fmt.Fprintln(s.input, file)
	require.NoError(s.t, err, statement)
	line, err := s.replies.ReadString('\n')
	require.NoError(s.t, err, statement, output(file))
	answer, err = strconv.Atoi(strings.TrimSpace(line))
	require.NoError(s.t, err, statement, output(file))
	return file, answer
}

// run runs a statement, and returns its output and exit code.
func (s *shell) run(statement string) (out string, code int) {
	s.t.Helper()
	file, code := s.start(statement, "")
	return output(file), code
}

// mustRun runs a statement that has to succeed.
func (s *shell) mustRun(statement string) string {
	s.t.Helper()
	out, code := s.run(statement)
	require.Equal(s.t, code, 0, statement, out)
	return out
}

func output(file string) string {
	text, _ := os.ReadFile(file + ".out") // the file exists since the statement began
	return string(text)
}

// A service is a statement that runs until it gets a signal.
type service struct {
	statement, file string
	pid             int
}

// serve starts several instances of a service, and waits until one of them prints readyText.
func (s *shell) serve(statement, readyText string, times int) {
	s.t.Helper()
	for range times {
		file, pid := s.start(statement, ".service")
		s.services = append(s.services, &service{statement: statement, file: file, pid: pid})
	}

	started := s.services[len(s.services)-times:]
	s.waitFor(statement+" is ready", func() bool {
		ready := false
		for _, service := range started {
			if _, err := os.Stat(service.file + ".status"); err == nil {
				s.t.Fatalf("%s\nexited unexpectedly:\n%s", statement, output(service.file))
			}
			if output(service.file) == "" { // it may not handle signals yet
				return false
			}
			ready = ready || strings.Contains(output(service.file), readyText)
		}
		return ready
	})
}

// waitFor waits until a condition holds.
func (s *shell) waitFor(what string, cond func() bool) {
	s.t.Helper()
	for end := time.Now().Add(waitTimeout); !cond(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("%s: not true after %s", what, waitTimeout)
		}
	}
}

// stop interrupts all services as Ctrl-C would, and checks their exit codes.
func (s *shell) stop() {
	s.t.Helper()
	for _, service := range s.services {
		assert.NoError(s.t, syscall.Kill(-service.pid, syscall.SIGINT), service.statement)
	}

	for _, service := range s.services {
		var status []byte
		s.waitFor(service.statement+" ends", func() bool {
			status, _ = os.ReadFile(service.file + ".status") // the file may not exist yet
			return len(status) > 0
		})

		// In a pipe, Ctrl-C also ends the reader, with exit code 130.
		code := strings.TrimSpace(string(status))
		isInterruptedPipe := code == "130" && strings.Contains(service.statement, " | ")
		if !isInterruptedPipe {
			assert.Equal(s.t, code, "0", "exit code after Ctrl-C", service.statement, output(service.file))
		}
	}
	s.services = nil
}

// With job control, bash reports each background job that exits (Bash Reference Manual, "Job Control Basics").
func TestShellKeepsJobNoticesOutOfOutput(t *testing.T) {
	s := newShell(t, t.TempDir(), os.Environ())
	_, pid := s.start("until [ -e stop ]; do sleep 0.01; done", ".service")

	out := s.mustRun(fmt.Sprintf("touch stop; while kill -0 %d 2>/dev/null; do sleep 0.01; done; env echo 42", pid))

	assert.Equal(t, out, "42\n")
}
