package redistest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// StartTwemproxy runs twemproxy in front of some servers until the test ends, and returns its address. byTags
// makes it keep keys with the same hash tag together. The test is skipped under -short.
//
// Twemproxy runs a script on the server of its first key, and checks no other key:
// https://github.com/twitter/twemproxy/pull/60
func StartTwemproxy(tb testing.TB, byTags bool, servers ...*Server) (addr string) {
	tb.Helper()
	program, err := exec.LookPath("nutcracker")
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/nutcracker")
	}

	if testing.Short() || (err != nil && os.Getenv("CI") != "true") {
		tb.Skip("make test-all installs twemproxy (nutcracker), and runs this test")
	}

	if err != nil {
		tb.Fatalf("twemproxy is not installed: run make test-all (%v)", err)
	}

	addr = net.JoinHostPort("127.0.0.1", strconv.Itoa(freePort(tb)))
	var config strings.Builder
	config.WriteString("test:\n  listen: " + addr + "\n  redis: true\n  hash: md5\n")
	if byTags {
		config.WriteString("  hash_tag: \"{}\"\n")
	}

	config.WriteString("  servers:\n")
	for i, server := range servers {
		fmt.Fprintf(&config, "   - %s:1 server%d\n", server.Addr(), i) // with names, the ports don't decide where a key is
	}

	file := filepath.Join(tb.TempDir(), "twemproxy.yml")
	require.NoError(tb, os.WriteFile(file, []byte(config.String()), 0o600))

	cmd := exec.Command(program, "-c", file, "-a", "127.0.0.1", "-s", strconv.Itoa(freePort(tb)))
	DieWithParent(cmd)
	require.NoError(tb, cmd.Start())

	tb.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // it was killed
	})

	conn := NewConn(addr)
	defer conn.Close()

	WaitFor(tb, "twemproxy answers", func() bool {
		_, err := conn.Do(tb.Context(), "PING")
		return err == nil
	})

	return addr
}
