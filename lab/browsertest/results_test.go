package browsertest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// pausableJobs are the rows of the home page once openPausableJobs has returned.
var pausableJobs = []struct{ name, row, command, job string }{
	{name: "scheduled job", row: reportRow, command: "schedule", job: "nightly/report"},
	{name: "flush job", row: playersRow, command: "flush", job: "players"},
}

// openPausableJobs opens the home page as an operator.
func openPausableJobs(t *testing.T) (context.Context, *redistest.Server) {
	t.Helper()
	tab, env, dashboard := openReport(t)
	startFlush(t, env.Server, 1)[0].WaitForLog("term began")
	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/")))
	return tab, env.Server
}

// waitForRefresh waits until the page has refreshed itself.
func waitForRefresh(t *testing.T, tab context.Context) {
	t.Helper()
	waitUntil(t, tab, "the clock is cleared", `!(document.getElementById("clock").textContent = "")`)
	waitUntil(t, tab, "the page refreshes", `document.getElementById("clock").textContent !== ""`)
}

func TestPauseResultEndsWithThePause(t *testing.T) {
	for _, tt := range pausableJobs {
		t.Run(tt.name, func(t *testing.T) {
			tab, redis := openPausableJobs(t)
			click(t, tab, tt.row+" form:last-child button")
			typeReason(t, tab, "new disk")
			pressButton(t, tab, "Pause")
			waitForStatus(t, tab, tt.row, "paused")
			waitForRefresh(t, tab)
			waitForCount(t, tab, "#result", 1)

			runBinary(t, tt.command, "resume", tt.job, "--redis", redis.URL()).Assert(t, 0, "", "")

			waitForCount(t, tab, "#result", 0)
		})
	}
}

func TestSecondPauseKeepsTheFirstReason(t *testing.T) {
	for _, tt := range pausableJobs {
		t.Run(tt.name, func(t *testing.T) {
			tab, redis := openPausableJobs(t)
			click(t, tab, tt.row+" form:last-child button")
			typeReason(t, tab, "second reason")
			runBinary(t, tt.command, "pause", tt.job, "--reason", "first reason", "--redis", redis.URL()).Assert(t, 0, "", "")

			pressButton(t, tab, "Pause")

			waitForText(t, tab, "is already paused, so your reason was not saved")
			assert.Contains(t, evaluate(t, tab, "result.innerText"), "first reason")
			waitUntil(t, tab, "the row has the first reason", fmt.Sprintf(`document.querySelector(%q).innerText.includes("first reason")`, tt.row))
		})
	}
}

// isUncovered is a condition for waitUntil: the element is on screen, and nothing is drawn over its center.
func isUncovered(selector string) string {
	const script = `((element, box = element.getBoundingClientRect()) =>
		element.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2)))(document.querySelector(%q))`
	return isOnScreen(selector) + " && " + fmt.Sprintf(script, selector)
}

func TestOutageIsVisibleFarDownThePage(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	var config strings.Builder
	config.WriteString("schedule: nightly\njobs:\n")
	for i := range 40 {
		fmt.Fprintf(&config, "  - {name: export-%02d, every: 24h, shell: exit 0}\n", i)
	}
	config.WriteString("  - {name: report, every: 24h, shell: exit 0}\n")
	startNightly(t, redis, config.String())
	perform(t, tab, emulatePhone(), chromedp.Navigate(operatorURL(serveWithUsers(t, redis), ownSite, "/")))
	waitForCount(t, tab, "tr.job", 41)
	click(t, tab, reportRow+" form:last-child button")
	typeReason(t, tab, "new disk")
	pressButton(t, tab, "Pause")
	waitUntil(t, tab, "only the result is on screen", isUncovered("#result")+" && !"+isOnScreen("h1"))

	redis.Kill()

	waitForHeadline(t, tab, "NO ANSWER FROM REDIS")
	for _, selector := range []string{"h1", "#result", reportRow} {
		waitUntil(t, tab, selector+" is visible", isUncovered(selector))
	}
}

// A busy lock changes hands sooner than anyone can read the warning.
func TestBreakResultOutlastsTheNextHolder(t *testing.T) {
	tab, env, dashboard := openReport(t)
	orders := env.Locks.Mutex("orders", lockkeeper.WithTTL(time.Hour))
	_, err := orders.Try(binarytest.Context(t))
	require.NoError(t, err)
	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/locks/orders")))
	pressButton(t, tab, "Break...")
	pressButton(t, tab, "Break the lock")
	waitForText(t, tab, "the lock is now free")

	env.Server.Do(t, "SET", "lockkeeper:orders", "another program")

	waitForText(t, tab, "another program")
	waitForRefresh(t, tab)
	waitForText(t, tab, "may keep working until then")
}
