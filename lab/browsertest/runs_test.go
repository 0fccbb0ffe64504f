package browsertest

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// reportRunsKey is the run history of the job nightly/report.
const reportRunsKey = "lockkeeper:schedule:{nightly/report}:runs"

// A job's page streams the output of its run as plain text. "Stop" ends the run that the page showed, never a later
// one. Earlier runs keep their output.
func TestStopAffectsOnlyTheConfirmedRun(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	outputPath := binarytest.WriteFile(t, "output", htmlOutput+"\n")
	startNightly(t, redis, `schedule: nightly
jobs:
  - {name: report, every: 24h, retries: 3, shell: 'echo pid $$; exec tail -f `+outputPath+`'}
`)
	users := binarytest.WriteFile(t, "users.txt", binarytest.UsersText)
	dashboard := binarytest.Serve(t, redis.URL(), "--users", users, "--host", ownSite)
	const logText = `document.querySelector(".log").innerText`
	waitForOutput := func(text string) {
		t.Helper()
		script := fmt.Sprintf(`%s.includes(%q) && !document.querySelector("img")`, logText, text)
		waitUntil(t, tab, "the output contains "+text, script)
	}

	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/schedules/nightly/report")))
	pressButton(t, tab, "Run now")
	waitForOutput(htmlOutput)
	firstPID, err := chromedp.Run(tab, chromedp.Evaluate[string](logText+`.split("\n")[0]`))
	require.NoError(t, err)

	output, err := os.OpenFile(outputPath, os.O_APPEND|os.O_WRONLY, 0)
	require.NoError(t, err)
	defer func() { _ = output.Close() }()
	fmt.Fprint(output, strings.Repeat("a line\n", 100)+"the last line\n")
	waitForOutput("the last line")

	// Another run replaces the first one while the confirmation page is open.
	pressButton(t, tab, "Stop...")
	waitForText(t, tab, "Stop this run of report?")
	runBinary(t, "schedule", "stop", "nightly/report", "--redis", redis.URL()).Assert(t, 0, "", "")
	redistest.WaitFor(t, "the first run ends", func() bool { return redis.Do(t, "LLEN", reportRunsKey) == int64(1) })
	runBinary(t, "schedule", "trigger", "nightly/report", "--redis", redis.URL()).Assert(t, 0, "", "")
	redistest.WaitFor(t, "the second run starts", func() bool {
		return strings.Contains(runBinary(t, "status", "--json", "--redis", redis.URL()).Stdout, `"running"`)
	})
	pressButton(t, tab, "Stop the run")
	waitForText(t, tab, "is not in progress, so nothing was stopped")

	pressButton(t, tab, "Stop...")
	typeReason(t, tab, "it hangs")
	pressButton(t, tab, "Stop the run")
	waitUntil(t, tab, "the history has two runs", `document.querySelectorAll("#runs tbody").length === 2`)
	waitUntil(t, tab, "the history names the user", `runs.innerText.includes("ann asked to stop it (it hangs)")`)

	click(t, tab, "#runs tbody:last-child a")
	waitForOutput(firstPID + "\n")
}

func TestFailedRunStaysOnItsPage(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	file := startNightly(t, redis, "schedule: nightly\njobs: [{name: report, every: 24h, shell: 'echo pid $$; exit 3'}]")
	trigger := []string{"schedule", "trigger", "-f", file, "--redis", redis.URL(), "report", "--wait"}
	runBinary(t, trigger...)
	perform(t, tab, chromedp.Navigate(binarytest.Serve(t, redis.URL()).URL))
	click(t, tab, "#verdict h1 a")
	waitForCount(t, tab, ".log", 1)
	const logText = `document.querySelector(".log").innerText`
	first := evaluate(t, tab, logText)

	runBinary(t, trigger...)

	waitForCount(t, tab, "#runs tbody", 2)
	assert.Equal(t, evaluate(t, tab, logText), first)
}

func TestJobThatAwaitsARetryNeedsAttention(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	startNightly(t, redis, `schedule: nightly
jobs:
  - {name: report, every: 24h, retries: 1, retry_pause: 1h, shell: 'exit 3'}
  - {name: healthy, every: 24h, shell: 'true'}
`)
	runBinary(t, "schedule", "trigger", "nightly/report", "--redis", redis.URL()).Assert(t, 0, "", "")
	dashboard := binarytest.Serve(t, redis.URL())

	perform(t, tab, chromedp.Navigate(dashboard.URL+"/?attention=true"))
	waitForCount(t, tab, "tr.job", 1)
	waitForText(t, tab, "RETRYING nightly/report failed")
	click(t, tab, "#verdict h1 a")

	waitForCount(t, tab, "#verdict h1 .mark.note", 1)
	waitForText(t, tab, "RETRYING report failed and will retry in")
	dashboard.WaitForResponse("/check/schedule/nightly/report", http.StatusOK, "OK: ")
}
