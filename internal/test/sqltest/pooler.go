package sqltest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// IgnoresSettings makes PgBouncer accept a client's startup parameters and silently discard them.
const IgnoresSettings = "ignore_startup_parameters = idle_in_transaction_session_timeout, lock_timeout, statement_timeout, tcp_user_timeout, " +
	"tcp_keepalives_idle, tcp_keepalives_interval, tcp_keepalives_count, search_path, options"

// StartPooler starts PgBouncer in transaction mode in front of a PostgreSQL server, and returns its address. Every
// transaction starts without prepared statements. settings are extra config lines:
// https://www.pgbouncer.org/config.html.
func StartPooler(tb testing.TB, server *Server, settings ...string) (addr string) {
	tb.Helper()
	testcost.Long(tb, "PgBouncer")
	bouncer := findExecutable("/usr/sbin/pgbouncer", "pgbouncer")
	if _, err := exec.LookPath(bouncer); err != nil {
		skipOrFail(tb, fmt.Errorf("%w: pgbouncer, which make deps-all installs", ErrNotInstalled))
	}

	var ports reservations
	tb.Cleanup(ports.release)
	port, err := ports.reserve()
	if err != nil {
		tb.Fatal(err)
	}

	lines := append([]string{
		"[databases]", fmt.Sprintf("* = host=127.0.0.1 port=%d user=%s", server.port, admin),
		"[pgbouncer]", "listen_addr = 127.0.0.1", "listen_port = " + strconv.Itoa(port), "unix_socket_dir =", "auth_type = any",
		"pool_mode = transaction", "server_reset_query_always = 1",
	}, settings...)
	file := filepath.Join(server.folder.path, "pgbouncer-"+strconv.Itoa(port)+".ini")
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		tb.Fatal(err)
	}

	cmd := exec.Command(bouncer, file)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: server.engine.(*postgres).runAs}
	killWithParent(cmd.SysProcAttr, syscall.SIGKILL)
	if err := cmd.Start(); err != nil {
		tb.Fatal(err)
	}

	tb.Cleanup(func() {
		_ = cmd.Process.Kill() // fails if the process has already exited
		_ = cmd.Wait()
	})
	addr = net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	for end := time.Now().Add(serverTimeout); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if conn, err := net.Dial("tcp", addr); err == nil {
			_ = conn.Close() // nothing was sent
			return addr
		}
	}

	tb.Fatalf("sqltest: pgbouncer does not listen at %s", addr)
	return ""
}
