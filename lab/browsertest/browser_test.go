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

// Names of this machine, the only ones that the browser of the tests knows. It treats http://locks.test like a server
// in a network without TLS, and sends it fewer headers than localhost: https://www.w3.org/TR/fetch-metadata/
const (
	ownSite     = "locks.test"
	foreignSite = "evil.test"
)

// browse starts a browser with an empty profile, and opens a tab.
func browse(t *testing.T) context.Context {
	t.Helper()
	testcost.Long(t, "the browser")
	options := []chromedp.ExecAllocatorOption{
		chromedp.ExecPath(binarytest.RequireProgram(t, "chromium")),
		chromedp.UserDataDir(t.TempDir()),
		chromedp.StartTimeout(time.Minute),
		chromedp.Flag("host-resolver-rules", fmt.Sprintf("MAP %s 127.0.0.1, MAP %s 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", ownSite, foreignSite)),
	}
	for _, flag := range strings.Fields("headless disable-gpu disable-quic no-first-run disable-background-networking disable-component-update disable-sync") {
		options = append(options, chromedp.Flag(flag, true))
	}
	ctx, cancel := chromedp.NewExecAllocator(binarytest.Context(t), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	return ctx
}

// do runs steps in the browser.
func do(t *testing.T, tab context.Context, steps ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	if err := chromedp.Do(tab, steps...); err != nil {
		body, _ := chromedp.Run(tab, chromedp.Text(chromedp.CSS("body")))
		t.Fatalf("%v; the page is:\n%s", err, body)
	}
}

// sees waits until the page has a text.
func sees(t *testing.T, tab context.Context, text string) {
	t.Helper()
	is(t, tab, "the page says "+text, fmt.Sprintf("document.body.innerText.includes(%q)", text))
}

// The logins of the users, for a URL.
var annLogin, bobLogin = url.UserPassword("ann", binarytest.AnnPassword), url.UserPassword("bob", binarytest.BobToken)

// address returns a link to a server under another name, with ann's password.
func address(p *binarytest.Dashboard, host, path string) string {
	return addressFor(p, annLogin, host, path)
}

func addressFor(p *binarytest.Dashboard, login *url.Userinfo, host, path string) string {
	return strings.Replace(p.URL, "127.0.0.1", login.String()+"@"+host, 1) + path
}

// useElement waits until a loaded page shows the element that a script finds, and calls one of its methods. Both
// happen in one step: the ID of a node that was found earlier means nothing once the browser has loaded another page.
func useElement(t *testing.T, tab context.Context, find, method string) {
	t.Helper()
	is(t, tab, "the page shows "+find, fmt.Sprintf(
		`((element) => document.readyState === "complete" && !!element?.checkVisibility() && !element.disabled && !element.%s())(%s)`, method, find))
}

// press clicks the button with a text.
func press(t *testing.T, tab context.Context, text string) {
	t.Helper()
	useElement(t, tab, fmt.Sprintf(`[...document.querySelectorAll("button")].find((button) => button.textContent === %q)`, text), "click")
}

// click clicks the first element that fits a CSS selector.
func click(t *testing.T, tab context.Context, selector string) {
	t.Helper()
	useElement(t, tab, fmt.Sprintf("document.querySelector(%q)", selector), "click")
}

// giveReason types into the field for the reason of an action.
func giveReason(t *testing.T, tab context.Context, reason string) {
	t.Helper()
	useElement(t, tab, `document.getElementById("reason")`, "focus")
	do(t, tab, chromedp.KeyEvent(reason))
}

// "Run now" starts one run, and the page shows that it is running and then its result. A second click during the run
// starts no other one. A user who may only look has no such button.
func TestRunInBrowser(t *testing.T) {
	tab := browse(t)
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	page := binarytest.Serve(t, env.Server.URL(), "--users", env.Users, "--host", ownSite)
	const job = "/schedules/nightly/report"
	do(t, tab, chromedp.Navigate(addressFor(page, bobLogin, ownSite, job)))
	sees(t, tab, "every 24h")
	is(t, tab, "bob has no button", `!document.querySelector(".buttons, [method=post]")`)
	do(t, tab, chromedp.Navigate(address(page, ownSite, job)))
	redistest.WaitFor(t, "the tab key reaches the button", func() bool {
		do(t, tab, chromedp.KeyEvent(kb.Tab))
		focused, _ := chromedp.Run(tab, chromedp.Evaluate[string](`document.activeElement.innerText`))
		return focused == "Run now"
	})
	do(t, tab, chromedp.KeyEvent(kb.Enter))
	sees(t, tab, "report was triggered")
	sees(t, tab, "running for")
	press(t, tab, "Run now")
	sees(t, tab, "report is already running")
	require.NoError(t, os.WriteFile(env.Done, nil, 0o600))
	sees(t, tab, "\ntriggered") // below its time, in the list of runs
	if n := env.Server.Do(t, "LLEN", strings.Replace(binarytest.JobState, ":state", ":runs", 1)); n != int64(1) {
		t.Errorf("%v runs", n)
	}
}

// "Break" first shows the holder and its fence. If another hold has begun since then, nothing is broken.
func TestBreakInBrowser(t *testing.T) {
	tab := browse(t)
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	take := func() string {
		lease, err := env.Locks.Mutex("orders:7").Try(binarytest.Context(t))
		require.NoError(t, err)
		return lease.Fence().String()
	}
	first := take()
	page := binarytest.Serve(t, env.Server.URL(), "--users", env.Users, "--host", ownSite)
	do(t, tab, chromedp.Navigate(address(page, ownSite, "/locks/orders:7")))
	press(t, tab, "Break...")
	sees(t, tab, "web-2/77 (fence "+first+") has held it")

	env.Server.Do(t, "DEL", "lockkeeper:orders:7")
	second := take()
	giveReason(t, tab, "it hangs")
	press(t, tab, "Break the lock")
	sees(t, tab, "nothing was broken. web-2/77 (fence "+second+") has held it")

	press(t, tab, "Break...") // the browser is back on the page of the lock
	sees(t, tab, "web-2/77 (fence "+second+") has held it")
	press(t, tab, "Break the lock")
	sees(t, tab, "the lock is now free")
	if n := env.Server.Do(t, "EXISTS", "lockkeeper:orders:7"); n != int64(0) {
		t.Error("the lock is still held")
	}
}

// A form of another site changes nothing, although the browser sends ann's password with it.
func TestForeignFormInBrowser(t *testing.T) {
	tab := browse(t)
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	page := binarytest.Serve(t, env.Server.URL(), "--users", env.Users, "--host", ownSite)
	foreign := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprintf(w, `<form method="post" action="%s"><button>Win</button></form>`, address(page, ownSite, "/api/v1/schedules/nightly/jobs/report/trigger"))
	}))
	defer foreign.Close()
	do(t, tab, chromedp.Navigate(address(page, ownSite, "/api/v1/schedules")), // ann is logged in
		chromedp.Navigate(strings.Replace(foreign.URL, "127.0.0.1", foreignSite, 1)))
	press(t, tab, "Win")
	sees(t, tab, "cross-origin request")
	assert.Equal(t, env.Server.Do(t, "HGET", binarytest.JobState, "trigger"), nil, "the job was triggered")
	do(t, tab, chromedp.Navigate(address(page, foreignSite, "/api/v1/status")))
	sees(t, tab, "this host name is not allowed")
}
