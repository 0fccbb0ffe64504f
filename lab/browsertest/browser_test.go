package browsertest

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The browser resolves only these names, both to 127.0.0.1. It treats http://locks.test like a remote server
// without TLS, and sends it fewer headers than localhost: https://www.w3.org/TR/fetch-metadata/
const (
	ownSite     = "locks.test"
	foreignSite = "evil.test"
)

// openBrowser starts a browser with an empty profile, and opens a tab.
func openBrowser(t *testing.T) context.Context {
	t.Helper()
	testcost.Long(t, "the browser")

	resolverRules := fmt.Sprintf("MAP %s 127.0.0.1, MAP %s 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
		ownSite, foreignSite)
	options := []chromedp.ExecAllocatorOption{
		chromedp.ExecPath(binarytest.RequireProgram(t, "chromium")),
		chromedp.UserDataDir(t.TempDir()),
		chromedp.StartTimeout(time.Minute),
		chromedp.Flag("host-resolver-rules", resolverRules),
	}
	for _, flag := range []string{
		"headless", "disable-gpu", "disable-quic", "no-first-run",
		"disable-background-networking", "disable-component-update", "disable-sync",
	} {
		options = append(options, chromedp.Flag(flag, true))
	}

	ctx, cancel := chromedp.NewExecAllocator(binarytest.Context(t), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	return ctx
}

// perform runs steps in the browser.
func perform(t *testing.T, tab context.Context, steps ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	if err := chromedp.Do(tab, steps...); err != nil {
		body, _ := chromedp.Run(tab, chromedp.Text(chromedp.CSS("body")))
		t.Fatalf("%v; the page is:\n%s", err, body)
	}
}

// waitForText waits until the page contains text.
func waitForText(t *testing.T, tab context.Context, text string) {
	t.Helper()
	waitUntil(t, tab, "the page contains "+text, fmt.Sprintf("document.body.innerText.includes(%q)", text))
}

var (
	operatorLogin = url.UserPassword("ann", binarytest.AnnPassword)
	viewerLogin   = url.UserPassword("bob", binarytest.BobToken)
)

// operatorURL returns a dashboard URL with the given host name and the operator's credentials.
func operatorURL(dashboard *binarytest.Dashboard, host, path string) string {
	return loginURL(dashboard, operatorLogin, host, path)
}

func loginURL(dashboard *binarytest.Dashboard, login *url.Userinfo, host, path string) string {
	return strings.Replace(dashboard.URL, "127.0.0.1", login.String()+"@"+host, 1) + path
}

// useElement waits until the expression find yields a usable element, and calls one of its methods. Both happen in one
// script, because a node ID becomes invalid as soon as the browser loads another page.
func useElement(t *testing.T, tab context.Context, find, method string) {
	t.Helper()
	const script = `((element) => document.readyState === "complete" &&
		!!element?.checkVisibility() && !element.disabled && !element.%s())(%s)`
	waitUntil(t, tab, "the page shows "+find, fmt.Sprintf(script, method, find))
}

// pressButton clicks the button with the given label.
func pressButton(t *testing.T, tab context.Context, label string) {
	t.Helper()
	const find = `[...document.querySelectorAll("button")].find((button) => button.textContent === %q)`
	useElement(t, tab, fmt.Sprintf(find, label), "click")
}

// click clicks the first element that matches a CSS selector.
func click(t *testing.T, tab context.Context, selector string) {
	t.Helper()
	useElement(t, tab, fmt.Sprintf("document.querySelector(%q)", selector), "click")
}

// typeReason fills in the reason on a confirmation page.
func typeReason(t *testing.T, tab context.Context, reason string) {
	t.Helper()
	useElement(t, tab, `document.getElementById("reason")`, "focus")
	perform(t, tab, chromedp.KeyEvent(reason))
}

// "Run now" starts a run, and the page shows its progress and result. A second click during the run has no effect.
// Read-only users don't get the button.
func TestRunNowStartsOneRun(t *testing.T) {
	tab := openBrowser(t)
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	dashboard := binarytest.Serve(t, env.Server.URL(), "--users", env.Users, "--host", ownSite)
	const job = "/schedules/nightly/report"

	perform(t, tab, chromedp.Navigate(loginURL(dashboard, viewerLogin, ownSite, job)))
	waitForText(t, tab, "every 24h")
	waitForText(t, tab, "no runs yet")
	waitUntil(t, tab, "a viewer sees no actions", hasNoActions)

	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, job)))
	redistest.WaitFor(t, "the tab key reaches the button", func() bool {
		perform(t, tab, chromedp.KeyEvent(kb.Tab))
		focused, _ := chromedp.Run(tab, chromedp.Evaluate[string](`document.activeElement.innerText`))
		return focused == "Run now"
	})
	perform(t, tab, chromedp.KeyEvent(kb.Enter))
	waitForText(t, tab, "report was triggered")
	waitForText(t, tab, "running for")

	pressButton(t, tab, "Run now")
	waitForText(t, tab, "report is already running")

	require.NoError(t, os.WriteFile(env.Done, nil, 0o600))
	waitForText(t, tab, "\ntriggered") // below its time, in the list of runs
	assert.Equal[any](t, env.Server.Do(t, "LLEN", reportRunsKey), int64(1), "recorded runs")
}

// "Break" first shows the holder and its fencing token. It has no effect if the lock has been reacquired since.
func TestBreakAffectsOnlyTheConfirmedHolder(t *testing.T) {
	tab := openBrowser(t)
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	acquire := func() (fence string) {
		lease, err := env.Locks.Mutex("orders:7").Try(binarytest.Context(t))
		require.NoError(t, err)
		return lease.Fence().String()
	}
	first := acquire()
	dashboard := binarytest.Serve(t, env.Server.URL(), "--users", env.Users, "--host", ownSite)

	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/locks/orders:7")))
	pressButton(t, tab, "Break...")
	waitForText(t, tab, "web-2/77 (fence "+first+") has held it")

	env.Server.Do(t, "DEL", "lockkeeper:orders:7")
	second := acquire()
	typeReason(t, tab, "it hangs")
	pressButton(t, tab, "Break the lock")
	waitForText(t, tab, "nothing was broken. web-2/77 (fence "+second+") has held it")

	pressButton(t, tab, "Break...") // the browser is back on the lock's page
	waitForText(t, tab, "web-2/77 (fence "+second+") has held it")
	pressButton(t, tab, "Break the lock")
	waitForText(t, tab, "the lock is now free")
	assert.Equal[any](t, env.Server.Do(t, "EXISTS", "lockkeeper:orders:7"), int64(0), "the lock must be free")
}

// submitForeignForm serves a form on foreignSite, and submits it to the target URL.
func submitForeignForm(t *testing.T, tab context.Context, target string) {
	t.Helper()
	foreign := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprintf(w, `<form method="post" action="%s"><button>Win</button></form>`, target)
	}))
	t.Cleanup(foreign.Close)

	perform(t, tab, chromedp.Navigate(strings.Replace(foreign.URL, "127.0.0.1", foreignSite, 1)))
	pressButton(t, tab, "Win")
}

// Another site's form has no effect, even though the browser sends the operator's password with it.
func TestCrossOriginFormIsRejected(t *testing.T) {
	tab := openBrowser(t)
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	dashboard := binarytest.Serve(t, env.Server.URL(), "--users", env.Users, "--host", ownSite)
	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/api/v1/schedules"))) // log in

	submitForeignForm(t, tab, operatorURL(dashboard, ownSite, "/api/v1/schedules/nightly/jobs/report/trigger"))

	waitForText(t, tab, "cross-origin request")
	assert.Equal(t, env.Server.Do(t, "HGET", binarytest.JobState, "trigger"), nil, "the job must not be triggered")

	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, foreignSite, "/api/v1/status")))
	waitForText(t, tab, "this host name is not allowed")
}
