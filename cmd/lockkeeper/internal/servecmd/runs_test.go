package servecmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// Read-only users see the output only with --output-for-all.
func TestAPIStreamsOutputAndStopsRun(t *testing.T) {
	t.Parallel()
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	file := clitest.WriteFile(t, "daily.yaml", `schedule: daily
jobs:
  - {name: sync, every: 24h, shell: 'printf "<b>secret\033[0m\n"; exec sleep 1000'}
`)
	clitest.Start(t, nil, "schedule", "run", "-f", file, "--redis", env.Server.URL())
	const job, jobPage = "schedules/daily/jobs/sync/", "/schedules/daily/sync"
	const output = "/api/v1/" + job + "output"
	server := clitest.Serve(t, env.Server.URL(), "--users", env.Users)
	page := server.As(ann)

	page.WaitForResponse("/check/schedule/daily/sync", http.StatusOK, "OK")
	page.WaitForResponse(output, http.StatusNotFound, "has not run yet")
	page.AssertAction(http.StatusConflict, "is not running", job+"stop", nil)
	page.AssertAction(http.StatusOK, "was triggered", job+"trigger", nil)

	var out struct {
		Run  schedule.Run
		Text string
		Next int
	}
	err := json.Unmarshal([]byte(page.WaitForResponse(output, http.StatusOK, "secret")), &out)
	require.NoError(t, err)
	require.Equal(t, out.Text, "<b>secret\x1b[0m\n")
	require.Equal(t, out.Next, len(out.Text))

	page.WaitForResponse(output+"?offset=3", http.StatusOK, `"text":"secret`)
	page.WaitForResponse(output+"?offset=-1", http.StatusBadRequest, "must be a byte offset")
	page.WaitForResponse(output+"?run=other", http.StatusNotFound, "is not among the latest runs")
	page.WaitForResponse(jobPage, http.StatusOK, "<pre>&lt;b&gt;secret\n")
	page.WaitForResponse(jobPage, http.StatusOK, fmt.Sprintf(`name="run" value="%s"`, out.Run.ID))
	page.WaitForResponse("/api/v1/"+job+"stop?run=other", http.StatusOK, "that you selected has ended")

	server.As(bob).WaitForResponse(output, http.StatusForbidden, "--output-for-all")
	body := server.As(bob).WaitForResponse(jobPage+"?run="+out.Run.ID, http.StatusOK, "requires the act role")
	assert.NotContains(t, body, "&gt;secret", "a read-only user must not see the output")
	clitest.Serve(t, env.Server.URL(), "--users", env.Users, "--output-for-all").As(bob).
		WaitForResponse(output, http.StatusOK, "<b>secret")
	reads, _ := documentedPermissions(t)
	withPassword := clitest.CreateUser(t, env.Server, reads...)
	clitest.Serve(t, withPassword).WaitForResponse(output, http.StatusForbidden, "--output-for-all")
	clitest.Serve(t, withPassword, "--output-for-all").WaitForResponse(output, http.StatusOK, "<b>secret")

	server.As(bob).AssertAction(http.StatusForbidden, "bob has read-only access", job+"stop", nil)
	page.AssertAction(http.StatusConflict, "nothing was stopped", job+"stop", url.Values{"run": {"other"}})
	form := url.Values{"run": {out.Run.ID}, "reason": {"it hangs"}}
	page.AssertAction(http.StatusOK, "was asked to stop", job+"stop", form)
	page.WaitForResponse(output, http.StatusOK, `"outcome":"stopped","error":"ann asked to stop it (it hangs)`)
}

// Both users share the server's cache, so they take turns.
func TestOnlyOperatorsSeeTheLastLinesOfAFailedRun(t *testing.T) {
	t.Parallel()
	redis := redistest.Start(t)
	file := clitest.WriteFile(t, "daily.yaml", `schedule: daily
jobs:
  - {name: sync, every: 24h, shell: 'echo hunter$((1 + 1)); exit 3'}
`)
	clitest.Start(t, nil, "schedule", "run", "-f", file, "--redis", redis.URL())
	server := clitest.Serve(t, redis.URL(), "--users", clitest.WriteFile(t, "users.txt", binarytest.UsersText))
	server.As(ann).WaitForResponse("/check/schedule/daily/sync", http.StatusOK, "OK")
	server.As(ann).AssertAction(http.StatusOK, "was triggered", "schedules/daily/jobs/sync/trigger", nil)

	for _, path := range []string{
		"/schedules/daily/sync", "/api/v1/status", "/api/v1/schedules", "/api/v1/schedules/daily",
		"/api/v1/schedules/daily/jobs/sync/runs",
	} {
		assert.NotContains(t, server.As(bob).WaitForResponse(path, http.StatusOK, "exit code 3"), "hunter2", path)
		assert.Contains(t, server.As(ann).WaitForResponse(path, http.StatusOK, "exit code 3"), "hunter2", path)
	}

	for _, path := range []string{"/", "/schedules/daily"} {
		assert.NotContains(t, server.As(bob).WaitForResponse(path, http.StatusOK, "exit code 3"), "hunter2", path)
	}
}

func TestRunOfDeadSchedulerIsShownAsLostWithoutDuration(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	file := clitest.WriteFile(t, "daily.yaml", `schedule: daily
jobs:
  - {name: sync, every: 24h, shell: 'echo begun; exec sleep 1000'}
`)
	scheduler := clitest.Start(t, nil, "schedule", "run", "-f", file, "--redis", server.URL())
	page := clitest.Serve(t, server.URL())
	page.WaitForResponse("/check/schedule/daily/sync", http.StatusOK, "OK")
	clitest.Run(t, "schedule", "trigger", "-f", file, "sync", "--redis", server.URL()).Assert(t, cli.ExitOK, "", "")
	page.WaitForResponse("/schedules/daily/sync", http.StatusOK, "<pre>begun")

	_ = scheduler.Cmd.Process.Kill()
	redistest.WaitFor(t, "the lock is gone", func() bool {
		return server.Do(t, "DEL", "lockkeeper:schedule:{daily/sync}") == int64(0)
	})

	page.WaitForResponse("/", http.StatusOK, "<small>lost, started ")
	page.WaitForResponse("/schedules/daily/sync", http.StatusOK, `<td data-label="Duration">unknown</td>`)
}
