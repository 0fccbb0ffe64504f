package sqltest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// admin is the name of the superuser, and also its password on MariaDB.
const admin = "lockkeeper"

// passwordUser is a PostgreSQL role that requires a password. Tests that use it must create it.
const passwordUser = "guarded"

// postgres is the engine for the PostgreSQL installation in bin.
type postgres struct {
	bin string
	// The user to switch to if this process is root, which PostgreSQL refuses to run as.
	runAs *syscall.Credential
}

func findPostgres() (engine, error) {
	p := &postgres{}
	for _, bin := range postgresFolders() {
		if _, err := exec.LookPath(filepath.Join(bin, "initdb")); err == nil {
			p.bin = bin
			break
		}
	}

	if p.bin == "" {
		return nil, fmt.Errorf("%w: PostgreSQL (initdb in the folder LOCKKEEPER_POSTGRES_BIN or in PATH), which make deps installs", ErrNotInstalled)
	}

	if os.Getuid() != 0 {
		return p, nil
	}

	for _, name := range []string{"postgres", "nobody"} {
		u, err := user.Lookup(name)
		if err != nil {
			continue
		}

		uid, err1 := strconv.ParseUint(u.Uid, 10, 32)
		gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
		if err := errors.Join(err1, err2); err != nil {
			return nil, fmt.Errorf("sqltest: user %s: %w", name, err)
		}

		p.runAs = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		return p, nil
	}

	return nil, errors.New("sqltest: PostgreSQL does not run as root, and there is no user postgres or nobody")
}

// postgresFolders returns the directories to search for the executables, in order of preference.
func postgresFolders() []string {
	if bin := os.Getenv("LOCKKEEPER_POSTGRES_BIN"); bin != "" {
		return []string{bin}
	}

	var folders []string
	if path, err := exec.LookPath("initdb"); err == nil {
		// The other executables are next to the symlink's target.
		if path, err = filepath.EvalSymlinks(path); err == nil {
			folders = append(folders, filepath.Dir(path))
		}
	}

	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // fails for a bad pattern only
	slices.SortFunc(installed, func(a, b string) int { return cmp.Compare(major(b), major(a)) })
	return append(folders, installed...)
}

// major returns the version in /usr/lib/postgresql/VERSION/bin.
func major(bin string) float64 {
	v, _ := strconv.ParseFloat(filepath.Base(filepath.Dir(bin)), 64) // a non-numeric name sorts last
	return v
}

func (p *postgres) run(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(p.bin, program), args...)
	// Ignore the user's own settings.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "TZ=UTC"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: p.runAs, Setpgid: true}
	return cmd
}

// chownAll recursively makes the server's user the owner of a directory.
func (p *postgres) chownAll(folder string) error {
	if p.runAs == nil {
		return nil
	}

	return filepath.WalkDir(folder, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(path, int(p.runAs.Uid), int(p.runAs.Gid)))
	})
}

func (p *postgres) prepare(ctx context.Context, s *Server) error {
	if err := p.chownAll(s.folder.path); err != nil {
		return err
	}

	// With --no-sync the files may not be on the disk yet. That matters only if the power fails.
	initdb := p.run(ctx, "initdb", "--pgdata", s.dataDir(), "--username", admin, "--auth", "trust",
		"--encoding", "UTF8", "--locale", "C", "--no-sync")
	if err := s.initData(initdb); err != nil {
		return err
	}

	if err := errors.Join(os.Chmod(s.dataDir(), 0o700), p.chownAll(s.dataDir())); err != nil {
		return err
	}

	hba := filepath.Join(s.dataDir(), "pg_hba.conf")
	text, err := os.ReadFile(hba)
	if err != nil {
		return err
	}

	return os.WriteFile(hba, append([]byte("host all "+passwordUser+" 127.0.0.1/32 scram-sha-256\n"), text...), 0o600)
}

func (p *postgres) command(s *Server) *exec.Cmd {
	settings := []string{
		"listen_addresses=127.0.0.1",
		"port=" + strconv.Itoa(s.port),
		"unix_socket_directories=",
		"max_connections=200",
		"shared_buffers=64MB",
		"dynamic_shared_memory_type=mmap", // stored in the data directory, and removed with it
		"log_timezone=UTC",
		"password_encryption=scram-sha-256", // the default since PostgreSQL 14
	}
	if !s.durable {
		// With the minimal level, CREATE DATABASE does not write the whole database to the log.
		settings = append(settings, "fsync=off", "full_page_writes=off", "wal_level=minimal", "max_wal_senders=0", "wal_init_zero=off")
	}

	if s.socket {
		settings = append(settings, "unix_socket_directories="+s.SocketFolder())
	}

	if s.tls {
		settings = append(settings, "ssl=on", "ssl_cert_file="+s.CertFile(), "ssl_key_file="+s.keyFile())
	}

	cmd := p.run(context.Background(), "postgres", "-D", s.dataDir())
	for _, setting := range settings {
		cmd.Args = append(cmd.Args, "-c", setting)
	}

	killWithParent(cmd.SysProcAttr, syscall.SIGQUIT)
	return cmd
}

func (*postgres) readyMessage() string     { return "database system is ready to accept connections" }
func (*postgres) portInUseMessage() string { return "Address already in use" }
func (*postgres) quitSignal() string       { return "QUIT" }

func (p *postgres) client(ctx context.Context, s *Server, database, statement string) *exec.Cmd {
	if database == "" {
		database = "postgres"
	}

	return p.run(ctx, "psql", "--no-psqlrc", "--quiet", "--set", "ON_ERROR_STOP=1", "--host", "127.0.0.1",
		"--port", strconv.Itoa(s.port), "--username", admin, "--dbname", database, "--command", statement)
}

func (*postgres) url(s *Server, database string) string {
	return "postgres://" + admin + "@" + s.Addr() + "/" + strings.ReplaceAll(database, " ", "%20") + "?sslmode=disable"
}
