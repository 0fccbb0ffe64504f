package sqltest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// serverTimeout limits each wait for a server. It is generous even for a heavily loaded host.
const serverTimeout = 3 * time.Minute

// ErrNotInstalled is returned when one of the server's executables can't be found.
var ErrNotInstalled = errors.New("sqltest: not installed")

// ErrShared is returned by calls that would disrupt a shared server.
var ErrShared = errors.New("sqltest: this server is shared with other tests: use Start")

// A Kind identifies a database product. The zero value is invalid.
type Kind int

// The kinds of servers.
const (
	Postgres Kind = iota + 1
	MariaDB
	MySQL
)

// String returns "PostgreSQL", "MariaDB" or "MySQL".
func (k Kind) String() string {
	switch k {
	case Postgres:
		return "PostgreSQL"
	case MariaDB:
		return "MariaDB"
	case MySQL:
		return "MySQL"
	}

	return "Kind(" + strconv.Itoa(int(k)) + ")"
}

// An engine provides the commands and log messages specific to a Kind.
type engine interface {
	// prepare creates and initializes the data directory.
	prepare(ctx context.Context, s *Server) error
	// command returns the command that runs the server in the foreground on s.port.
	command(s *Server) *exec.Cmd
	// readyMessage is logged once clients can connect, and portInUseMessage if the port can't be bound.
	readyMessage() string
	portInUseMessage() string
	// quitSignal names the signal for an immediate shutdown with cleanup.
	quitSignal() string
	// client returns the command that runs one statement. An empty database name selects the default.
	client(ctx context.Context, s *Server, database, statement string) *exec.Cmd
	url(s *Server, database string) string
}

// A Server is a running database server, which any number of clients may use. Its methods aren't safe for concurrent
// use, except for URL, Addr, Port, NewDatabase and CreateDatabase.
type Server struct {
	kind    Kind
	engine  engine
	folder  *folder
	port    int
	ports   reservations
	durable bool
	args    []string
	shared  bool
	tls     bool
	socket  bool
	files   map[string]string // written to the data directory before the first start

	databases atomic.Int64
	closing   sync.Once

	process *os.Process   // nil when the server is not running
	exited  chan struct{} // closed when process exits
	logged  int64         // size of the log when the process was started
}

// An Option configures a server for Start or Run.
type Option func(*Server)

// Durable makes commits survive a power loss, as they do with a server's default settings. Without it, they only
// survive a process crash, but tests run several times faster on a slow disk.
func Durable() Option { return func(s *Server) { s.durable = true } }

// Args adds arguments to the command line of the server. They come last, so that they override the others:
//
//	sqltest.Start(t, sqltest.Postgres, sqltest.Args("-c", "max_connections=10"))
//	sqltest.Start(t, sqltest.MariaDB, sqltest.Args("--max-connections=10"))
func Args(args ...string) Option {
	return func(s *Server) { s.args = append(s.args, args...) }
}

// Socket makes PostgreSQL also listen on a Unix socket, as MariaDB always does.
func Socket() Option { return func(s *Server) { s.socket = true } }

// SocketFolder returns the directory of the server's Unix socket. MariaDB's socket file is named "socket".
func (s *Server) SocketFolder() string { return s.folder.path }

// Port sets a fixed port, for tests that have exclusive use of the host.
func Port(port int) Option { return func(s *Server) { s.port = port } }

// Run starts an empty server and waits until it is ready. ctx applies only to startup; call Close to stop the server.
// If the server isn't installed, the error matches ErrNotInstalled.
func Run(ctx context.Context, kind Kind, opts ...Option) (*Server, error) {
	ctx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()

	s := &Server{kind: kind}
	for _, opt := range opts {
		opt(s)
	}

	var err error
	if s.engine, err = find(kind); err != nil {
		return nil, err
	}

	if s.folder, err = newFolder(s.tempDir(), s.engine.quitSignal()); err != nil {
		return nil, err
	}

	if err := s.prepare(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("sqltest: prepare %s: %w", kind, err), s.Close())
	}

	// Retry if another program binds the port before the server does.
	chosen := s.port != 0
	for range 10 {
		if !chosen {
			if s.port, err = s.ports.reserve(); err != nil {
				break
			}
		}

		if err = s.start(ctx); err == nil || !strings.Contains(s.tail(), s.engine.portInUseMessage()) {
			break
		}
	}

	if err != nil {
		return nil, errors.Join(err, s.Close())
	}

	return s, nil
}

func (s *Server) prepare(ctx context.Context) error {
	if s.tls {
		if err := s.writeCertificate(); err != nil {
			return err
		}
	}

	if err := s.engine.prepare(ctx, s); err != nil {
		return err
	}

	for name, text := range s.files {
		if err := os.WriteFile(filepath.Join(s.dataDir(), name), []byte(text), 0o600); err != nil {
			return err
		}
	}

	return nil
}

// Installed reports whether this kind of server is installed and not excluded by -short.
func Installed(kind Kind) bool {
	_, err := find(kind)
	return err == nil && !excludedByShort(kind)
}

// excludedByShort reports whether -short excludes this kind. It excludes MySQL unless LOCKKEEPER_MYSQLD selects a server.
func excludedByShort(kind Kind) bool {
	return kind == MySQL && testing.Short() && os.Getenv("LOCKKEEPER_MYSQLD") == ""
}

// skipIfShort skips the test if -short excludes this kind.
func skipIfShort(tb testing.TB, kind Kind) {
	tb.Helper()
	if excludedByShort(kind) {
		tb.Skip("make test-all runs the tests on MySQL")
	}
}

func find(kind Kind) (engine, error) {
	switch kind {
	case Postgres:
		return findPostgres()
	case MariaDB:
		return findMariaDB()
	case MySQL:
		return findMySQL()
	}

	return nil, fmt.Errorf("sqltest: unknown %s", kind)
}

// Start starts a dedicated server and stops it when the test ends. If the test failed, it prints the end of the
// server's log.
func Start(tb testing.TB, kind Kind, opts ...Option) *Server {
	tb.Helper()
	skipIfShort(tb, kind)
	s, err := Run(tb.Context(), kind, opts...)
	if err != nil {
		skipOrFail(tb, err)
	}

	closeAfter(tb, s)
	return s
}

// closeAfter stops a server at the end of the test.
func closeAfter(tb testing.TB, s *Server) {
	tb.Cleanup(func() {
		if tb.Failed() {
			tb.Logf("the log of %s on port %d:\n%s", s.kind, s.port, s.tail())
		}

		if err := s.Close(); err != nil {
			tb.Error(err)
		}
	})
}

// skipOrFail skips the test if the server isn't installed and this isn't CI. Otherwise, it fails the test.
func skipOrFail(tb testing.TB, err error) {
	tb.Helper()
	if errors.Is(err, ErrNotInstalled) && os.Getenv("CI") != "true" {
		tb.Skip(err)
	}

	tb.Fatal(err)
}

// reservations prevent other tests, in any process, from choosing the port of a server that is down. A TCP port is
// reserved by binding the UDP port with the same number.
type reservations []net.PacketConn

// reserve reserves a free port below both redistest's range and the ephemeral range.
func (r *reservations) reserve() (int, error) {
	for range 1000 {
		port := 7000 + rand.IntN(5000)
		udp, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			continue
		}

		*r = append(*r, udp)
		if tcp, err := net.Listen("tcp", udp.LocalAddr().String()); err == nil {
			return port, tcp.Close()
		}
	}

	return 0, errors.New("sqltest: found no free port")
}

func (r *reservations) release() {
	for _, udp := range *r {
		_ = udp.Close() // nothing was sent
	}
}

// Kind returns the kind of the server.
func (s *Server) Kind() Kind { return s.kind }

// Addr returns the server's host:port, which Restart preserves.
func (s *Server) Addr() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(s.port)) }

// Port returns the port.
func (s *Server) Port() int { return s.port }

// URL returns the URL of a database on this server, with superuser credentials:
//
//	postgres://lockkeeper@127.0.0.1:PORT/DATABASE?sslmode=disable
//	mariadb://lockkeeper:lockkeeper@127.0.0.1:PORT/DATABASE
//
// The database need not exist.
func (s *Server) URL(database string) string { return s.engine.url(s, database) }

// NewDatabase creates an empty database for one test and returns its URL. On a shared PostgreSQL server, the database
// is dropped after the test, even if clients are still connected.
func (s *Server) NewDatabase(tb testing.TB) (url string) {
	tb.Helper()
	name := fmt.Sprint("t", s.databases.Add(1))
	url, err := s.CreateDatabase(tb.Context(), name)
	if err != nil {
		tb.Fatalf("%v\n%s", err, s.tail())
	}

	if s.shared && s.kind == Postgres { // an empty database takes 8 MB in PostgreSQL, and almost nothing elsewhere
		tb.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), serverTimeout)
			defer cancel()

			if err := s.dropPostgresDatabase(ctx, name); err != nil {
				tb.Error(err)
			}
		})
	}

	return url
}

// dropPostgresDatabase disconnects the clients of a database and drops it. PostgreSQL 12 has no WITH (FORCE).
func (s *Server) dropPostgresDatabase(ctx context.Context, name string) error {
	disconnect := "BEGIN; ALTER DATABASE " + name + " ALLOW_CONNECTIONS false; COMMIT; " +
		"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '" + name + "'"
	if err := s.Exec(ctx, "", disconnect); err != nil {
		return err
	}

	return s.Exec(ctx, "", "DROP DATABASE "+name)
}

// CreateDatabase creates an empty database and returns its URL. It doesn't quote the name.
func (s *Server) CreateDatabase(ctx context.Context, name string) (url string, err error) {
	if err := s.Exec(ctx, "", "CREATE DATABASE "+name); err != nil {
		return "", err
	}

	return s.URL(name), nil
}

// Exec runs one statement with the database's command-line client and discards the result. Use it for out-of-band
// changes, or where no driver is available. An empty database name selects the administrative database.
func (s *Server) Exec(ctx context.Context, database, statement string) error {
	cmd := s.engine.client(ctx, s, database, statement)
	cmd.Dir = s.folder.path
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("sqltest: %s: %s: %w: %s", s.kind, statement, err, strings.TrimSpace(string(out)))
	}

	return nil
}

func (s *Server) logFile() string { return filepath.Join(s.folder.path, "log") }
func (s *Server) dataDir() string { return filepath.Join(s.folder.path, "data") }

// Close stops the server immediately and removes its directory. Further calls do nothing.
func (s *Server) Close() error {
	if s.shared {
		return ErrShared
	}

	var err error
	s.closing.Do(func() {
		s.Quit()
		s.ports.release()
		err = s.folder.remove()
	})
	return err
}
