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

func TestRunMetrics(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	const untilHUP = "trap 'exit 3' HUP; echo ready >&2; while :; do sleep 0.1; done"
	args := func(more ...string) []string {
		return slices.Concat([]string{"run", "--redis", server.URL(), "--ttl", "10s", "--on-lost", "ignore"}, clitest.WithMetrics, more)
	}
	first := clitest.Start(t, nil, args("x\xff", "--", "sh", "-c", untilHUP)...)
	first.WaitForLog("ready")
	first.WaitForMetrics(`lockkeeper_leader{name="\"x\\xff\""} 1`, "lockkeeper_leases 1", "lockkeeper_leases_lost_total 0", "lockkeeper_wait_seconds_count 1",
		`lockkeeper_renewals_total{result="failed"} 0`)
	second := clitest.Start(t, nil, args("x\xff", "--", "sh", "-c", untilHUP)...)
	second.WaitForLog("waiting for")
	second.WaitForMetrics(`lockkeeper_leader{name="\"x\\xff\""} 0`, "lockkeeper_leases 0", "lockkeeper_wait_seconds_count 0")
	for path, want := range map[string]string{"/healthz": "OK", "/readyz": "OK", "/check/lock/x%FF": `"x\xff" is held by`} {
		if code, body := second.Get(path); code != http.StatusOK || !strings.HasPrefix(body, want) {
			t.Errorf("%s: %d, %s", path, code, body)
		}
	}

	// The lock is lost, and the command continues.
	server.Do(t, "DEL", "lockkeeper:x\xff")
	first.WaitForMetrics("lockkeeper_leases_lost_total 1", "lockkeeper_leases 0", `lockkeeper_leader{name="\"x\\xff\""} 0`)
	second.WaitForLog("ready")
	second.WaitForMetrics(`lockkeeper_leader{name="\"x\\xff\""} 1`, "lockkeeper_wait_seconds_count 1")
	assert.Equal(t, first.SignalAndWait(syscall.SIGHUP), 3)

	server.Kill()
	redistest.WaitFor(t, "it is not ready", func() bool {
		code, body := second.Get("/readyz")
		return code == http.StatusServiceUnavailable && strings.HasPrefix(body, "no usable answer from Redis since 2") && !strings.Contains(body, "127.0.0.1")
	})
	code, _ := second.Get("/healthz")
	assert.Equal(t, code, http.StatusOK)
}

// TestRunMetricsAddressTaken: run reports a taken address before it touches anything.
func TestRunMetricsAddressTaken(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t) // the server has the port
	r := clitest.Run(t, "run", "--redis", server.URL(), "--metrics", server.Addr(), "x", "--", "echo", "never")
	r.Assert(t, cli.ExitUsage, "", `lockkeeper: --metrics "`+server.Addr()+`": bind: address already in use; use a local address with a free port`)
	if keys := server.Do(t, "DBSIZE"); r.Stdout != "" || keys != int64(0) {
		t.Errorf("it has said %q, and Redis has %v keys", r.Stdout, keys)
	}
}

// TestRunMetricsFromEnvironment: the command can call lockkeeper run itself, although the address is taken.
func TestRunMetricsFromEnvironment(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := []string{"LOCKKEEPER_REDIS=" + server.URL(), "LOCKKEEPER_RUN_METRICS=127.0.0.1:0", "LOCKKEEPER_LOG_LEVEL=debug"}
	cmd := clitest.Command(t, env, "run", "x", "--", "sh", "-c", `echo "address:$LOCKKEEPER_RUN_METRICS"`)
	clitest.RunCommand(t, cmd).Assert(t, 0, "address:\n", "serves metrics")
}
