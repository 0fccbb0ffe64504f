package browsertest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// listsJobs is a condition for waitUntil: the page has count rows of jobs, starting with the given names.
func listsJobs(count int, first ...string) string {
	const script = `((names) => names.length === %d && names.slice(0, %d).join() === %q)(
		[...document.querySelectorAll("tr[id^=job-] th a, tr[id^=flush-] th a")].map((a) => a.innerText))`
	return fmt.Sprintf(script, count, len(first), strings.Join(first, ","))
}

func TestThousandJobsCanBeFilteredAndPaged(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	var config strings.Builder
	config.WriteString("schedule: nightly\ntimezone: UTC\njobs:\n  - {name: report, cron: '0 0 29 2 *', shell: exit 3}\n")
	for i := range 999 {
		fmt.Fprintf(&config, "  - {name: export-%03d, cron: '0 0 29 2 *', shell: exit 0}\n", i)
	}
	file := startNightly(t, redis, config.String())
	runBinary(t, "schedule", "trigger", "-f", file, "--redis", redis.URL(), "report", "--wait")
	startFlush(t, redis, 1)
	dashboard := binarytest.Serve(t, redis.URL())

	perform(t, tab, emulatePhone(), chromedp.Navigate(dashboard.URL))
	waitForText(t, tab, "1–50 of 1,000 jobs")
	waitUntil(t, tab, "the failed job is first, and the flush job is listed", listsJobs(51, "report", "export-000"))
	waitUntil(t, tab, "the page fits a phone", fitsPhone)
	click(t, tab, "a[rel=next]")
	waitUntil(t, tab, "the second page follows", listsJobs(51, "export-049"))

	// A refresh doesn't interrupt typing.
	useElement(t, tab, `document.getElementById("q")`, "focus")
	perform(t, tab, chromedp.KeyEvent("Export"))
	waitForRefresh(t, tab)
	perform(t, tab, chromedp.KeyEvent("-7"+kb.Enter))
	waitForText(t, tab, "1–50 of 100 jobs")
	click(t, tab, "a[rel=next]")
	waitForText(t, tab, "51–100 of 100 jobs")
	waitForRefresh(t, tab)
	waitUntil(t, tab, "the filter survives the refresh", listsJobs(50, "export-750"))
	waitUntil(t, tab, "the URL has the filter", `location.search === "?page=2&q=Export-7"`)
	waitForText(t, tab, "RUN FAILED")

	for _, path := range []string{"/", "/schedules/nightly"} {
		perform(t, tab, chromedp.Navigate(dashboard.URL+path))
		click(t, tab, "#attention")
		pressButton(t, tab, "Filter")
		waitUntil(t, tab, "only the failed job is listed", listsJobs(1, "report"))
		waitUntil(t, tab, "the page skips the problems above the filter", isOnScreen("#filter:target"))
		waitUntil(t, tab, "the job is on screen", isOnScreen("tr[id^=job-]"))
		waitUntil(t, tab, "the box stays checked", `document.getElementById("attention").checked`)

		click(t, tab, "#filter a")
		waitForText(t, tab, "1–50 of 1,000 jobs")
	}
}

// isOnScreen is a condition for waitUntil: the first matching element is visible without scrolling.
func isOnScreen(selector string) string {
	const script = `((box) => box?.height > 0 && box.top >= 0 && box.bottom <= innerHeight)(
		document.querySelector(%q)?.getBoundingClientRect())`
	return fmt.Sprintf(script, selector)
}

func TestLockSearchMatchesSubstrings(t *testing.T) {
	tab, env, dashboard := openReport(t)
	for _, name := range []string{"shop:Orders:7", "shop:carts:7"} {
		_, err := env.Locks.Mutex(name).Try(binarytest.Context(t))
		require.NoError(t, err)
	}

	for search, want := range map[string]int{"orders": 1, "s:7": 2, "shop:c*": 1, "carts*": 0} {
		perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/locks?match="+search)))
		waitForCount(t, tab, "#locks form", 1)
		waitForCount(t, tab, "#locks tbody tr", want)
	}
}

func TestLongNamesWrapOnAPhone(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	startNightly(t, redis, `schedule: nightly
jobs:
  - {name: report, every: 24h, shell: 'true'}
  - {name: export-the-invoices-of-all-enterprise-customers-eu-west, every: 24h, shell: 'true'}
  - {name: export-the-invoices-of-all-enterprise-customers-us-east, every: 24h, shell: 'true'}
`)

	perform(t, tab, emulatePhone(), chromedp.Navigate(operatorURL(serveWithUsers(t, redis), ownSite, "/")))

	waitForCount(t, tab, "tr.job", 3)
	waitUntil(t, tab, "no name is cut off", `[...document.querySelectorAll("tr.job th")].every((th) => th.scrollWidth <= th.clientWidth)`)
	waitUntil(t, tab, "the page fits a phone", fitsPhone)
}
