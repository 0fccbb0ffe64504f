package servecmd

import (
	"net/http"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func assertHidden(t *testing.T, where, text string, secrets ...string) {
	t.Helper()
	for _, secret := range secrets {
		assert.NotContains(t, text, secret, where)
	}
}

func TestReadOnlyUserSeesMappings(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	worker := clitest.Start(t, nil, env.Args("run")...)
	worker.WaitForLog("term began")
	reads, _ := documentedPermissions(t)
	url := clitest.CreateUser(t, env.Server, reads...)

	page := clitest.Serve(t, url)
	page.WaitForResponse("/flush/players", http.StatusOK, "<dt>Interval</dt>")
	const mappings = `"mappings":[{"name":"player","keys":"player:{id}","type":"hash","table":"player"}`
	page.WaitForResponse("/api/v1/flush/players", http.StatusOK, mappings)

	// The mappings outlive the worker. A new server has nothing cached.
	worker.Stop()
	clitest.Serve(t, url).WaitForResponse("/", http.StatusOK, "player:{id} → player")
}

func TestCountMappingIsShownAsCount(t *testing.T) {
	t.Parallel()
	const fans = `  - {keys: "fans:{id}", source: set, count: true, missing: keep, ` +
		"table: fans, create: true, key: {id: int64}, columns: {value: int64}}"
	env := clitest.NewFlushEnv(t, "").UseTakeMappings(fans)
	clitest.Start(t, nil, env.Args("run")...).WaitForLog("term began")

	page := clitest.Serve(t, env.Server.URL())

	page.WaitForResponse("/flush/players", http.StatusOK, ">count<small>")
	page.WaitForResponse("/api/v1/flush/players", http.StatusOK, `"table":"fans","count":true`)
}

func TestCrontabJobsShowTheirLines(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	crontab := clitest.WriteFile(t, "app.crontab",
		"CRON_TZ=UTC\n0 0 29 2 * true hunter2 a\n# hunter2\n0 0 29 2 * true hunter2 b\n")
	clitest.Start(t, nil, "schedule", "run", "--crontab", crontab, "--redis", server.URL())
	reads, _ := documentedPermissions(t)
	url := clitest.CreateUser(t, server, reads...)

	var status string
	redistest.WaitFor(t, "status shows both lines", func() bool {
		status = clitest.Run(t, "status", "--redis", url).Stdout
		return strings.Contains(status, " app.crontab:2\n") && strings.Contains(status, " app.crontab:4\n")
	})
	assertHidden(t, "status", status, "hunter2")

	ls := clitest.Run(t, "schedule", "ls", "--crontab", crontab, "--redis", server.URL())
	ls.Assert(t, cli.ExitOK, " SOURCE\n", "")
	ls.Assert(t, cli.ExitOK, " app.crontab:4\n", "")
	assertHidden(t, "schedule ls", ls.Stdout, "hunter2")

	body := clitest.Serve(t, url).WaitForResponse("/", http.StatusOK, "<small>app.crontab:4</small>")
	assertHidden(t, "the dashboard", body, "hunter2")
}

func TestChecksOmitConnectionDetails(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	require.NoError(t, env.App.Set(clitest.Context(t), "player:1", "points", "many"))
	clitest.Start(t, nil, env.Args("run")...).WaitForLog("key parked")
	env.Server.Do(t, "ACL", "SETUSER", "billing", "on", ">pw", "~*", "&*", "+@all")
	url := "redis://billing@" + env.Server.Addr()
	passwordFile := clitest.WriteFile(t, "it's hunter2", "pw")
	secrets := []string{"billing", "hunter2", "--redis", env.Server.Addr()}

	page := clitest.Serve(t, url, "--redis-password-file", passwordFile)
	args := []string{"flush", "run", "-f", env.File, "--redis", url, "--redis-password-file", passwordFile}
	process := clitest.Start(t, nil, append(args, clitest.WithMetrics...)...)
	const remedy = "lockkeeper flush parked"
	for _, path := range []string{"/check/", "/check/flush/players"} {
		assertHidden(t, "serve's "+path, page.WaitForResponse(path, http.StatusServiceUnavailable, remedy), secrets...)
		redistest.WaitFor(t, "the metrics port suggests a command", func() bool {
			_, body := process.Get(path)
			assertHidden(t, "the metrics port's "+path, body, secrets...)
			return strings.Contains(body, remedy)
		})
	}
	process.Stop()

	env.Server.Kill()
	page = clitest.Serve(t, url, "--redis-password-file", passwordFile)
	for _, path := range []string{"/readyz", "/check/"} {
		body := page.WaitForResponse(path, http.StatusServiceUnavailable, "NO ANSWER")
		assertHidden(t, path+" during an outage", body, secrets...)
	}
}
