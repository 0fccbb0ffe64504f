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

// TestHoldIsShown: the checks, the metrics and the pages tell of a hold, and no button ends it.
func TestHoldIsShown(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	worker := clitest.Start(t, nil, env.Args("run")...)
	worker.WaitForLog("term began")
	env.Server.Do(t, "FLUSHALL")
	worker.WaitForLog("Redis has lost the job's data")
	worker.Stop()
	keys := flush.KeysOf("", "players")
	env.Server.Do(t, "DEL", keys.Members, keys.Epoch) // the hold is all that Redis knows of the job
	clitest.Run(t, "status", "--check", "--redis", env.Server.URL()).Assert(t, cli.ExitFailed, "REDIS EMPTIED: players: ", "")

	p := clitest.Serve(t, env.Server.URL(), "--users", clitest.WriteFile(t, "users.txt", binarytest.UsersText)).As(ann)
	p.AssertAction(http.StatusConflict, "flush resume --accept-empty", "flush/players/now", nil)
	p.AssertAction(http.StatusConflict, "flush resume --accept-empty", "flush/players/resume", nil)
	p.WaitForResponse("/", http.StatusOK, "<b>REDIS EMPTIED</b>")
	p.WaitForResponse("/flush/players", http.StatusOK, "<pre><code>lockkeeper flush load --prefer database -f FILE --redis "+env.Server.URL()+"</code></pre>")
	p.WaitForResponse("/", http.StatusOK, `<use href="#mark-bad"/></svg>REDIS EMPTIED</small>`)
	for path, status := range map[string]int{
		"/flush/players": http.StatusOK,
		"/check/":        http.StatusServiceUnavailable, "/check/flush/players": http.StatusServiceUnavailable,
	} {
		body := p.WaitForResponse(path, status, "REDIS EMPTIED")
		isPage := status == http.StatusOK // a check has only one line
		for text, want := range map[string]bool{"flush load": isPage, "resume --accept-empty": isPage, "flush status": !isPage, "Flush now": false, "Resume": false, "resync": false} {
			if strings.Contains(body, text) != want {
				t.Errorf("%s has %q: want %t in\n%s", path, text, want, body)
			}
		}
	}
	p.WaitForResponse("/metrics", http.StatusOK, `lockkeeper_flush_emptied{name="players"} 1`)
	p.WaitForResponse("/metrics", http.StatusOK, `lockkeeper_flush_ok{name="players"} 0`)
	clitest.Start(t, nil, env.Args("run")...).WaitForLog("term began")
	env.Flush("load").Assert(t, cli.ExitOK, "cleared the data-loss halt for players", "")
	p.WaitForResponse("/metrics", http.StatusOK, `lockkeeper_flush_emptied{name="players"} 0`)
}

func TestRenamedJobIsNotMissed(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	former := clitest.Start(t, nil, env.Args("run")...)
	former.WaitForLog("term began")
	former.Stop()
	env.File = clitest.WriteFile(t, "game.yaml", strings.Replace(clitest.ReadFile(t, env.File), "job: players", "job: game", 1))
	clitest.Start(t, nil, env.Args("run")...).WaitForLog("term began")
	p := clitest.Serve(t, env.Server.URL())
	p.WaitForResponse("/check/", http.StatusOK, "OK")
	metrics := p.WaitForResponse("/metrics", http.StatusOK, `lockkeeper_flush_ok{name="players"} 1`)
	assert.NotContains(t, metrics, `_active{name="players"}`)
}

// The page has no file, so the worker has to tell it that a load can't restore the keys of a mapping with quoted.
func TestPageOffersNoLoadThatWouldBeRefused(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	env.File = clitest.WriteFile(t, "words.yaml", "job: players\ndatabase: sqlite:"+env.Database+`
mappings: [{keys: words, each: {name: "{word}"}, quoted: true, table: words, create: true, key: {word: text}, columns: {value: text}}]`)
	worker := clitest.Start(t, nil, env.Args("run", "--migrate")...)
	worker.WaitForLog("term began")
	env.Server.Do(t, "FLUSHALL")
	worker.WaitForLog("Redis has lost the job's data")
	page := clitest.Serve(t, env.Server.URL()).WaitForResponse("/flush/players", http.StatusOK, "The Redis keys of 1 mapping can&#39;t be rebuilt")
	assert.NotContains(t, page, "flush load")
}

func TestFailingScanIsShown(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	file := clitest.WriteFile(t, "scans.yaml", strings.Replace(clitest.ReadFile(t, env.File), "source: set,", "source: set, scan: {every: 1h},", 1))
	env.Server.Do(t, "ACL", "SETUSER", "worker", "on", ">secret", "~*", "+@all", "-scan")
	clitest.Start(t, nil, "flush", "run", "-f", file, "--redis", "redis://worker:secret@"+env.Server.Addr()).WaitForLog("scan failed")
	p := clitest.Serve(t, env.Server.URL())
	p.WaitForResponse("/check/", http.StatusServiceUnavailable, "SCAN FAILED")
	p.WaitForResponse("/metrics", http.StatusOK, `lockkeeper_flush_scan_failing{name="players"} 1`)
}
