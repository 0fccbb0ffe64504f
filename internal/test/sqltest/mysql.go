package sqltest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// mysql overrides the parts of the MariaDB engine that differ for MySQL.
type mysql struct{ mariadb }

// findMySQL falls back to the copy that make deps-all installs, because Debian doesn't package MySQL.
func findMySQL() (engine, error) {
	m := &mysql{mariadb{fast: []string{"--loose-innodb-redo-log-capacity=32M"}}}
	if m.server = os.Getenv("LOCKKEEPER_MYSQLD"); m.server == "" {
		cache, _ := os.UserCacheDir() // on error, the lookup below fails
		m.server = filepath.Join(cache, cacheFolder, "mysql/bin/mysqld")
	}

	m.shell = filepath.Join(filepath.Dir(m.server), "mysql")
	for _, program := range []string{m.server, m.shell} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, fmt.Errorf("%w: MySQL (LOCKKEEPER_MYSQLD, or %s; mysql beside it), which make deps-all installs", ErrNotInstalled, m.server)
		}
	}

	return m, nil
}

func (m *mysql) prepare(ctx context.Context, s *Server) error {
	return m.prepareWith(ctx, s, m.server, "--initialize-insecure")
}

func (m *mysql) command(s *Server) *exec.Cmd {
	cmd := m.mariadb.command(s)
	cmd.Args = append(cmd.Args, "--mysqlx=OFF", "--skip-log-bin", "--max-allowed-packet=16M") // MariaDB's packet limit
	if !s.tls {
		cmd.Args = append(cmd.Args, "--tls-version=") // MySQL 8.4 has no --skip-ssl
	}

	return cmd
}

// client asks for the server's public key, without which caching_sha2_password needs TLS.
func (m *mysql) client(ctx context.Context, s *Server, database, statement string) *exec.Cmd {
	cmd := m.mariadb.client(ctx, s, database, statement)
	cmd.Args = append(cmd.Args, "--get-server-public-key")
	return cmd
}
