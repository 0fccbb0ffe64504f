package browsertest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The page of a job shows the output of its run as text while it grows. "Stop" ends the run that the page showed, and
// no later one. Earlier runs keep their output.
func TestStopInBrowser(t *testing.T) {
	tab := browse(t)
	server := redistest.Start(t)
	printed := binarytest.WriteFile(t, "printed", hostile+"\n")
	file := binarytest.WriteFile(t, "nightly.yaml", "schedule: nightly\njobs:\n  - {name: report, every: 24h, retries: 3, shell: 'echo pid $$; exec tail -f "+printed+"'}\n")
	binarytest.Start(t, nil, "schedule", "run", "-f", file, "--redis", server.URL())
	redistest.WaitFor(t, "the schedule is there", func() bool {
		return server.Do(t, "EXISTS", binarytest.JobState, "lockkeeper:schedule:{nightly}:members") == int64(2)
	})
	page := binarytest.Serve(t, server.URL(), "--users", binarytest.WriteFile(t, "users.txt", binarytest.UsersText), "--host", ownSite)
	logs := func(text string) {
		t.Helper()
		is(t, tab, "the output has "+text, fmt.Sprintf(`document.querySelector(".log").innerText.includes(%q) && !document.querySelector("img")`, text))
	}
	do(t, tab, chromedp.Navigate(address(page, ownSite, "/schedules/nightly/report")))
	press(t, tab, "Run now")
	logs(hostile)
	first, err := chromedp.Run(tab, chromedp.Evaluate[string](`document.querySelector(".log").innerText.split("\n")[0]`))
	require.NoError(t, err)
	more, err := os.OpenFile(printed, os.O_APPEND|os.O_WRONLY, 0)
	require.NoError(t, err)
	defer func() { _ = more.Close() }()
	fmt.Fprint(more, strings.Repeat("a line\n", 100)+"the last line\n")
	logs("the last line")

	press(t, tab, "Stop...")
	sees(t, tab, "Stop this run of report?")
	run(t, "schedule", "stop", "nightly/report", "--redis", server.URL()).Assert(t, 0, "", "")
	redistest.WaitFor(t, "the first run has ended", func() bool { return server.Do(t, "LLEN", "lockkeeper:schedule:{nightly/report}:runs") == int64(1) })
	run(t, "schedule", "trigger", "nightly/report", "--redis", server.URL()).Assert(t, 0, "", "")
	redistest.WaitFor(t, "the second run has begun", func() bool {
		return strings.Contains(run(t, "status", "--json", "--redis", server.URL()).Stdout, `"running"`)
	})
	press(t, tab, "Stop the run")
	sees(t, tab, "is not in progress, so nothing was stopped")

	press(t, tab, "Stop...")
	giveReason(t, tab, "it hangs")
	press(t, tab, "Stop the run")
	is(t, tab, "the history has two runs, and names ann", `document.querySelectorAll("#runs tbody").length === 2 && runs.innerText.includes("ann asked to stop it (it hangs)")`)
	click(t, tab, "#runs tbody:last-child a")
	logs(first + "\n")
}
