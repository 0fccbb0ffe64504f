package metrics_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/metrics"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// promtool runs Prometheus's own checks. It is in Debian's package prometheus.
func promtool(t *testing.T, stdin string, args ...string) {
	t.Helper()
	testcost.Long(t, "promtool")
	cmd := exec.CommandContext(t.Context(), clitest.RequireProgram(t, "promtool"), args...)
	cmd.Dir, cmd.Stdin = "../../../../packaging/prometheus", strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func TestAlerts(t *testing.T) {
	t.Parallel()
	promtool(t, "", "check", "rules", "alerts.yaml")
	promtool(t, "", "test", "rules", "alerts_test.yaml")
}

// TestDashboard: Prometheus can read all queries of the dashboard.
func TestDashboard(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../../packaging/prometheus/dashboard.json")
	require.NoError(t, err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	err = json.Unmarshal(text, &dashboard)
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(dashboard.Panels), 10)
	rules := "groups: [{name: dashboard, rules: ["
	for i, panel := range dashboard.Panels {
		for j, target := range panel.Targets {
			rules += fmt.Sprintf("{record: 'q:%d:%d', expr: '%s'},\n", i, j, target.Expr)
		}
	}
	file := filepath.Join(t.TempDir(), "rules.yaml")
	require.NoError(t, os.WriteFile(file, []byte(rules+"]}]\n"), 0o600))
	promtool(t, "", "check", "rules", file)
}

// The numbers at the top of the dashboard are 0 only with evidence, and missing without it.
func TestDashboardShowsMissingData(t *testing.T) {
	t.Parallel()
	var dashboard struct {
		Panels []struct {
			Type, Title string
			Targets     []struct {
				Expr    string
				Instant bool
			}
		}
	}
	err := json.Unmarshal([]byte(clitest.ReadFile(t, "../../../../packaging/prometheus/dashboard.json")), &dashboard)
	require.NoError(t, err)
	// All is well in minute 0. Then the jobs of a can't be read, then b is gone, and at last both are.
	tests := `tests:
- interval: 1m
  input_series:
  - {series: 'up{instance="b"}', values: 1 1 0 0}
  - {series: 'lockkeeper_redis_up{instance="a"}', values: 1 1 1 stale}
  - {series: 'lockkeeper_redis_up{instance="b"}', values: 1 1 stale}
  - {series: 'lockkeeper_readable{instance="a",part="flushes"}', values: 1 0 1 stale}
  - {series: 'lockkeeper_readable{instance="a",part="schedules"}', values: 1 0 1 stale}
  promql_expr_test:
`
	for _, panel := range dashboard.Panels {
		if panel.Type != "stat" {
			continue
		}
		query := panel.Targets[0]
		if !query.Instant {
			t.Errorf("%s would show the last value of its time range, however old", panel.Title)
		}
		for minute := range 4 {
			samples := ""
			if minute == 0 || (minute == 1 && strings.Contains(panel.Title, "Unresponsive")) {
				samples = "{labels: '{}', value: 0}"
			}
			tests += fmt.Sprintf("  - {expr: '%s', eval_time: %dm, exp_samples: [%s]}\n", query.Expr, minute, samples)
		}
	}
	promtool(t, "", "test", "rules", clitest.WriteFile(t, "dashboard_test.yaml", tests))
}

var metric = regexp.MustCompile(`\blockkeeper_[a-z_]+`)

// The alerts and the dashboard ask only for metrics that exist.
func TestQueriesUseMetricsThatExist(t *testing.T) {
	t.Parallel()
	there := make(map[string]bool)
	process, err := metrics.Listen(t.Context(), slog.New(slog.DiscardHandler), "127.0.0.1:0", metrics.SilentConn{}, "")
	require.NoError(t, err)
	defer process.Close()
	descriptions := make(chan *prometheus.Desc, 100)
	(&metrics.Fleet{}).Describe(descriptions)
	process.Describe(descriptions)
	close(descriptions)
	for d := range descriptions {
		there[metric.FindString(d.String())] = true
	}
	for _, file := range []string{"alerts.yaml", "alerts_test.yaml", "dashboard.json"} {
		text, err := os.ReadFile("../../../../packaging/prometheus/" + file)
		require.NoError(t, err)
		names := metric.FindAllString(string(text), -1)
		if len(names) < 5 {
			t.Errorf("%s asks only for %q", file, names)
		}
		for _, name := range names {
			if !there[name] {
				t.Errorf("%s asks for %s, which is not among %q", file, name, slices.Sorted(maps.Keys(there)))
			}
		}
	}
}

// TestFleet: Prometheus gets the metrics of everything on Redis, or if Redis is silent, only that it is.
func TestFleet(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), MaxRetries: -1, DialerRetries: 1})
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{})
	require.NoError(t, err)
	c := monitor.NewCollector(locks)
	c.SetTimeout(time.Hour)
	t.Cleanup(func() { c.Close(); _ = locks.Close(t.Context()); _ = rdb.Close() })
	_, err = locks.Mutex("orders").Try(t.Context())
	require.NoError(t, err)
	for range 3 {
		_, err := locks.Shared("orders:all").Try(t.Context())
		require.NoError(t, err)
	}
	server.Do(t, "HSET", "lockkeeper:schedule:{nightly/report}:state", "when", "cron 30 2 * * * UTC", "new", "1", "pause", "{}")
	server.Do(t, "PEXPIRE", "lockkeeper:schedule:{nightly/report}:state", "7776000000")
	server.Do(t, "RPUSH", "lockkeeper:schedule:{nightly/report}:runs", "8 tick 1 2000000 3500000 failed web-1", "7 tick 1 1000000 1250000 ok web-1")
	server.Do(t, "ZADD", "lockkeeper:flush:{players}:dirty", "1", "player:1")
	server.Do(t, "HSET", "lockkeeper:flush:{players}:parked", "player:2", "{}")
	handler := metrics.Handler(&metrics.Fleet{Collector: c, Locks: "ord*"})
	get := func() string {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
		return w.Body.String()
	}
	text := get()
	t.Run("promtool", func(t *testing.T) { promtool(t, text, "check", "metrics") })
	for _, want := range []string{
		"lockkeeper_redis_up 1", `lockkeeper_readable{part="flushes"} 1`, "lockkeeper_locks_held 2", `lockkeeper_lock_waiting{name="orders"} 0`,
		`lockkeeper_lock_holders{name="orders"} 1`, `lockkeeper_lock_holders{name="orders:all"} 3`,
		`lockkeeper_schedule_processes{schedule="nightly"} 0`,
		`lockkeeper_schedule_job_ok{name="report",schedule="nightly"} 0`, `lockkeeper_schedule_job_paused{name="report",schedule="nightly"} 1`,
		`lockkeeper_schedule_job_last_run_timestamp_seconds{name="report",schedule="nightly"} 3.5`,
		`lockkeeper_schedule_job_last_success_timestamp_seconds{name="report",schedule="nightly"} 1.25`,
		`lockkeeper_schedule_job_last_duration_seconds{name="report",schedule="nightly"} 1.5`,
		`lockkeeper_flush_dirty_keys{name="players"} 1`, `lockkeeper_flush_parked_keys{name="players"} 1`, `lockkeeper_flush_active{name="players"} 0`,
		`lockkeeper_flush_refused_writes_total{name="players"} 0`, "go_goroutines ",
	} {
		assert.Contains(t, text, "\n"+want, want)
	}
	pedantic := prometheus.NewPedanticRegistry() // it refuses a metric that Describe has left out
	pedantic.MustRegister(&metrics.Fleet{Collector: c, Locks: "ord*"})
	_, err = pedantic.Gather()
	assert.NoError(t, err)
	server.Do(t, "ACL", "SETUSER", "default", "-scan")
	redistest.WaitFor(t, "it says that nothing can be read", func() bool {
		text = get()
		return len(regexp.MustCompile(`(?m)^lockkeeper_readable\S+ 0$`).FindAllString(text, -1)) == 3
	})
	if !strings.Contains(text, "\nlockkeeper_redis_up 1\n") || strings.Contains(text, "lockkeeper_locks_held") {
		t.Errorf("without the right to scan:\n%s", text)
	}
	server.Kill()
	redistest.WaitFor(t, "it says that Redis is silent", func() bool { text = get(); return strings.Contains(text, "\nlockkeeper_redis_up 0\n") })
	assert.NotContains(t, text, "lockkeeper_flush", "old values of a silent Redis")
}
