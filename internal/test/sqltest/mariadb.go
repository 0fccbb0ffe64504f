package sqltest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

type mariadb struct {
	server, install, shell string   // paths of the executables
	fast                   []string // additions to fastArgs that are specific to MariaDB or MySQL
}

func findMariaDB() (engine, error) {
	m := &mariadb{server: os.Getenv("LOCKKEEPER_MARIADBD"), fast: []string{"--innodb-log-file-size=32M", "--debug-no-sync"}}
	if m.server == "" {
		m.server = findExecutable("", "mariadbd", "mysqld")
	}

	m.install = findExecutable(filepath.Dir(m.server), "mariadb-install-db", "mysql_install_db")
	m.shell = findExecutable(filepath.Dir(m.server), "mariadb", "mysql")
	if _, err := exec.LookPath(m.server); err != nil || m.install == "" || m.shell == "" {
		return nil, fmt.Errorf("%w: MariaDB (LOCKKEEPER_MARIADBD, or mariadbd in PATH; mariadb-install-db; mariadb), which make deps installs", ErrNotInstalled)
	}

	return m, nil
}

// findExecutable searches dir, PATH and /usr/sbin for each name in turn. It returns "" if none is found.
func findExecutable(dir string, names ...string) string {
	for _, name := range names {
		for _, path := range []string{filepath.Join(dir, name), name, filepath.Join("/usr/sbin", name)} {
			if path, err := exec.LookPath(path); err == nil {
				return path
			}
		}
	}

	return ""
}

func (m *mariadb) run(ctx context.Context, program string, args ...string) *exec.Cmd {
	// Ignore the user's own settings: --no-defaults must be the first argument.
	cmd := exec.CommandContext(ctx, program, append([]string{"--no-defaults"}, args...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "TZ=UTC"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

// asRoot returns the arguments that let the server run as root, if necessary.
func asRoot() []string {
	if os.Getuid() == 0 {
		return []string{"--user=root"}
	}

	return nil
}

// fastArgs returns the arguments that disable disk syncs. Commits still reach the kernel, so they survive a process
// crash.
func (m *mariadb) fastArgs() []string {
	return append([]string{"--innodb-flush-log-at-trx-commit=2", "--innodb-flush-method=nosync", "--innodb-doublewrite=0"}, m.fast...)
}

func (m *mariadb) prepare(ctx context.Context, s *Server) error {
	return m.prepareWith(ctx, s, m.install, "--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve")
}

// prepareWith runs program to initialize the data directory, and writes the SQL that the server runs on every start.
func (m *mariadb) prepareWith(ctx context.Context, s *Server, program string, args ...string) error {
	args = append(args, "--datadir="+s.dataDir(), "--tmpdir="+s.folder.path)
	if err := s.initData(m.run(ctx, program, slices.Concat(args, asRoot(), m.fastArgs())...)); err != nil {
		return err
	}

	user := fmt.Sprintf("'%s'@'127.0.0.1'", admin)
	return os.WriteFile(m.initFile(s), []byte(fmt.Sprintf("CREATE USER IF NOT EXISTS %s IDENTIFIED BY '%s';\n"+
		"GRANT ALL ON *.* TO %s WITH GRANT OPTION;\n", user, admin, user)), 0o600)
}

func (*mariadb) initFile(s *Server) string { return filepath.Join(s.folder.path, "init.sql") }

func (m *mariadb) command(s *Server) *exec.Cmd {
	cmd := m.run(context.Background(), m.server, asRoot()...)
	cmd.Args = append(cmd.Args,
		"--datadir="+s.dataDir(),
		"--tmpdir="+s.folder.path,
		"--bind-address=127.0.0.1",
		"--port="+strconv.Itoa(s.port),
		"--socket="+filepath.Join(s.folder.path, "socket"),
		"--pid-file="+filepath.Join(s.folder.path, "pid"),
		"--init-file="+m.initFile(s),
		"--skip-name-resolve",
		"--character-set-server=utf8mb4",
		"--max-connections=200",
	)
	if !s.durable {
		cmd.Args = append(cmd.Args, m.fastArgs()...)
	}

	if s.tls {
		cmd.Args = append(cmd.Args, "--ssl-cert="+s.CertFile(), "--ssl-key="+s.keyFile())
	} else {
		// MySQL and MariaDB 11.4 generate a certificate, and a Proxy can't read encrypted statements.
		cmd.Args = append(cmd.Args, "--loose-skip-ssl")
	}

	killWithParent(cmd.SysProcAttr, syscall.SIGKILL)
	return cmd
}

// readyMessage includes the colon, because a Galera node logs "..., ready for connections" earlier.
func (*mariadb) readyMessage() string     { return ": ready for connections" }
func (*mariadb) portInUseMessage() string { return "Do you already have another" }
func (*mariadb) quitSignal() string       { return "KILL" }

// client doesn't verify the certificate. Since MariaDB 11.4, a client does so by default, and then rejects a server
// without TLS: see --ssl-verify-server-cert in mariadb --help.
func (m *mariadb) client(ctx context.Context, s *Server, database, statement string) *exec.Cmd {
	return m.run(ctx, m.shell, "--host=127.0.0.1", "--protocol=tcp", "--port="+strconv.Itoa(s.port),
		"--loose-skip-ssl-verify-server-cert", "--user="+admin, "--password="+admin, "--execute="+statement, "--database="+database)
}

func (*mariadb) url(s *Server, database string) string {
	return "mariadb://" + admin + ":" + admin + "@" + s.Addr() + "/" + strings.ReplaceAll(database, " ", "%20")
}
