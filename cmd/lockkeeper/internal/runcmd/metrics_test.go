package runcmd

import (
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestRunMetricsTrackLockState(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	const name = "x\xff" // not valid UTF-8
	const leader = `lockkeeper_leader{name="\"x\\xff\""} `
	args := slices.Concat(clitest.WithMetrics, []string{"--ttl", "10s", "--on-lost", "ignore", name})

	first := startScript(t, server.URL(), exitOnSIGHUP(3), args...)
	first.WaitForLog("ready")
	first.WaitForMetrics(leader+"1", "lockkeeper_leases 1", "lockkeeper_leases_lost_total 0",
		"lockkeeper_wait_seconds_count 1", `lockkeeper_renewals_total{result="failed"} 0`)

	second := startScript(t, server.URL(), exitOnSIGHUP(3), args...)
	second.WaitForLog("waiting for")
	second.WaitForMetrics(leader+"0", "lockkeeper_leases 0", "lockkeeper_wait_seconds_count 0")
	wantBodies := map[string]string{"/healthz": "OK", "/readyz": "OK", "/check/lock/x%FF": `"x\xff" is held by`}
	for path, want := range wantBodies {
		code, body := second.Get(path)
		assert.Equal(t, code, http.StatusOK, path)
		if !strings.HasPrefix(body, want) {
			t.Errorf("%s: got %q, want prefix %q", path, body, want)
		}
	}

	// The lock is lost, and the command continues.
	server.Do(t, "DEL", "lockkeeper:"+name)
	first.WaitForMetrics("lockkeeper_leases_lost_total 1", "lockkeeper_leases 0", leader+"0")
	second.WaitForLog("ready")
	second.WaitForMetrics(leader+"1", "lockkeeper_wait_seconds_count 1")
	assert.Equal(t, first.SignalAndWait(syscall.SIGHUP), 3)

	server.Kill()
	redistest.WaitFor(t, "/readyz reports the outage without the address", func() bool {
		code, body := second.Get("/readyz")
		reportsOutage := strings.HasPrefix(body, "no usable answer from Redis since 2")
		return code == http.StatusServiceUnavailable && reportsOutage && !strings.Contains(body, "127.0.0.1")
	})

	code, _ := second.Get("/healthz")
	assert.Equal(t, code, http.StatusOK)
}

func TestRunFailsEarlyIfMetricsAddressIsInUse(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t) // occupies the port

	r := clitest.Run(t, "run", "--redis", server.URL(), "--metrics", server.Addr(), "x", "--", "echo", "never")

	const reason = "bind: address already in use; use a local address with a free port"
	r.Assert(t, cli.ExitUnavailable, "", `lockkeeper: --metrics "`+server.Addr()+`": `+reason)
	assert.Equal(t, r.Stdout, "")
	assert.Equal(t, server.Do(t, "DBSIZE").(int64), 0)
}

// Otherwise, a nested lockkeeper run would find the address in use.
func TestRunHidesMetricsAddressFromCommand(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := []string{"LOCKKEEPER_REDIS=" + server.URL(), "LOCKKEEPER_RUN_METRICS=127.0.0.1:0", "LOCKKEEPER_LOG_LEVEL=debug"}
	cmd := clitest.Command(t, env, "run", "x", "--", "sh", "-c", `echo "address:$LOCKKEEPER_RUN_METRICS"`)

	clitest.RunCommand(t, cmd).Assert(t, 0, "address:\n", "serves metrics")
}
