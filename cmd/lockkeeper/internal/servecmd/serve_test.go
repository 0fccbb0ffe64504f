package servecmd

import (
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestServe: the server starts while Redis is away, gets ready when it is back, and ends with Ctrl-C.
func TestServe(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Kill()
	p := clitest.Serve(t, server.URL(), "--host", "locks.example.com")
	p.WaitForResponse("/healthz", http.StatusOK, "OK")
	p.WaitForResponse("/readyz", http.StatusServiceUnavailable, "connection refused")
	server.Restart()
	p.WaitForResponse("/readyz", http.StatusOK, "OK")
	p.WaitForResponse("/metrics", http.StatusOK, "lockkeeper_redis_up 1")
	assert.Equal(t, p.Process.SignalAndWait(syscall.SIGINT), cli.ExitOK, "after Ctrl-C")
}

// TestTLS: the server uses a renewed certificate without a restart, and refuses to start with a wrong one.
func TestTLS(t *testing.T) {
	t.Parallel()
	file := func(s *redistest.Server, name string) string {
		return s.Do(t, "CONFIG", "GET", name).([]any)[1].(string)
	}
	first, renewed := redistest.Start(t, redistest.TLS()), redistest.Start(t, redistest.TLS()) // each has an authority of its own
	certificate := clitest.WriteFile(t, "page.pem", "")
	install := func(s *redistest.Server) {
		err := os.WriteFile(certificate, []byte(clitest.ReadFile(t, file(s, "tls-cert-file"))+clitest.ReadFile(t, file(s, "tls-key-file"))), 0o600)
		require.NoError(t, err)
	}
	install(first)
	args := []string{"serve", "--redis", first.URL(), "--redis-ca-file", file(first, "tls-ca-cert-file"), "--listen", "127.0.0.1:0", "--tls-cert"}
	process := clitest.Start(t, nil, append(args, certificate)...)
	process.WaitForLog("serve: started")
	url := regexp.MustCompile(`https://\S+`).FindString(process.Stderr())
	trusts := func(s *redistest.Server) error {
		client := http.Client{Transport: &http.Transport{TLSClientConfig: s.TLSConfig(), DisableKeepAlives: true}}
		response, err := client.Get(url + "/readyz")
		if err != nil {
			return err
		}
		assert.Equal(t, response.StatusCode, http.StatusOK)
		return response.Body.Close()
	}
	assert.NoError(t, trusts(first))
	install(renewed)
	assert.NoError(t, trusts(renewed))
	assert.Error(t, trusts(first), "the old certificate is still used")
	clitest.Run(t, append(args, file(first, "tls-cert-file"))...).Assert(t, cli.ExitUsage, "", "--tls-cert and --tls-key: ")
	clitest.Run(t, append(args, "", "--tls-key", certificate)...).Assert(t, cli.ExitUsage, "", "--tls-key requires --tls-cert")
}

// TestListen: without users, no other machine may reach the server.
func TestListen(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"127.0.0.1:80": "", "127.8.0.1:80": "", "[::1]:0": "", "localhost:7575": "",
		"7575":          "missing port in address; use HOST:PORT, as in --listen 127.0.0.1:7575",
		":7575":         "lockkeeper serve --listen :7575 --users users.txt",
		"0.0.0.0:80":    "lockkeeper serve user NAME",
		"[::]:80":       "lockkeeper serve user NAME",
		"example.com:1": "lockkeeper serve user NAME",
		"192.0.2.1:1":   "lockkeeper serve user NAME",
	} {
		err := new(access).checkListen(nil, address)
		if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || cli.ExitCode(err) != cli.ExitUsage) {
			t.Errorf("%s: %v, want %q", address, err, want)
		}
	}
}
