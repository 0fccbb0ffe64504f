package metrics_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http/httptest"
	"os/exec"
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

const prometheusDir = "../../../../packaging/prometheus/"

// promtool runs Prometheus's own checks. It is in Debian's package prometheus.
func promtool(t *testing.T, stdin string, args ...string) {
	t.Helper()
	testcost.Long(t, "promtool")
	cmd := exec.CommandContext(t.Context(), clitest.RequireProgram(t, "promtool"), args...)
	cmd.Dir = prometheusDir
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	assert.NoError(t, err, cmd.Args, string(out))
}

func TestAlertRulesPassPromtool(t *testing.T) {
	t.Parallel()
	promtool(t, "", "check", "rules", "alerts.yaml")
	promtool(t, "", "test", "rules", "alerts_test.yaml")
}

func TestDashboardQueriesAreValid(t *testing.T) {
	t.Parallel()
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	err := json.Unmarshal([]byte(clitest.ReadFile(t, prometheusDir+"dashboard.json")), &dashboard)
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(dashboard.Panels), 10)

	rules := "groups: [{name: dashboard, rules: ["
	for i, panel := range dashboard.Panels {
		for j, target := range panel.Targets {
			rules += fmt.Sprintf("{record: 'q:%d:%d', expr: '%s'},\n", i, j, target.Expr)
		}
	}

	promtool(t, "", "check", "rules", clitest.WriteFile(t, "rules.yaml", rules+"]}]\n"))
}

// The stat panels show 0 only if there is data to support it, and no value otherwise.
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
	err := json.Unmarshal([]byte(clitest.ReadFile(t, prometheusDir+"dashboard.json")), &dashboard)
	require.NoError(t, err)

	// Minute 0: healthy. Minute 1: instance a can't read its jobs. Minute 2: b is down. Minute 3: both are down.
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
		assert.True(t, query.Instant, panel.Title+" must use an instant query, or it would show stale values")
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

var metricName = regexp.MustCompile(`\blockkeeper_[a-z_]+`)

// The alerts and the dashboard query only metrics that exist.
func TestQueriesUseMetricsThatExist(t *testing.T) {
	t.Parallel()
	exported := make(map[string]bool)
	process, err := metrics.Listen(t.Context(), slog.New(slog.DiscardHandler), "127.0.0.1:0", metrics.SilentConn{}, "")
	require.NoError(t, err)
	defer process.Close()
	descriptions := make(chan *prometheus.Desc, 100)
	(&metrics.Fleet{}).Describe(descriptions)
	process.Describe(descriptions)
	close(descriptions)
	for d := range descriptions {
		exported[metricName.FindString(d.String())] = true
	}

	for _, file := range []string{"alerts.yaml", "alerts_test.yaml", "dashboard.json"} {
		names := metricName.FindAllString(clitest.ReadFile(t, prometheusDir+file), -1)
		assert.GreaterOrEqual(t, len(names), 5, file, names)
		for _, name := range names {
			if !exported[name] {
				t.Errorf("%s queries %s, want one of %q", file, name, slices.Sorted(maps.Keys(exported)))
			}
		}
	}
}

// Fleet exports metrics for everything in Redis. If Redis is down, it reports only that.
func TestFleet(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), MaxRetries: -1, DialerRetries: 1})
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{})
	require.NoError(t, err)
	collector := monitor.NewCollector(locks)
	collector.SetTimeout(time.Hour)
	t.Cleanup(func() { collector.Close(); _ = locks.Close(t.Context()); _ = rdb.Close() })

	_, err = locks.Mutex("orders").Try(t.Context())
	require.NoError(t, err)
	for range 3 {
		_, err := locks.Shared("orders:all").Try(t.Context())
		require.NoError(t, err)
	}
	const job = "lockkeeper:schedule:{nightly/report}"
	const retention = 90 * 24 * time.Hour
	server.Do(t, "HSET", job+":state", "when", "cron 30 2 * * * UTC", "new", "1", "pause", "{}")
	server.Do(t, "PEXPIRE", job+":state", fmt.Sprint(retention.Milliseconds()))
	server.Do(t, "RPUSH", job+":runs", "8 tick 1 2000000 3500000 failed web-1", "7 tick 1 1000000 1250000 ok web-1")
	server.Do(t, "ZADD", "lockkeeper:flush:{players}:dirty", "1", "player:1")
	server.Do(t, "HSET", "lockkeeper:flush:{players}:parked", "player:2", "{}")
	handler := metrics.Handler(&metrics.Fleet{Collector: collector, Locks: "ord*"})
	get := func() string {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
		return w.Body.String()
	}

	text := get()
	t.Run("promtool", func(t *testing.T) { promtool(t, text, "check", "metrics") })
	for _, want := range []string{
		"lockkeeper_redis_up 1",
		`lockkeeper_readable{part="flushes"} 1`,
		"lockkeeper_locks_held 2",
		`lockkeeper_lock_waiting{name="orders"} 0`,
		`lockkeeper_lock_holders{name="orders"} 1`,
		`lockkeeper_lock_holders{name="orders:all"} 3`,
		`lockkeeper_schedule_processes{schedule="nightly"} 0`,
		`lockkeeper_schedule_job_ok{name="report",schedule="nightly"} 0`,
		`lockkeeper_schedule_job_paused{name="report",schedule="nightly"} 1`,
		`lockkeeper_schedule_job_last_run_timestamp_seconds{name="report",schedule="nightly"} 3.5`,
		`lockkeeper_schedule_job_last_success_timestamp_seconds{name="report",schedule="nightly"} 1.25`,
		`lockkeeper_schedule_job_last_duration_seconds{name="report",schedule="nightly"} 1.5`,
		`lockkeeper_flush_dirty_keys{name="players"} 1`,
		`lockkeeper_flush_parked_keys{name="players"} 1`,
		`lockkeeper_flush_active{name="players"} 0`,
		`lockkeeper_flush_refused_writes_total{name="players"} 0`,
		"go_goroutines ",
	} {
		assert.Contains(t, text, "\n"+want)
	}

	pedantic := prometheus.NewPedanticRegistry() // rejects metrics that Describe omits
	pedantic.MustRegister(&metrics.Fleet{Collector: collector, Locks: "ord*"})
	_, err = pedantic.Gather()
	assert.NoError(t, err)

	server.Do(t, "ACL", "SETUSER", "default", "-scan")
	redistest.WaitFor(t, "all parts are reported as unreadable", func() bool {
		text = get()
		return len(regexp.MustCompile(`(?m)^lockkeeper_readable\S+ 0$`).FindAllString(text, -1)) == 3
	})
	assert.Contains(t, text, "\nlockkeeper_redis_up 1\n")
	assert.NotContains(t, text, "lockkeeper_locks_held", "without the SCAN permission")

	server.Kill()
	redistest.WaitFor(t, "Redis is reported as down", func() bool {
		text = get()
		return strings.Contains(text, "\nlockkeeper_redis_up 0\n")
	})
	assert.NotContains(t, text, "lockkeeper_flush", "stale values must not be exported")
}
