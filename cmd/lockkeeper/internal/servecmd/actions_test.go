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

func ann(r *http.Request) { r.SetBasicAuth("ann", binarytest.AnnPassword) }
func bob(r *http.Request) { r.Header.Set("Authorization", "Bearer "+binarytest.BobToken) }

// documentedRights returns the rights in docs/operations/redis-acl.md of a server that only reads, and those that
// actions need in addition to the rights of a lock client.
func documentedRights(t *testing.T) (reads, acts []string) {
	t.Helper()
	text := clitest.ReadFile(t, filepath.Join("..", "..", "..", "..", "docs", "operations", "redis-acl.md"))
	line := regexp.MustCompile(`(?m)^ACL SETUSER page on >password (.*)$`).FindStringSubmatch(text)
	more := regexp.MustCompile("also needs the lock client rule, plus `([^`]*)`.*`(~[^`]*)`").FindStringSubmatch(text)
	if line == nil || more == nil {
		t.Fatal("docs/operations/redis-acl.md does not say which rights the page needs")
	}
	return strings.Fields(line[1]), strings.Fields(more[1] + " " + more[2])
}

// Every action does the same as the command of its name, answers with the result, and is recorded.
func TestActions(t *testing.T) {
	t.Parallel()
	flushEnv := clitest.NewFlushEnv(t, "").Migrate()
	env := binarytest.NewScheduleEnv(t, flushEnv.Server)
	flushEnv.App.SetPoints(1, 5)
	require.NoError(t, flushEnv.App.Set(clitest.Context(t), "player:2", "points", "many"))
	for range 2 {
		clitest.Start(t, nil, flushEnv.Args("run")...)
	}
	redistest.WaitFor(t, "two processes flush", func() bool { return flushEnv.Server.Do(t, "HLEN", "lockkeeper:flush:{players}:members") == int64(2) })
	flushEnv.Flush("drain")
	lease, err := env.Locks.Mutex("orders:7").Try(clitest.Context(t))
	require.NoError(t, err)
	fence := lease.Fence().String()

	reads, acts := documentedRights(t)
	readOnly := clitest.Serve(t, clitest.CreateUser(t, flushEnv.Server, reads...))
	for _, path := range []string{"/", "/schedules/nightly/report", "/flush/players", "/locks", "/locks/orders:7", "/api/v1/actions", "/metrics"} {
		status, body := readOnly.Request(http.MethodGet, path, nil, nil)
		assert.Equal(t, status, http.StatusOK, path)
		assert.NotContains(t, body, "the ACL user lacks", path)
		assert.NotContains(t, body, "<button>Run now", path)
	}
	_ = readOnly.Process.Cmd.Process.Kill()
	commands := slices.DeleteFunc(reads, func(right string) bool { return right[0] != '+' })

	page := clitest.Serve(t, clitest.CreateUser(t, flushEnv.Server, slices.Concat(clitest.MinimalPermissions(t), commands, acts)...), "--users", env.Users).As(ann)
	const job, players, orders = "schedules/nightly/jobs/report/", "flush/players/", "locks/orders:7/break"
	why := url.Values{"reason": {"a <test>"}}
	for _, step := range []struct {
		status     int
		said, path string
		form       url.Values
	}{
		{200, "report was triggered", job + "trigger", nil},
		{409, " already ", job + "trigger", nil},
		{409, "nothing was stopped", job + "stop", url.Values{"run": {"other"}}},
		{404, `job "other" of schedule "nightly" not found`, "schedules/nightly/jobs/other/trigger", nil},
		{400, "a pause needs a reason", job + "pause", nil},
		{200, "report is paused until it is resumed", job + "pause", why},
		{200, "report resumed", job + "resume", nil},
		{200, "report was not paused", job + "resume", nil},

		{200, "was asked to flush now", players + "now", nil},
		{200, "players is paused; changes stay in Redis until it is resumed", players + "pause", why},
		{409, "players was paused by ann", players + "now", nil},
		{200, "players resumed", players + "resume", nil},
		{200, "1 key queued for retry", players + "retry", url.Values{"names": {"player:2"}}},
		{409, "no matching parked keys", players + "retry", url.Values{"names": {"player:1"}}},
		{409, "has since become the active worker", players + "step-down", url.Values{"fence": {"5"}}},
		{200, "has stepped down; ", players + "step-down", nil},
		{404, `flush job "other" not found`, "flush/other/now", nil},

		{400, "fencing token is required", orders, nil},
		{400, `fence="x": must be`, orders, url.Values{"fence": {"x"}}},
		{409, "no current holder of orders:7 has fencing token 5; nothing was broken. web-2/77", orders, url.Values{"fence": {"5"}}},
		{200, "orders:7 was revoked from web-2/77 (fence " + fence + "); the lock is now free", orders, url.Values{"fence": {fence}, "reason": {"it hangs"}}},
		{409, "orders:7 is free: there is nothing to break", orders, url.Values{"fence": {fence}}},
		{400, "the limit is 1000", orders, url.Values{"reason": {strings.Repeat("a", 1001)}}},
		{400, "must be a relative link to a dashboard page", orders, url.Values{"back": {"//example.com"}}},
	} {
		page.AssertAction(step.status, step.said, step.path, step.form)
	}

	_, body := page.As(bob).Request(http.MethodGet, "/api/v1/actions?limit=2", nil, nil)
	var list []monitor.Action
	err = json.Unmarshal([]byte(body), &list)
	require.NoError(t, err, body)
	require.Len(t, list, 2, body)
	if a := list[1]; a.User != "ann" || a.Action != "break" || a.Target != "orders:7" || a.Reason != "it hangs" || !a.OK || !strings.HasPrefix(a.Result, "orders:7 was revoked from") || a.At.IsZero() {
		t.Errorf("%+v", a)
	}
	page.Process.WaitForLog(`msg="serve: action" user=ann action="schedule pause" target=nightly/report reason="a <test>" ok=true`)
}

// A request without the right to act changes nothing, and neither does a request from another site.
func TestOnlyUsersAct(t *testing.T) {
	t.Parallel()
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	state := func() any { return env.Server.Do(t, "HGET", binarytest.JobState, "trigger") }
	const trigger = "schedules/nightly/jobs/report/trigger"

	open := clitest.Serve(t, env.Server.URL())
	open.AssertAction(http.StatusForbidden, "--users FILE", trigger, nil)
	page := clitest.Serve(t, env.Server.URL(), "--users", env.Users)
	page.As(bob).AssertAction(http.StatusForbidden, "bob has read-only access", trigger, nil)
	status, _ := page.Request(http.MethodPost, "/api/v1/"+trigger, nil, nil)
	assert.Equal(t, status, http.StatusUnauthorized, "without a user")

	for name, of := range map[string]struct {
		status int
		change func(*http.Request)
	}{
		"a form of another site":         {http.StatusForbidden, func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") }},
		"the same from an older browser": {http.StatusForbidden, func(r *http.Request) { r.Header.Set("Origin", "http://evil.example") }},
		"another name of the server":     {http.StatusMisdirectedRequest, func(r *http.Request) { r.Host = "evil.example" }},
	} {
		status, body := page.As(ann).Request(http.MethodPost, "/api/v1/"+trigger, nil, of.change)
		assert.Equal(t, status, of.status, name, body)
	}
	assert.Equal(t, state(), nil, "the job was triggered")
	page.As(ann).AssertAction(http.StatusOK, "was triggered", trigger, nil)

	// The port is no number, so that the command ends even if it does not check the address.
	clitest.Run(t, "serve", "--listen", "0.0.0.0:none", "--redis", env.Server.URL()).
		Assert(t, cli.ExitUsage, "", "lockkeeper serve user NAME >> users.txt\n  lockkeeper serve --listen 0.0.0.0:none --users users.txt\n")
}
