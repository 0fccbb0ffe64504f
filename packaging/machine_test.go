package packaging_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
)

// ownMachine runs a program with its own network, /etc, /opt and /usr. The host names of the documents
// lead to it, their ports are free, and the program's changes there disappear with it.
const ownMachine = `set -e
ip link set lo up
mount -t tmpfs tmpfs /mnt
for folder in etc opt usr; do
	mkdir -p /mnt/$folder/upper /mnt/$folder/work
	mount -t overlay -o lowerdir=/$folder,upperdir=/mnt/$folder/upper,workdir=/mnt/$folder/work overlay /$folder
done
echo '127.0.0.1 localhost redis.example.com db.example.com db' >/etc/hosts
exec "$@"`

// isOwnMachine is set for the test that runs there.
const isOwnMachine = "LOCKKEEPER_TEST_OWN_MACHINE"

// onOwnMachine runs the current test again, on a machine of its own. It returns false if that is
// forbidden, as in many containers, or if the test already runs there.
func onOwnMachine(t *testing.T, pattern string) bool {
	t.Helper()
	args := []string{"--net", "--mount", "bash", "-c", ownMachine, "bash"}
	if os.Getenv(isOwnMachine) != "" {
		return false
	}
	if out, err := exec.Command("unshare", append(args, "true")...).CombinedOutput(); err != nil {
		t.Logf("with other ports and folders than the documents: unshare: %v %s", err, out)
		return false
	}
	cmd := exec.CommandContext(t.Context(), "unshare", append(args, os.Args[0], "-test.v", "-test.run="+pattern)...)
	cmd.Env = append(os.Environ(), isOwnMachine+"=1")
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Error(err)
	} else if strings.Contains(string(out), "\n--- SKIP") {
		t.SkipNow()
	}
	return true
}

// A machine has what the documents expect: servers, programs and folders.
type machine struct {
	*user
	redis    *redistest.Server
	database *sqltest.Server
	// as maps the addresses and folders of the documents to those of the test. It is empty on a machine
	// of its own.
	as *strings.Replacer
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	u := newUser(t)
	bin := filepath.Join(u.dir, "bin")
	m := &machine{user: u, as: strings.NewReplacer()}
	var database *sqltest.Server
	if os.Getenv(isOwnMachine) != "" {
		m.redis = redistest.Start(t, redistest.Port(6379))
		database = sqltest.Start(t, sqltest.Postgres, sqltest.Port(5432))
		// There is no network: the modules that the tests need have already been downloaded.
		u.env = append(u.env, "GOSUMDB=off", "GOPROXY=file://"+strings.TrimSpace(u.run("go env GOMODCACHE"))+"/cache/download")
	} else {
		m.redis = redistest.Start(t)
		database = sqltest.Start(t, sqltest.Postgres)
		root := filepath.Join(u.dir, "root")
		pairs := []string{"db.example.com:5432", database.Addr(), "-h db.example.com", "-h 127.0.0.1"}
		for _, address := range []string{"redis.example.com:6379", "localhost:6379", "db:6379"} {
			pairs = append(pairs, address, m.redis.Addr())
		}
		pairs = append(pairs, "redis.example.com 6379", "127.0.0.1 "+strconv.Itoa(m.redis.Port()))
		for _, folder := range []string{"/etc/bash_completion.d", "/etc/lockkeeper", "/etc/systemd/system", "/opt/", "/usr/bin/report", "/usr/bin/backup", "/usr/local/"} {
			pairs = append(pairs, folder, root+folder)
		}
		m.as = strings.NewReplacer(pairs...)
		m.script(filepath.Join(bin, "redis-cli"), fmt.Sprintf(`exec /usr/bin/redis-cli -p %d "$@"`, m.redis.Port()))
	}
	m.database = database
	m.script(filepath.Join(bin, "sudo"), `exec "$@"`) // root needs no sudo, and may not have it
	for _, path := range []string{"/usr/bin/report", "/usr/bin/backup", "/opt/report/run.sh"} {
		m.script(m.as.Replace(path), "echo reported")
	}
	for _, folder := range []string{"/usr/local/bin", "/etc/bash_completion.d", "/etc/systemd/system"} {
		require.NoError(t, os.MkdirAll(m.as.Replace(folder), 0o755))
	}
	// The README installs the program; other pages expect it in PATH.
	err := os.Symlink(filepath.Join(u.dir, "go", "bin", "lockkeeper"), m.as.Replace("/usr/local/bin/lockkeeper"))
	require.NoError(t, err)
	u.env = append(u.env, "PATH="+m.as.Replace("/usr/local/bin:")+bin+":"+os.Getenv("PATH"), "PGPORT="+strconv.Itoa(database.Port()))
	return m
}

// script writes an executable script.
func (m *machine) script(path, text string) {
	m.t.Helper()
	require.NoError(m.t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(m.t, os.WriteFile(path, []byte("#!/bin/sh\n"+text+"\n"), 0o755))
}

// A shell runs one statement after the other, like a reader who copies them from a page: variables, the
// folder and the exit code stay for the next one.
type shell struct {
	t        *testing.T
	dir      string // for its statements and their output
	input    *os.File
	answers  *bufio.Reader
	pipe     *os.File
	started  int
	services []*service
}

// Without a trap, bash would end together with a service that SIGINT ends, before it has written the exit code.
// With the MAKEFLAGS of make --jobs, a make of the page would take the descriptors 3 and 4 for its job server.
const shellLoop = `set -m
unset MAKEFLAGS MFLAGS MAKELEVEL
status=0
while IFS= read -r file <&3; do
	case $file in
	*.service) { trap : INT; . "$file"; echo $? >"$file.status"; } >"$file.out" 2>&1 3<&- 4>&- & echo $! >&4 ;;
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
	s := &shell{t: t, dir: t.TempDir(), input: run, pipe: pipe, answers: bufio.NewReader(pipe)}
	t.Cleanup(func() {
		_ = run.Close() // this ends the shell
		timer := time.AfterFunc(patience, func() { _ = cmd.Process.Kill() })
		defer timer.Stop()
		_ = cmd.Wait() // returns the code of its last command
		_ = pipe.Close()
	})
	return s
}

// Limits for a busy machine. A statement may build the program; nothing else takes minutes.
const (
	statementTimeout = 10 * time.Minute
	patience         = 2 * time.Minute
)

// start gives the shell a statement, and returns its first answer: an exit code, or the process ID of a
// service.
func (s *shell) start(statement, kind string) (file string, answer int) {
	s.t.Helper()
	s.started++
	file = filepath.Join(s.dir, strconv.Itoa(s.started)+kind)
	require.NoError(s.t, os.WriteFile(file, []byte(statement), 0o600))
	_ = s.pipe.SetReadDeadline(time.Now().Add(statementTimeout)) // a pipe can have a deadline
	_, err := fmt.Fprintln(s.input, file)
	line, err2 := s.answers.ReadString('\n')
	answer, err3 := strconv.Atoi(strings.TrimSpace(line))
	if err != nil || err2 != nil || err3 != nil {
		s.t.Fatalf("%s\n%v, %v, %v, after\n%s", statement, err, err2, err3, output(file))
	}
	return file, answer
}

// do runs a statement, and returns its output and exit code.
func (s *shell) do(statement string) (out string, code int) {
	s.t.Helper()
	file, code := s.start(statement, "")
	return output(file), code
}

// must runs a statement that has to succeed.
func (s *shell) must(statement string) string {
	s.t.Helper()
	out, code := s.do(statement)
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

// serve starts a statement that does not end by itself, as many times as wanted, and returns when one
// of them has printed that it works.
func (s *shell) serve(statement, works string, times int) {
	s.t.Helper()
	for range times {
		file, pid := s.start(statement, ".service")
		s.services = append(s.services, &service{statement, file, pid})
	}
	started := s.services[len(s.services)-times:]
	s.until(statement+" works", func() bool {
		working := false
		for _, service := range started {
			if _, err := os.Stat(service.file + ".status"); err == nil {
				s.t.Fatalf("%s\nhas ended:\n%s", statement, output(service.file))
			}
			if output(service.file) == "" { // it may not handle signals yet
				return false
			}
			working = working || strings.Contains(output(service.file), works)
		}
		return working
	})
}

// until waits until a condition holds.
func (s *shell) until(what string, cond func() bool) {
	s.t.Helper()
	for end := time.Now().Add(patience); !cond(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("%s: not true after %s", what, patience)
		}
	}
}

// stop ends all services like Ctrl-C, the last one first.
func (s *shell) stop() {
	s.t.Helper()
	for _, service := range s.services {
		if err := syscall.Kill(-service.pid, syscall.SIGINT); err != nil {
			s.t.Errorf("%s: %v", service.statement, err)
		}
	}
	for _, service := range s.services {
		var status []byte
		s.until(service.statement+" ends", func() bool {
			status, _ = os.ReadFile(service.file + ".status") // the file may not exist yet
			return len(status) > 0
		})
		// In a pipe, Ctrl-C also ends the reader, with exit code 130.
		if code := strings.TrimSpace(string(status)); code != "0" && !(code == "130" && strings.Contains(service.statement, " | ")) {
			s.t.Errorf("%s\nexit code %s after Ctrl-C\n%s", service.statement, status, output(service.file))
		}
	}
	s.services = nil
}
