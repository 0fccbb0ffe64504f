package redistest

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A Server is a redis-server process owned by one test. Call its methods only from the test's goroutine.
type Server struct {
	tb          testing.TB
	binary      string
	dir         string
	port        int
	args        []string
	env         []string    // in addition to that of this process
	debug       []string    // allows DEBUG; servers before Redis 7 allow it anyway, and refuse the setting
	config      string      // the file of a Sentinel; empty for other servers
	password    string      // of the default user, taken from the arguments
	tls         *tls.Config // for clients; nil without TLS
	peerProxies []*Proxy    // to the port for clients and that for cluster nodes; nil without the option Partitionable
	partitioned bool        // cut off from the others

	process *os.Process   // nil when the server is not running
	exited  chan struct{} // closed when process has ended
	log     string        // the file that has the server's output
	logged  int64         // size of the log when the process was started
}

// An Option changes how Start runs the server.
type Option func(*Server)

// Args adds arguments to the command line of the server, where every directive of
// its configuration can be given:
//
//	redistest.Start(t, redistest.Args("--maxmemory", "4mb"))
//	redistest.Start(t, redistest.Args("--requirepass", "secret"))
//	redistest.Start(t, redistest.Args("--user", "worker", "on", ">pw", "~lock:*", "&*", "+@all"))
//
// The methods of Server use the password of --requirepass.
func Args(args ...string) Option {
	return func(s *Server) { s.args = append(s.args, args...) }
}

// Env adds variables to the environment of the server.
func Env(vars ...string) Option {
	return func(s *Server) { s.env = append(s.env, vars...) }
}

// DataDir stores the server's files in dir, which isn't removed after the test.
func DataDir(dir string) Option {
	return func(s *Server) { s.dir = dir }
}

// Port sets a fixed port. Use it only on a host dedicated to the test.
func Port(port int) Option { return func(s *Server) { s.port = port } }

// TLS makes the server speak TLS only, with a certificate that TLSConfig trusts. Servers that
// are started with the same Option have the same certificate.
func TLS() Option {
	var args []string
	var config *tls.Config
	return func(s *Server) {
		if config == nil {
			args, config = certificates(s.tb, s.dir)
		}

		s.args = append(s.args, args...)
		s.tls = config
	}
}

// Start runs redis-server on a free loopback port, waits until it responds, and stops it when the test ends.
// Persistence is off unless Args enables it. If the test fails, the tail of the server's log is printed.
//
// The binary is LOCKKEEPER_REDIS_SERVER, or redis-server in PATH. If it is missing, the test is skipped, or fails if
// CI=true so that CI can't pass without testing anything.
func Start(tb testing.TB, opts ...Option) *Server {
	tb.Helper()
	s := &Server{tb: tb, binary: Program(tb), dir: tb.TempDir(), debug: []string{"--enable-debug-command", "yes"}}
	for _, opt := range opts {
		opt(s)
	}

	s.log = filepath.Join(s.dir, "redis.log")
	s.findPassword()
	tb.Cleanup(s.cleanup)

	// Another process can take the port before the server binds it.
	chosen := s.port != 0
	for range 10 {
		if !chosen {
			s.port = freePort(tb)
		}

		err := s.run()
		if err == nil {
			return s
		}

		if s.debug != nil && strings.Contains(s.tail(), "'enable-debug-command") {
			s.debug = nil
			continue
		}

		if !s.portIsTaken() {
			tb.Fatalf("redistest: %v\n%s", err, s.tail())
		}
	}

	tb.Fatal("redistest: found no free port")
	return nil
}

// StartKilled returns a server that is down: its address belongs to the test, and refuses connections.
func StartKilled(tb testing.TB) *Server {
	tb.Helper()
	s := Start(tb)
	s.Kill()
	return s
}

func (s *Server) findPassword() {
	for i, arg := range s.args[:max(0, len(s.args)-1)] {
		if arg == "--requirepass" {
			s.password = s.args[i+1]
		}
	}
}

// Program returns the path of the server's program.
func Program(tb testing.TB) string {
	tb.Helper()
	name := os.Getenv("LOCKKEEPER_REDIS_SERVER")
	if name == "" {
		name = "redis-server"
	}

	path, err := exec.LookPath(name)
	switch {
	case err == nil:
		return path
	case os.Getenv("CI") == "true":
		tb.Fatalf("redis-server is not installed: run make deps (%v)", err)
	default:
		tb.Skip("redis-server is not installed: run make deps")
	}

	return ""
}

// freePort reserves a port until the test ends. A cluster node also uses that port plus 10000. Both are below the
// ephemeral range, so an outgoing connection can't take a stopped server's port.
func freePort(tb testing.TB) int {
	tb.Helper()
	for range 1000 {
		port := 12000 + rand.IntN(10000)
		if reserved, err := reserve(port); err == nil {
			tb.Cleanup(func() { _ = reserved.Close() }) // the socket only reserves the port
			return port
		}
	}

	tb.Fatal("redistest: found no free port")
	return 0
}

// run starts the process and waits until it responds. The extra arguments apply only to this run.
func (s *Server) run(more ...string) error {
	out, err := os.OpenFile(s.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()

	if s.logged, err = out.Seek(0, io.SeekEnd); err != nil {
		return err
	}

	ports := []string{"--port", strconv.Itoa(s.port)}
	if s.tls != nil {
		ports = []string{"--port", "0", "--tls-port", strconv.Itoa(s.port)}
	}

	cmd := exec.Command(s.binary)
	if s.config != "" {
		cmd.Args = append(cmd.Args, s.config, "--sentinel")
	}

	cmd.Args = append(cmd.Args, ports...)
	cmd.Args = append(cmd.Args, "--bind", "127.0.0.1", "--protected-mode", "no", "--dir", s.dir,
		"--save", "", "--appendonly", "no")
	cmd.Args = slices.Concat(cmd.Args, s.debug, s.partitionArgs(), s.args, more)
	cmd.Env = append(os.Environ(), s.env...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, out, out
	DieWithParent(cmd)
	if err := cmd.Start(); err != nil {
		return err
	}

	s.process, s.exited = cmd.Process, make(chan struct{})
	go func(exited chan struct{}) {
		_ = cmd.Wait() // a signal ends the process, or its log has the reason
		close(exited)
	}(s.exited)
	return s.waitForReady()
}

// waitForReady waits until the server responds. It checks the log too, in case another process has taken the port.
func (s *Server) waitForReady() error {
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); {
		log := s.tail()
		if (strings.Contains(log, "Ready to accept connections") || strings.Contains(log, "Sentinel ID is")) && s.responds() {
			return nil
		}

		select {
		case <-s.exited:
			s.process = nil
			return errors.New("redis-server ended before it was ready")
		case <-time.After(2 * time.Millisecond):
		}
	}

	s.Kill()
	return fmt.Errorf("redis-server was not ready after %s", waitTimeout)
}

// responds reports whether the server replies to PING, even with an error such as NOAUTH, but not
// while it loads its data.
func (s *Server) responds() bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()

	c := s.conn()
	defer c.Close()

	_, err := c.Do(ctx, "PING")
	code, isReply := replyCode(err)
	return err == nil || isReply && code != "LOADING"
}

// conn returns a client of the server with the permissions of the default user.
func (s *Server) conn() *Conn {
	c := NewConn(s.Addr())
	c.Password, c.TLS = s.password, s.tls
	return c
}

// tail returns the end of the running process's log.
func (s *Server) tail() string {
	b, err := os.ReadFile(s.log)
	if err != nil {
		return err.Error()
	}

	b = b[min(s.logged, int64(len(b))):]
	if lines := bytes.SplitAfter(b, []byte("\n")); len(lines) > 100 {
		b = bytes.Join(lines[len(lines)-100:], nil)
	}

	return string(b)
}

func (s *Server) cleanup() {
	s.Kill()
	if s.tb.Failed() {
		s.tb.Logf("the log of redis-server on port %d:\n%s", s.port, s.tail())
	}
}

// Addr returns host and port, for clients.
func (s *Server) Addr() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(s.port)) }

// Dir returns the directory for the data.
func (s *Server) Dir() string { return s.dir }

// PID returns the process ID, or 0 while the server does not run.
func (s *Server) PID() int {
	if s.process == nil {
		return 0
	}

	return s.process.Pid
}

// Port returns the port, which stays the same over Restart.
func (s *Server) Port() int { return s.port }

// URL returns redis://127.0.0.1:port, or rediss:// with TLS; without a password.
func (s *Server) URL() string {
	if s.tls != nil {
		return "rediss://" + s.Addr()
	}

	return "redis://" + s.Addr()
}

// TLSConfig returns a new client configuration that trusts the server, or nil without the TLS option.
func (s *Server) TLSConfig() *tls.Config { return s.tls.Clone() }

// Pause suspends the process and waits until it has stopped. Connections stay open and the kernel accepts new ones,
// but the server doesn't respond until Resume.
func (s *Server) Pause() {
	s.tb.Helper()
	s.signal(syscall.SIGSTOP)
	WaitFor(s.tb, "the server has stopped", s.stopped)
}

// stopped reports whether the kernel has stopped the process, which it does a moment after the
// signal. Without /proc it returns true immediately.
func (s *Server) stopped() bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.process.Pid))
	if err != nil {
		return true
	}

	// The state follows the program's name, which is in parentheses.
	_, rest, _ := bytes.Cut(stat, []byte(") "))
	return bytes.HasPrefix(rest, []byte("T"))
}

// Resume continues a paused server, which then handles the requests sent in the meantime.
func (s *Server) Resume() { s.signal(syscall.SIGCONT) }

func (s *Server) signal(sig os.Signal) {
	s.tb.Helper()
	if s.process == nil {
		s.tb.Fatal("redistest: the server is not running")
	}

	if err := s.process.Signal(sig); err != nil {
		s.tb.Fatalf("redistest: %v: %v", sig, err)
	}
}

// Kill simulates a crash and waits for the process to exit. It does nothing if the server isn't running.
func (s *Server) Kill() {
	if s.process == nil {
		return
	}

	_ = s.process.Kill() // the process may have ended by itself
	<-s.exited
	s.process = nil
}

// Restart starts the server again on its port and in its directory, after killing it if it still
// runs. It has the data that it kept on disk: none, unless Args configured that. Additional
// arguments are for this start only.
func (s *Server) Restart(more ...string) {
	s.tb.Helper()
	s.Kill()
	if err := s.run(more...); err != nil {
		s.tb.Fatalf("redistest: restart: %v\n%s", err, s.tail())
	}
}

func (s *Server) portIsTaken() bool { return strings.Contains(s.tail(), "Address already in use") }

// Do runs a command as the default user on a new connection, and returns nil, int64, string or []any. It stops the
// test on error.
func (s *Server) Do(tb testing.TB, args ...string) any {
	tb.Helper()
	reply, err := s.do(args)
	if err != nil {
		tb.Fatalf("redistest: %s: %v", strings.Join(args, " "), err)
	}

	return reply
}

// Try is Do for a command that may fail; then it returns nil.
func (s *Server) Try(args ...string) any {
	reply, _ := s.do(args)
	return reply
}

func (s *Server) do(args []string) (any, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()

	c := s.conn()
	defer c.Close()

	return c.Do(ctx, args...)
}

// Commands returns how often each command was executed since the last ResetStats:
// by its name in lower case, with its subcommand as in "config|resetstat". The
// commands of Do and of clients that connect are counted like any other.
func (s *Server) Commands(tb testing.TB) map[string]int64 {
	tb.Helper()
	info, _ := s.Do(tb, "INFO", "commandstats").(string)
	calls := make(map[string]int64)
	for line := range strings.Lines(info) {
		name, rest, ok := strings.Cut(strings.TrimPrefix(line, "cmdstat_"), ":calls=")
		if !ok {
			continue
		}

		count, _, _ := strings.Cut(rest, ",")
		n, err := strconv.ParseInt(count, 10, 64)
		if err != nil {
			tb.Fatalf("redistest: INFO commandstats: %q: %v", line, err)
		}

		calls[name] = n
	}

	return calls
}

// ResetStats sets the counters of Commands to zero, except for the command that
// does it.
func (s *Server) ResetStats(tb testing.TB) {
	tb.Helper()
	s.Do(tb, "CONFIG", "RESETSTAT")
}
