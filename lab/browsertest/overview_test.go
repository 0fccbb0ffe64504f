package browsertest

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Selectors for rows of the overview.
const (
	reportRow  = `[id="job-nightly/report"]`
	playersRow = `#flush-players`
)

func serveWithUsers(t *testing.T, redis *redistest.Server) *binarytest.Dashboard {
	t.Helper()
	users := binarytest.WriteFile(t, "users.txt", binarytest.UsersText)
	return binarytest.Serve(t, redis.URL(), "--users", users, "--host", ownSite)
}

// waitForCount waits until exactly n elements match a CSS selector.
func waitForCount(t *testing.T, tab context.Context, selector string, n int) {
	t.Helper()
	script := fmt.Sprintf(`document.readyState === "complete" && document.querySelectorAll(%q).length === %d`, selector, n)
	waitUntil(t, tab, fmt.Sprintf("%d elements match %s", n, selector), script)
}

// waitForStatus waits until the status in a row starts with text.
func waitForStatus(t *testing.T, tab context.Context, row, text string) {
	t.Helper()
	script := fmt.Sprintf(`document.querySelector(%q).textContent.startsWith(%q)`, row+" .summary", text)
	waitUntil(t, tab, row+" has the status "+text, script)
}

// pressInRow presses one of a row's buttons by keyboard.
func pressInRow(t *testing.T, tab context.Context, row, label string) {
	t.Helper()
	const find = `[...document.querySelectorAll(%q)].find((button) => button.textContent === %q)`
	useElement(t, tab, fmt.Sprintf(find, row+" button", label), "focus")
	perform(t, tab, chromedp.KeyEvent(kb.Enter))
}

// A strip marks failures by shape, and grows without losing the focus. Its links lead to output that is shown as text.
func TestStripLinksRunsToTheirOutput(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	script := binarytest.WriteFile(t, "report.sh", fmt.Sprintf(`test -e "$0.ran" && { echo later; exit; }
touch "$0.ran"; printf '\033[31m%%s\033[0m\033[2J\n' '%s'; exit 3`, htmlOutput))
	startNightly(t, redis, "schedule: nightly\njobs:\n  - {name: report, every: 24h, run: [sh, "+script+"]}\n")
	run := func() { runBinary(t, "schedule", "trigger", "nightly/report", "--wait", "--redis", redis.URL()) }
	run()
	dashboard := serveWithUsers(t, redis)

	perform(t, tab, emulateDesktop(), chromedp.Navigate(loginURL(dashboard, viewerLogin, ownSite, "/")))
	waitForStatus(t, tab, reportRow, "failing for ")
	waitForCount(t, tab, reportRow+" .strip .cross", 1)
	waitForCount(t, tab, ".strip a, tr button", 0)

	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/")))
	useElement(t, tab, fmt.Sprintf("document.querySelector(%q)", reportRow+" th a"), "focus")
	perform(t, tab, chromedp.KeyEvent(kb.Tab))
	run()
	waitForStatus(t, tab, reportRow, "OK for ")
	waitForCount(t, tab, reportRow+" .strip a", 2)
	waitForCount(t, tab, reportRow+" .strip .cross", 1)
	waitUntil(t, tab, "the failed run still has the focus", `/^failed: started .*, duration /.test(document.activeElement.textContent)`)

	for _, step := range []struct{ key, focus string }{
		{key: kb.ArrowRight, focus: "ok: started"},
		{key: kb.ArrowLeft, focus: "failed: started"},
	} {
		perform(t, tab, chromedp.KeyEvent(step.key))
		waitUntil(t, tab, "the focus is on "+step.focus, fmt.Sprintf(`document.activeElement.textContent.startsWith(%q)`, step.focus))
	}

	perform(t, tab, chromedp.KeyEvent(kb.Enter))
	waitUntil(t, tab, "the output is text, without its color codes",
		fmt.Sprintf(`document.querySelector(".log").innerText.trim() === %q`, htmlOutput+`\x1b[2J`))
	waitForCount(t, tab, "img, main script", 0)
}

func TestRowButtonsRunPauseAndResume(t *testing.T) {
	for _, tt := range []struct {
		name            string
		scriptsDisabled bool
	}{
		{name: "with JavaScript"},
		{name: "without JavaScript", scriptsDisabled: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tab := openBrowser(t)
			redis := redistest.Start(t)
			startNightly(t, redis, "schedule: nightly\njobs:\n  - {name: report, every: 24h, shell: exit 0}\n")
			startFlush(t, redis, 1)
			dashboard := serveWithUsers(t, redis)
			params := emulation.SetScriptExecutionDisabledParams{Value: tt.scriptsDisabled}
			_, err := chromedp.Call(tab, emulation.SetScriptExecutionDisabled, params)
			require.NoError(t, err)

			// A reload between focusing a button and pressing it would lose the key.
			perform(t, tab, emulatePhone(), chromedp.Navigate(operatorURL(dashboard, ownSite, "/?refresh=0")))
			pressInRow(t, tab, reportRow, "Run now...")
			waitForText(t, tab, "Run nightly/report now?")
			assert.Equal(t, redis.Do(t, "HGET", binarytest.JobState, "trigger"), nil, "before the confirmation")
			assert.Equal[any](t, redis.Do(t, "LLEN", reportRunsKey), int64(0), "runs before the confirmation")
			pressButton(t, tab, "Run now")
			waitForText(t, tab, "report was triggered")
			waitForStatus(t, tab, reportRow, "OK for ")
			for _, row := range []string{reportRow, playersRow} {
				waitForStatus(t, tab, row, "OK")
				waitUntil(t, tab, row+" takes two lines", fmt.Sprintf(`document.querySelector(%q).offsetHeight < 60`, row))
			}

			for _, job := range []struct{ row, name string }{{reportRow, "nightly/report"}, {playersRow, "players"}} {
				row := job.row
				click(t, tab, row+" form:last-child button")
				waitForText(t, tab, "Pause "+job.name+"?")
				waitForText(t, tab, "until you resume the job")
				useElement(t, tab, fmt.Sprintf(`Object.assign(document.getElementById("reason"), {value: %q})`, htmlOutput), "focus")
				pressButton(t, tab, "Pause")
				waitForStatus(t, tab, row, "paused")
				if !tt.scriptsDisabled { // a reload returns to the top
					waitUntil(t, tab, "the row and the result are on screen", isOnScreen(row+":target")+" && "+isOnScreen("#result"))
				}
				waitUntil(t, tab, "the reason is text",
					fmt.Sprintf(`document.querySelector(%q).innerText.includes(%q)`, row, "by ann: "+htmlOutput))
				waitForCount(t, tab, "img, body script", 0)
				waitUntil(t, tab, "the page fits a phone", fitsPhone)

				click(t, tab, row+" form:last-child button")
				waitForText(t, tab, "Resume "+job.name+"?")
				waitForText(t, tab, htmlOutput)
				waitUntil(t, tab, "the confirmation fits a phone", fitsPhone)
				click(t, tab, "#question a") // Back
				waitForStatus(t, tab, row, "paused")

				click(t, tab, row+" form:last-child button")
				pressButton(t, tab, "Resume")
				waitForStatus(t, tab, row, "OK")
			}

			waitForCount(t, tab, "#actions tbody tr", 5)
		})
	}
}

// With several pages, problems come first. A refresh must not move a row that the user may be about to press.
func TestRowsKeepTheirOrderUntilReload(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	var config strings.Builder
	config.WriteString("schedule: nightly\njobs:\n  - {name: report, every: 24h, shell: exit 0}\n")
	for i := range 59 {
		fmt.Fprintf(&config, "  - {name: export-%02d, every: 24h, shell: exit 3}\n", i)
	}
	startNightly(t, redis, config.String())
	redistest.WaitFor(t, "all jobs register", func() bool {
		return strings.Count(runBinary(t, "status", "--json", "--redis", redis.URL()).Stdout, `"when"`) == 60
	})
	dashboard := binarytest.Serve(t, redis.URL())
	perform(t, tab, chromedp.Navigate(dashboard.URL))
	waitUntil(t, tab, "the jobs are in order", listsJobs(50, "export-00", "export-01"))

	runBinary(t, "schedule", "trigger", "nightly/export-20", "--wait", "--redis", redis.URL())

	waitForStatus(t, tab, `[id="job-nightly/export-20"]`, "failing")
	waitUntil(t, tab, "the order is the same", listsJobs(50, "export-00", "export-01"))
	perform(t, tab, chromedp.Navigate(dashboard.URL))
	waitUntil(t, tab, "a reload lists the problem first", listsJobs(50, "export-20", "export-00"))
}

// A run has a bar while it is in progress. The bar stops being a link once the run's output is deleted.
func TestStripShowsRunInProgress(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	script := binarytest.WriteFile(t, "report.sh", `echo working; until test -e "$0.done"; do sleep 0.1; done`)
	startNightly(t, redis, "schedule: nightly\njobs:\n  - {name: report, every: 24h, run: [sh, "+script+"]}\n")
	perform(t, tab, emulateDesktop(), chromedp.Navigate(binarytest.Serve(t, redis.URL()).URL))

	runBinary(t, "schedule", "trigger", "nightly/report", "--redis", redis.URL()).Assert(t, 0, "", "")
	waitForCount(t, tab, reportRow+" .strip a .run", 1)

	require.NoError(t, os.WriteFile(script+".done", nil, 0o600))
	waitForCount(t, tab, reportRow+" .strip a .good", 1)
	waitForCount(t, tab, reportRow+" .strip .run", 0)

	redis.Do(t, "DEL", "lockkeeper:schedule:{nightly}:state")
	waitForCount(t, tab, reportRow+" .strip a", 0)
	waitForCount(t, tab, reportRow+" .strip .good", 1)
}

// Missing rows replace OK in the banners and the job's row, while scripts and the default checks see a healthy job.
func TestBannerShowsMissingRowsUntilTheyExist(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	path := filepath.Join(t.TempDir(), "blog.db")
	db, err := sql.Open("sqlite", path+"?_pragma=busy_timeout(60000)")
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	_, err = db.Exec("CREATE TABLE posts (id INTEGER PRIMARY KEY, views INTEGER, likes INTEGER); INSERT INTO posts VALUES (1, 0, 0)")
	require.NoError(t, err)
	file := binarytest.WriteFile(t, "blog.yaml", `job: blog
interval: 100ms
database: sqlite:`+path+`
mappings:
  - {name: views, keys: "views:{id}", source: string, take: true, table: posts, write: update, no_row: drop,
     key: {id: int64}, columns: {views: {type: int64, merge: add}}}
  - {name: likes, keys: "likes:{id}", source: string, take: true, table: posts, write: update, no_row: drop,
     key: {id: int64}, columns: {likes: {type: int64, merge: add}}}
`)
	visit := func() {
		redis.Do(t, "EVAL", "redis.call('INCR', 'likes:1'); for id = 1, 30 do redis.call('INCR', 'views:' .. id) end", "0")
	}
	visit()
	worker := binarytest.Start(t, nil, "flush", "run", "--migrate", "-f", file, "--redis", redis.URL())
	dashboard := binarytest.Serve(t, redis.URL())
	waitForBanner := func(state string) {
		waitUntil(t, tab, "the banner says "+state, fmt.Sprintf(`document.querySelector("h1 b").textContent === %q`, state))
	}

	redistest.WaitFor(t, "the worker logs the missing rows", func() bool {
		visit()
		return strings.Contains(worker.Stderr(), "drops nearly everything")
	})
	perform(t, tab, emulateDesktop(), chromedp.Navigate(dashboard.URL+"/flush/blog"))
	waitForBanner("ROWS MISSING")
	perform(t, tab, chromedp.Navigate(dashboard.URL))
	waitForBanner("ROWS MISSING")
	waitForStatus(t, tab, "#flush-blog", "rows missing")
	dashboard.WaitForResponse("/check", http.StatusOK, "OK: nothing needs your attention")
	dashboard.WaitForResponse("/check?strict=true", http.StatusServiceUnavailable, "ROWS MISSING: blog: mapping views")
	metrics := dashboard.WaitForResponse("/metrics", http.StatusOK, `lockkeeper_flush_rows_missing{name="blog",table="views"} 1`)
	assert.Contains(t, metrics, `lockkeeper_flush_rows_missing{name="blog",table="likes"} 0`)
	assert.Contains(t, metrics, `lockkeeper_flush_ok{name="blog"} 1`)

	_, err = db.Exec("INSERT INTO posts VALUES (2, 0, 0), (3, 0, 0)")
	require.NoError(t, err)
	visit()
	waitForBanner("OK")
	assert.Equal(t, strings.Count(worker.Stderr(), "drops nearly everything"), 1)
}
