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

// patience limits each wait for a server. Even a loaded machine needs far less.
const patience = 3 * time.Minute

// ErrNotInstalled is returned when a program of the server is not on this machine.
var ErrNotInstalled = errors.New("sqltest: not installed")

// ErrShared is returned by calls that would take a server away from other tests.
var ErrShared = errors.New("sqltest: this server is shared with other tests: use Start")

// A Kind is a kind of database server. The zero value is none.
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

// An engine knows the programs and texts of one kind of server.
type engine interface {
	// prepare makes the data in the server's folder. s.data does not exist before.
	prepare(ctx context.Context, s *Server) error
	// command runs the server in the foreground on s.port.
	command(s *Server) *exec.Cmd
	// ready is the text in the log when clients can connect, and taken the text when the port was not free.
	ready() string
	taken() string
	// quit is the signal that ends the server at once, but lets it clean up.
	quit() string
	// client runs one statement in a database; "" is the default one.
	client(ctx context.Context, s *Server, database, statement string) *exec.Cmd
	url(s *Server, database string) string
}

// A Server is one running server. Only one goroutine at a time may call its methods, except URL, Addr,
// Port, NewDatabase and CreateDatabase. Any number of clients may use the server itself.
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
	files   map[string]string // files in the server's data before its first start

	databases atomic.Int64
	closing   sync.Once

	process *os.Process   // nil when the server is not running
	exited  chan struct{} // closed when process has ended
	logged  int64         // size of the log when the process was started
}

// An Option changes how Start and Run make a server.
type Option func(*Server)

// Durable makes the server's commits survive a power loss, as servers do by default. Without it they
// only survive the end of the server's processes, but tests are several times faster on a slow disk.
func Durable() Option { return func(s *Server) { s.durable = true } }

// Args adds arguments to the command line of the server. They come last, so that they override the others:
//
//	sqltest.Start(t, sqltest.Postgres, sqltest.Args("-c", "max_connections=10"))
//	sqltest.Start(t, sqltest.MariaDB, sqltest.Args("--max-connections=10"))
func Args(args ...string) Option {
	return func(s *Server) { s.args = append(s.args, args...) }
}

// Socket makes PostgreSQL listen at a socket too, as MariaDB always does.
func Socket() Option { return func(s *Server) { s.socket = true } }

// SocketFolder returns the folder of the server's socket. That of MariaDB has the name socket.
func (s *Server) SocketFolder() string { return s.folder.path }

// Port makes the server use this port, for a test that has the machine to itself.
func Port(port int) Option { return func(s *Server) { s.port = port } }

// Run makes a server without data and starts it. It returns when the server answers. ctx limits only
// the start; Close ends the server. If the server is not installed, the error matches ErrNotInstalled.
func Run(ctx context.Context, kind Kind, opts ...Option) (*Server, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	s := &Server{kind: kind}
	for _, opt := range opts {
		opt(s)
	}

	var err error
	if s.engine, err = find(kind); err != nil {
		return nil, err
	}

	if s.folder, err = newFolder(s.tempDir(), s.engine.quit()); err != nil {
		return nil, err
	}

	if err := s.prepare(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("sqltest: prepare %s: %w", kind, err), s.Close())
	}

	// Another program can take a port between its choice and its use.
	chosen := s.port != 0
	for range 10 {
		if !chosen {
			if s.port, err = s.ports.reserve(); err != nil {
				break
			}
		}

		if err = s.start(ctx); err == nil || !strings.Contains(s.tail(), s.engine.taken()) {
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
		if err := os.WriteFile(filepath.Join(s.data(), name), []byte(text), 0o600); err != nil {
			return err
		}
	}

	return nil
}

// Installed reports whether tests can use this kind: its programs are on this machine, and -short does not leave it out.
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

// Start runs a server for one test alone, and stops it when the test ends. When the
// test has failed, the end of the server's log is printed.
func Start(tb testing.TB, kind Kind, opts ...Option) *Server {
	tb.Helper()
	skipIfShort(tb, kind)
	s, err := Run(tb.Context(), kind, opts...)
	if err != nil {
		giveUp(tb, kind, err)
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

// giveUp ends a test that has no server.
func giveUp(tb testing.TB, kind Kind, err error) {
	tb.Helper()
	if errors.Is(err, ErrNotInstalled) && (kind == MySQL || os.Getenv("CI") != "true") {
		tb.Skip(err)
	}

	tb.Fatal(err)
}

// reservations keep other tests, also in other processes, from choosing the port of a server that is down. Each is the
// UDP port with the same number.
type reservations []net.PacketConn

// reserve finds a free port below those of redistest, and below those that the kernel gives to clients.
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

// Addr returns host and port, which stay the same over Restart.
func (s *Server) Addr() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(s.port)) }

// Port returns the port.
func (s *Server) Port() int { return s.port }

// URL names a database of this server, with the name and password of a user with all rights:
//
//	postgres://lockkeeper@127.0.0.1:PORT/DATABASE?sslmode=disable
//	mariadb://lockkeeper:lockkeeper@127.0.0.1:PORT/DATABASE
//
// The database need not exist.
func (s *Server) URL(database string) string { return s.engine.url(s, database) }

// NewDatabase makes an empty database for one test, and returns its URL. On a shared server it is
// deleted after the test, even if clients are still connected.
func (s *Server) NewDatabase(tb testing.TB) (url string) {
	tb.Helper()
	name := fmt.Sprint("t", s.databases.Add(1))
	url, err := s.CreateDatabase(tb.Context(), name)
	if err != nil {
		tb.Fatalf("%v\n%s", err, s.tail())
	}

	if s.shared && s.kind == Postgres { // an empty one takes 8 MB there, and almost nothing elsewhere
		tb.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), patience)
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

// CreateDatabase makes an empty database, and returns its URL. The name goes into the statement unquoted.
func (s *Server) CreateDatabase(ctx context.Context, name string) (url string, err error) {
	if err := s.Exec(ctx, "", "CREATE DATABASE "+name); err != nil {
		return "", err
	}

	return s.URL(name), nil
}

// Exec runs one statement with the database's own command line client, for changes from outside or without a
// driver. An empty database name means the one for administration. The result of the statement is lost.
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
func (s *Server) data() string    { return filepath.Join(s.folder.path, "data") }

// Close ends the server at once, and removes its folder. A second call does nothing.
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
