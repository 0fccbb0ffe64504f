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

func TestServeStartsWithoutRedisAndBecomesReady(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Kill()

	page := clitest.Serve(t, server.URL(), "--host", "locks.example.com")
	page.WaitForResponse("/healthz", http.StatusOK, "OK")
	page.WaitForResponse("/readyz", http.StatusServiceUnavailable, "connection refused")

	server.Restart()
	page.WaitForResponse("/readyz", http.StatusOK, "OK")
	page.WaitForResponse("/metrics", http.StatusOK, "lockkeeper_redis_up 1")

	assert.Equal(t, page.Process.SignalAndWait(syscall.SIGINT), cli.ExitOK, "after Ctrl-C")
}

func TestServeWarnsIfHostIsURL(t *testing.T) {
	t.Parallel()
	hosts := "https://ann:secret@locks.example.com:8443/status,web-1:7575,[::1]:7575"

	page := clitest.Serve(t, redistest.Start(t).URL(), "--host", hosts)

	log := page.Process.Stderr()
	assert.Contains(t, log, `use="--host locks.example.com:8443"`)
	assert.Equal(t, strings.Count(log, "a URL has no effect"), 1, log)
	assert.NotContains(t, log, "secret")
}

// The server picks up a renewed certificate without a restart, and refuses to start with an invalid one.
func TestTLS(t *testing.T) {
	t.Parallel()
	file := func(s *redistest.Server, name string) string {
		return s.Do(t, "CONFIG", "GET", name).([]any)[1].(string)
	}
	first, renewed := redistest.Start(t, redistest.TLS()), redistest.Start(t, redistest.TLS()) // each has its own CA
	certificate := clitest.WriteFile(t, "page.pem", "")
	install := func(s *redistest.Server) {
		pem := clitest.ReadFile(t, file(s, "tls-cert-file")) + clitest.ReadFile(t, file(s, "tls-key-file"))
		require.NoError(t, os.WriteFile(certificate, []byte(pem), 0o600))
	}

	install(first)
	ca := file(first, "tls-ca-cert-file")
	args := []string{"serve", "--redis", first.URL(), "--redis-ca-file", ca, "--listen", "127.0.0.1:0", "--tls-cert"}
	process := clitest.Start(t, nil, append(args, certificate)...)
	process.WaitForLog("serve: started")
	url := regexp.MustCompile(`https://\S+`).FindString(process.Stderr())
	getWithCAOf := func(s *redistest.Server) error {
		client := http.Client{Transport: &http.Transport{TLSClientConfig: s.TLSConfig(), DisableKeepAlives: true}}
		response, err := client.Get(url + "/readyz")
		if err != nil {
			return err
		}
		assert.Equal(t, response.StatusCode, http.StatusOK)
		return response.Body.Close()
	}

	assert.NoError(t, getWithCAOf(first))

	install(renewed)
	assert.NoError(t, getWithCAOf(renewed))
	assert.Error(t, getWithCAOf(first), "the old certificate must no longer be served")

	clitest.Run(t, append(args, file(first, "tls-cert-file"))...).Assert(t, cli.ExitUsage, "", "--tls-cert and --tls-key: ")
	clitest.Run(t, append(args, "", "--tls-key", certificate)...).Assert(t, cli.ExitUsage, "", "--tls-key requires --tls-cert")
}

func TestListenAllowsOnlyLoopbackWithoutUsers(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"127.0.0.1:80", "127.8.0.1:80", "[::1]:0", "localhost:7575"} {
		assert.NoError(t, new(access).checkListen(nil, address), address)
	}

	for address, want := range map[string]string{
		"7575":          "missing port in address; use HOST:PORT, as in --listen 127.0.0.1:7575",
		":7575":         "lockkeeper serve --listen :7575 --users users.txt",
		"0.0.0.0:80":    "lockkeeper serve user NAME",
		"[::]:80":       "lockkeeper serve user NAME",
		"example.com:1": "lockkeeper serve user NAME",
		"192.0.2.1:1":   "lockkeeper serve user NAME",
	} {
		err := new(access).checkListen(nil, address)
		assert.ErrorContains(t, err, want, address)
		assert.Equal(t, cli.ExitCode(err), cli.ExitUsage, address)
	}
}
