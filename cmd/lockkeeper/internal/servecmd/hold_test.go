package servecmd

import (
	"net/http"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
)

// awaitAnswer waits until a path answers with this status and text, and returns the whole answer.
func (p *page) awaitAnswer(path string, status int, text string) (body string) {
	p.t.Helper()
	redistest.Until(p.t, path+" says "+text, func() bool {
		var got int
		got, body = p.ask(http.MethodGet, path, nil, nil)
		return got == status && strings.Contains(body, text)
	})
	return body
}

// TestHoldIsShown: the checks, the metrics and the pages tell of a hold, and no button ends it.
func TestHoldIsShown(t *testing.T) {
	t.Parallel()
	s := clitest.NewStage(t, "").Migrated()
	worker := clitest.Start(t, nil, s.Args("run")...)
	worker.Says("term began")
	s.Server.Do(t, "FLUSHALL")
	worker.Says("Redis has lost the job's data")
	clitest.Run(t, "status", "--check", "--redis", s.Server.URL()).Want(t, cli.ExitFailed, "REDIS EMPTIED: players: ", "")

	p := serve(t, s.Server.URL(), "--users", clitest.WriteFile(t, "users.txt", usersText)).as(ann)
	p.wants(http.StatusConflict, "flush resume --accept-empty", "flush/players/now", nil)
	p.wants(http.StatusConflict, "flush resume --accept-empty", "flush/players/resume", nil)
	p.awaitAnswer("/", http.StatusOK, "<b>REDIS EMPTIED</b>")
	for path, status := range map[string]int{
		"/flush/players": http.StatusOK,
		"/check/":        http.StatusServiceUnavailable, "/check/flush/players": http.StatusServiceUnavailable,
	} {
		body := p.awaitAnswer(path, status, "REDIS EMPTIED")
		for text, want := range map[string]bool{"flush load": true, "resume --accept-empty": true, "Flush now": false, "Resume": false, "resync": false} {
			if strings.Contains(body, text) != want {
				t.Errorf("%s has %q: want %t in\n%s", path, text, want, body)
			}
		}
	}
	p.awaitAnswer("/metrics", http.StatusOK, `lockkeeper_flush_emptied{name="players"} 1`)
	p.awaitAnswer("/metrics", http.StatusOK, `lockkeeper_flush_ok{name="players"} 0`)
	s.Flush("load").Want(t, cli.ExitOK, "the hold of players has ended", "")
	p.awaitAnswer("/metrics", http.StatusOK, `lockkeeper_flush_emptied{name="players"} 0`)
}

func TestFailingScanIsShown(t *testing.T) {
	t.Parallel()
	s := clitest.NewStage(t, "").Migrated()
	file := clitest.WriteFile(t, "scans.yaml", strings.Replace(clitest.ReadFile(t, s.File), "source: set,", "source: set, scan: {every: 1h},", 1))
	s.Server.Do(t, "ACL", "SETUSER", "worker", "on", ">secret", "~*", "+@all", "-scan")
	clitest.Start(t, nil, "flush", "run", "-f", file, "--redis", "redis://worker:secret@"+s.Server.Addr()).Says("scan failed")
	p := serve(t, s.Server.URL())
	p.awaitAnswer("/check/", http.StatusServiceUnavailable, "SCAN FAILED")
	p.awaitAnswer("/metrics", http.StatusOK, `lockkeeper_flush_scan_failing{name="players"} 1`)
}
