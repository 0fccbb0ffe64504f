package servecmd

import (
	"net/http"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
)

// The health checks, the metrics and the dashboard all report the halt.
func TestHaltIsReportedAndNoActionClearsIt(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	worker := clitest.Start(t, nil, env.Args("run")...)
	worker.WaitForLog("term began")

	env.Server.Do(t, "FLUSHALL")
	worker.WaitForLog("Redis has lost the job's data")
	worker.Stop()
	keys := flush.KeysOf("", "players")
	env.Server.Do(t, "DEL", keys.Members, keys.Epoch) // leaves the halt as the job's only trace in Redis
	clitest.Run(t, "status", "--check", "--redis", env.Server.URL()).
		Assert(t, cli.ExitFailed, "REDIS EMPTIED: players: ", "")

	page := clitest.Serve(t, env.Server.URL(), "--users", clitest.WriteFile(t, "users.txt", binarytest.UsersText)).As(ann)
	page.AssertAction(http.StatusConflict, "flush resume --accept-empty", "flush/players/now", nil)
	page.AssertAction(http.StatusConflict, "flush resume --accept-empty", "flush/players/resume", nil)
	page.WaitForResponse("/", http.StatusOK, "<b>REDIS EMPTIED</b>")
	load := "lockkeeper flush load --prefer database -f FILE --redis " + env.Server.URL() +
		" # in Go: engine.Load(ctx, nil, flush.LoadOptions{Prefer: flush.PreferDatabase})" // no worker says which it is
	page.WaitForResponse("/flush/players", http.StatusOK, "<pre><code>"+load+"</code></pre>")
	page.WaitForResponse("/", http.StatusOK, `<use href="#mark-bad"/></svg><b>halted (Redis emptied)</b> for `)

	for path, status := range map[string]int{
		"/flush/players":       http.StatusOK,
		"/check/":              http.StatusServiceUnavailable,
		"/check/flush/players": http.StatusServiceUnavailable,
	} {
		body := page.WaitForResponse(path, status, "REDIS EMPTIED")
		isPage := status == http.StatusOK // a check has only one line
		for text, want := range map[string]bool{
			"flush load": isPage, "resume --accept-empty": isPage, "flush status": !isPage,
			"Flush now": false, "Resume": false, "resync": false,
		} {
			assert.Equal(t, strings.Contains(body, text), want, path+" contains "+text, body)
		}
	}

	page.WaitForResponse("/metrics", http.StatusOK, `lockkeeper_flush_emptied{name="players"} 1`)
	page.WaitForResponse("/metrics", http.StatusOK, `lockkeeper_flush_ok{name="players"} 0`)

	clitest.Start(t, nil, env.Args("run")...).WaitForLog("term began")
	env.Flush("load").Assert(t, cli.ExitOK, "cleared the data-loss halt for players", "")
	page.WaitForResponse("/metrics", http.StatusOK, `lockkeeper_flush_emptied{name="players"} 0`)
}

func TestRenamedJobIsNotReportedAsDown(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	former := clitest.Start(t, nil, env.Args("run")...)
	former.WaitForLog("term began")
	former.Stop()

	renamed := strings.Replace(clitest.ReadFile(t, env.File), "job: players", "job: game", 1)
	env.File = clitest.WriteFile(t, "game.yaml", renamed)
	clitest.Start(t, nil, env.Args("run")...).WaitForLog("term began")

	page := clitest.Serve(t, env.Server.URL())
	page.WaitForResponse("/check/", http.StatusOK, "OK")
	metrics := page.WaitForResponse("/metrics", http.StatusOK, `lockkeeper_flush_ok{name="players"} 1`)
	assert.NotContains(t, metrics, `_active{name="players"}`)
}

// The dashboard has no config file, so the worker must report that flush load can't rebuild a quoted mapping's keys.
func TestPageOffersNoLoadThatWouldBeRefused(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	env.File = clitest.WriteFile(t, "words.yaml", "job: players\ndatabase: sqlite:"+env.Database+`
mappings: [{keys: words, each: {name: "{word}"}, quoted: true, missing: keep, table: words, create: true, key: {word: text}, columns: {value: text}}]`)
	worker := clitest.Start(t, nil, env.Args("run", "--migrate")...)
	worker.WaitForLog("term began")

	env.Server.Do(t, "FLUSHALL")
	worker.WaitForLog("Redis has lost the job's data")

	page := clitest.Serve(t, env.Server.URL()).
		WaitForResponse("/flush/players", http.StatusOK, "The Redis keys of 1 mapping can&#39;t be rebuilt")
	assert.NotContains(t, page, "flush load")
}

func TestFailingScanIsShown(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	withScan := strings.Replace(clitest.ReadFile(t, env.File), "source: set,", "source: set, scan: {every: 1h},", 1)
	file := clitest.WriteFile(t, "scans.yaml", withScan)
	env.Server.Do(t, "ACL", "SETUSER", "worker", "on", ">secret", "~*", "+@all", "-scan")
	clitest.Start(t, nil, "flush", "run", "-f", file, "--redis", "redis://worker:secret@"+env.Server.Addr()).
		WaitForLog("scan failed")

	page := clitest.Serve(t, env.Server.URL())
	page.WaitForResponse("/check/", http.StatusServiceUnavailable, "SCAN FAILED")
	page.WaitForResponse("/metrics", http.StatusOK, `lockkeeper_flush_scan_failing{name="players"} 1`)
}
