package servecmd

import (
	"encoding/json"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// ann has the act role, and bob is read-only.
func ann(r *http.Request) { r.SetBasicAuth("ann", binarytest.AnnPassword) }
func bob(r *http.Request) { r.Header.Set("Authorization", "Bearer "+binarytest.BobToken) }

// documentedPermissions returns the permissions that docs/operations/redis-acl.md lists for a read-only dashboard,
// and those that actions need on top of a lock client's.
func documentedPermissions(t *testing.T) (reads, acts []string) {
	t.Helper()
	text := clitest.ReadFile(t, filepath.Join("..", "..", "..", "..", "docs", "operations", "redis-acl.md"))
	line := regexp.MustCompile(`(?m)^ACL SETUSER page on >password (.*)$`).FindStringSubmatch(text)
	more := regexp.MustCompile("also needs the lock client rule, plus `([^`]*)`.*`(~[^`]*)`").FindStringSubmatch(text)
	require.Len(t, line, 2, "redis-acl.md must list the dashboard's permissions")
	require.Len(t, more, 3, "redis-acl.md must list the permissions for actions")
	return strings.Fields(line[1]), strings.Fields(more[1] + " " + more[2])
}

// createActingUser creates a Redis user with the documented permissions for actions, and returns its URL.
func createActingUser(t *testing.T, server *redistest.Server) string {
	t.Helper()
	reads, acts := documentedPermissions(t)
	commands := slices.DeleteFunc(reads, func(permission string) bool { return permission[0] != '+' })
	return clitest.CreateUser(t, server, slices.Concat(clitest.MinimalPermissions(t), commands, acts)...)
}

// assertNothingDenied checks the ACL log, which also has the denials that the dashboard works around. It ignores the
// CLIENT commands that go-redis sends when it connects.
func assertNothingDenied(t *testing.T, server *redistest.Server) {
	t.Helper()
	for _, entry := range server.Do(t, "ACL", "LOG").([]any) {
		fields := entry.([]any)
		object := fields[slices.Index(fields, any("object"))+1].(string)
		isRedis6Probe := object == "set" && redistest.IsRedis6(t) // documented separately
		assert.True(t, strings.HasPrefix(object, "client") || isRedis6Probe, "the documented ACL lacks", object)
	}
}

// Each action behaves like the command of the same name.
func TestActionsReportResultsAndAreRecorded(t *testing.T) {
	t.Parallel()
	flushEnv := clitest.NewFlushEnv(t, "").Migrate()
	env := binarytest.NewScheduleEnv(t, flushEnv.Server)
	flushEnv.App.SetPoints(1, 5)
	require.NoError(t, flushEnv.App.Set(clitest.Context(t), "player:2", "points", "many"))
	for range 2 {
		clitest.Start(t, nil, flushEnv.Args("run")...)
	}
	redistest.WaitFor(t, "two processes flush", func() bool {
		return flushEnv.Server.Do(t, "HLEN", "lockkeeper:flush:{players}:members") == int64(2)
	})
	flushEnv.Flush("drain")
	lease, err := env.Locks.Mutex("orders:7").Try(clitest.Context(t))
	require.NoError(t, err)
	fence := lease.Fence().String()
	_, err = env.Locks.Semaphore("exports", 2).Try(clitest.Context(t))
	require.NoError(t, err)
	flushEnv.Server.Do(t, "HSET", "lockkeeper:other", "51355f03-7a1c-4d0e-9b6a-0c2f4e8d1a77:57", "1") // a Redisson lock

	reads, _ := documentedPermissions(t)
	readOnly := clitest.Serve(t, clitest.CreateUser(t, flushEnv.Server, reads...))
	for _, path := range []string{
		"/", "/schedules/nightly/report", "/flush/players", "/locks", "/locks/orders:7", "/api/v1/actions", "/metrics",
		"/schedules/nightly", "/locks/exports", "/locks/other", "/locks?foreign=true&match=lockkeeper:*",
		"/readyz", "/check/lock/orders:7", "/api/v1/status", "/api/v1/locks", "/api/v1/flush/players/parked",
		"/api/v1/schedules/nightly/jobs/report/runs",
	} {
		status, body := readOnly.Request(http.MethodGet, path, nil, nil)
		assert.Equal(t, status, http.StatusOK, path)
		assert.NotContains(t, body, "the ACL user lacks", path)
		assert.NotContains(t, body, "<button>Run now", path)
	}
	_ = readOnly.Process.Cmd.Process.Kill()
	assertNothingDenied(t, flushEnv.Server)

	page := clitest.Serve(t, createActingUser(t, flushEnv.Server), "--users", env.Users).As(ann)
	const job, players, orders = "schedules/nightly/jobs/report/", "flush/players/", "locks/orders:7/break"
	why := url.Values{"reason": {"a <test>"}}

	page.AssertAction(http.StatusOK, "report was triggered", job+"trigger", nil)
	page.AssertAction(http.StatusConflict, " already ", job+"trigger", nil)
	page.AssertAction(http.StatusConflict, "nothing was stopped", job+"stop", url.Values{"run": {"other"}})
	page.AssertAction(http.StatusNotFound, `job "other" of schedule "nightly" not found`,
		"schedules/nightly/jobs/other/trigger", nil)
	page.AssertAction(http.StatusBadRequest, "a pause needs a reason", job+"pause", nil)
	page.AssertAction(http.StatusOK, "report is paused until it is resumed", job+"pause", why)
	page.AssertAction(http.StatusOK, "report resumed", job+"resume", nil)
	page.AssertAction(http.StatusOK, "report was not paused", job+"resume", nil)

	page.AssertAction(http.StatusOK, "was asked to flush now", players+"now", nil)
	page.AssertAction(http.StatusOK, "players is paused; changes stay in Redis until it is resumed", players+"pause", why)
	page.AssertAction(http.StatusConflict, "players was paused by ann", players+"now", nil)
	page.AssertAction(http.StatusOK, "players resumed", players+"resume", nil)
	page.AssertAction(http.StatusOK, "1 key queued for retry", players+"retry", url.Values{"names": {"player:2"}})
	page.AssertAction(http.StatusConflict, "no matching parked keys", players+"retry", url.Values{"names": {"player:1"}})
	page.AssertAction(http.StatusConflict, "has since become the active worker",
		players+"step-down", url.Values{"fence": {"5"}})
	page.AssertAction(http.StatusOK, "has stepped down; ", players+"step-down", nil)
	page.AssertAction(http.StatusNotFound, `flush job "other" not found`, "flush/other/now", nil)

	page.AssertAction(http.StatusBadRequest, "fencing token is required", orders, nil)
	page.AssertAction(http.StatusBadRequest, `fence="x": must be`, orders, url.Values{"fence": {"x"}})
	page.AssertAction(http.StatusConflict, "no current holder of orders:7 has fencing token 5; nothing was broken. web-2/77",
		orders, url.Values{"fence": {"5"}})
	page.AssertAction(http.StatusOK, "orders:7 was revoked from web-2/77 (fence "+fence+"); the lock is now free",
		orders, url.Values{"fence": {fence}, "reason": {"it hangs"}})
	page.AssertAction(http.StatusConflict, "orders:7 is free: there is nothing to break",
		orders, url.Values{"fence": {fence}})
	page.AssertAction(http.StatusBadRequest, "the limit is 1000", orders, url.Values{"reason": {strings.Repeat("a", 1001)}})
	page.AssertAction(http.StatusBadRequest, "must be a relative link to a dashboard page",
		orders, url.Values{"back": {"//example.com"}})

	_, body := page.As(bob).Request(http.MethodGet, "/api/v1/actions?limit=2", nil, nil)
	var list []monitor.Action
	err = json.Unmarshal([]byte(body), &list)
	require.NoError(t, err, body)
	require.Len(t, list, 2, body)
	broke := list[1]
	assert.Equal(t, broke.User, "ann")
	assert.Equal(t, broke.Action, "break")
	assert.Equal(t, broke.Target, "orders:7")
	assert.Equal(t, broke.Reason, "it hangs")
	assert.True(t, broke.OK, broke)
	assert.True(t, strings.HasPrefix(broke.Result, "orders:7 was revoked from"), broke.Result)
	assert.False(t, broke.At.IsZero(), "the action must have a timestamp")
	page.Process.WaitForLog(`msg="serve: action" user=ann action="schedule pause" target=nightly/report reason="a <test>" ok=true`)
	assertNothingDenied(t, flushEnv.Server)
}

func TestUnauthorizedAndCrossSiteRequestsChangeNothing(t *testing.T) {
	t.Parallel()
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	const trigger = "schedules/nightly/jobs/report/trigger"

	open := clitest.Serve(t, env.Server.URL())
	open.AssertAction(http.StatusForbidden, "--users FILE", trigger, nil)
	page := clitest.Serve(t, env.Server.URL(), "--users", env.Users)
	page.As(bob).AssertAction(http.StatusForbidden, "bob has read-only access", trigger, nil)
	status, _ := page.Request(http.MethodPost, "/api/v1/"+trigger, nil, nil)
	assert.Equal(t, status, http.StatusUnauthorized, "without a user")

	assertRejected := func(name string, want int, change func(*http.Request)) {
		t.Helper()
		status, body := page.As(ann).Request(http.MethodPost, "/api/v1/"+trigger, nil, change)
		assert.Equal(t, status, want, name, body)
	}
	assertRejected("cross-site form", http.StatusForbidden, func(r *http.Request) {
		r.Header.Set("Sec-Fetch-Site", "cross-site")
	})
	assertRejected("cross-site form in an older browser", http.StatusForbidden, func(r *http.Request) {
		r.Header.Set("Origin", "http://evil.example")
	})
	assertRejected("unknown host name", http.StatusMisdirectedRequest, func(r *http.Request) { r.Host = "evil.example" })

	assert.Equal(t, env.Server.Do(t, "HGET", binarytest.JobState, "trigger"), nil, "the job must not be triggered")
	page.As(ann).AssertAction(http.StatusOK, "was triggered", trigger, nil)

	// The port is invalid, so that the command exits even if it fails to check the address.
	const advice = "  touch users.txt && chmod 600 users.txt\n  lockkeeper serve user NAME >> users.txt\n" +
		"  lockkeeper serve --listen 0.0.0.0:none --users users.txt\n"
	clitest.Run(t, "serve", "--listen", "0.0.0.0:none", "--redis", env.Server.URL()).Assert(t, cli.ExitUsage, "", advice)
}
