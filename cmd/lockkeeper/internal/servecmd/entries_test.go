package servecmd

import (
	"net/http"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
)

// This covers the dashboard, the health checks and the metrics.
func TestCountersAndQueuesAreShownWithoutConfigFile(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("")
	env.Server.Do(t, "RPUSH", "log", "<b>no JSON</b>")
	env.Server.Do(t, "HSET", "views", "post_1", "1", "total", "1")
	worker := clitest.Start(t, nil, env.Args("run")...)
	worker.WaitForLog("key parked")

	page := clitest.Serve(t, env.Server.URL(), "--users", clitest.WriteFile(t, "users.txt", binarytest.UsersText)).As(ann)
	page.WaitForResponse("/flush/players", http.StatusOK, "entries don't match the mapping<small>")

	env.SimulateRestore()
	env.Server.Do(t, "RPUSH", "log", "1", "2", "3")

	page.AssertAction(http.StatusConflict, "flush resume --accept-restored", "flush/players/resume", nil)
	page.WaitForResponse("/", http.StatusOK, "flush resume --accept-restored")
	page.WaitForResponse("/check/", http.StatusServiceUnavailable, "RESTORED")
	page.WaitForResponse("/check/flush/players", http.StatusServiceUnavailable, "RESTORED")
	page.WaitForResponse("/flush/players", http.StatusOK, "<pre>&lt;b&gt;no JSON&lt;/b&gt;</pre>")
	page.WaitForResponse("/flush/players", http.StatusOK, `events</th><td data-label="Entries">at least 3<`)
	for _, line := range []string{
		`restored{name="players"} 1`, `backlog_entries{name="players",table="events"} 3`,
		`ignored_entries{name="players",table="post:1"} 1`, `nothing_fits{name="players",table="post:1"} 0`,
	} {
		page.WaitForResponse("/metrics", http.StatusOK, "lockkeeper_flush_"+line)
	}

	worker.Stop()
	page.WaitForResponse("/", http.StatusOK, `</svg><span>unknown</span><small></small>`)
	clitest.Run(t, "status", "--redis", env.Server.URL()).Assert(t, cli.ExitOK, "backlog unknown", "")
}

func TestDashboardReportsDiscardsAndOverwrites(t *testing.T) {
	t.Parallel()
	const orders = "  - {keys: orders, source: list, each: {value: json, oldest: left}, take: true, " +
		"table: orders, create: true, key: {id: int64}, columns: {step: {type: int64, merge: replace}}}"
	env := clitest.NewFlushEnv(t, "").UseTakeMappings(orders)
	env.Server.Do(t, "RPUSH", "log", `{"n":1,"<b>":2}`)
	env.Server.Do(t, "HSET", "views", "post_2", "1")
	clitest.Start(t, nil, env.Args("run")...).WaitForLog("key parked")

	users := clitest.WriteFile(t, "users.txt", binarytest.UsersText)
	page := clitest.Serve(t, createActingUser(t, env.Server), "--users", users).As(ann)
	page.WaitForResponse("/flush/players", http.StatusOK, "take discards unmapped fields: &#34;&lt;b&gt;&#34;")
	page.WaitForResponse("/flush/players", http.StatusOK, "<button>Retry parked keys</button>") // a delta overwrites nothing

	const warning = "1 parked entry may overwrite newer values"
	env.Server.Do(t, "RPUSH", "orders", `{"id":1,"step":"x"}`)
	page.WaitForResponse("/flush/players", http.StatusOK, "<button>Retry parked keys...</button>")
	page.WaitForResponse("/api/v1/flush/players/retry", http.StatusOK, warning)
	page.AssertAction(http.StatusOK, warning, "flush/players/retry", nil)
	assertNothingDenied(t, env.Server)

	page.Process.Stop()
	reads, _ := documentedPermissions(t)
	readOnly := clitest.Serve(t, clitest.CreateUser(t, env.Server, reads...))
	readOnly.WaitForResponse("/flush/players", http.StatusOK, "A retry may overwrite newer values")
	assertNothingDenied(t, env.Server)
}
