package browsertest

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const reportPage = "/schedules/nightly/report"

// openReport opens the page of a job that ends immediately, as an operator.
func openReport(t *testing.T) (context.Context, *binarytest.ScheduleEnv, *binarytest.Dashboard) {
	t.Helper()
	tab := openBrowser(t)
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	require.NoError(t, os.WriteFile(env.Done, nil, 0o600))
	dashboard := binarytest.Serve(t, env.Server.URL(), "--users", env.Users, "--host", ownSite)
	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, reportPage)))
	waitForText(t, tab, "Run now")
	return tab, env, dashboard
}

func evaluate(t *testing.T, tab context.Context, script string) string {
	t.Helper()
	text, err := chromedp.Run(tab, chromedp.Evaluate[string](script))
	require.NoError(t, err, script)
	return text
}

// doubleClick sends the page's POST form twice. As with a real double click, the browser never shows the first response.
// This is the worst case: the first request has already finished.
func doubleClick(t *testing.T, tab context.Context) {
	t.Helper()
	waitForCount(t, tab, "form[method=post]", 1)
	evaluate(t, tab, `((form) => {
		const body = new URLSearchParams(new FormData(form));
		const copy = document.body.appendChild(form.cloneNode(true));
		window.sendAgain = () => copy.submit();
		window.first = {url: form.action, body: body.toString()};
		return "";
	})(document.querySelector("form[method=post]"))`)

	first, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
		strings.Replace(evaluate(t, tab, "first.url"), ownSite, "127.0.0.1", 1), strings.NewReader(evaluate(t, tab, "first.body")))
	require.NoError(t, err)
	first.SetBasicAuth("ann", binarytest.AnnPassword)
	first.Header.Set("Accept", "text/html")
	first.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := http.DefaultClient.Do(first)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())

	evaluate(t, tab, `sendAgain(), ""`)
}

func TestDoubleClickActsOnce(t *testing.T) {
	tab, env, dashboard := openReport(t)

	doubleClick(t, tab)
	waitForText(t, tab, "report was triggered")

	_, err := env.Locks.Mutex("orders:7").Try(binarytest.Context(t))
	require.NoError(t, err)
	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/locks/orders:7")))
	pressButton(t, tab, "Break...")
	doubleClick(t, tab)
	waitForText(t, tab, "the lock is now free")

	click(t, tab, "nav a")
	waitForCount(t, tab, "#actions tbody tr", 2)
}

// The confirmation has no page.js, like any page that has only just appeared.
func TestSecondClickOnTheNextPageIsIgnored(t *testing.T) {
	tab, _, _ := openReport(t)
	pressButton(t, tab, "Pause...")
	waitForCount(t, tab, "#question button", 1)

	isSent := evaluate(t, tab, `String(document.querySelector("form[method=post] button")
		.dispatchEvent(new MouseEvent("click", {detail: 2, bubbles: true, cancelable: true})))`)

	assert.Equal(t, isSent, "false")
}

func TestFormActsAgainAfterBack(t *testing.T) {
	tab, env, _ := openReport(t)
	pressButton(t, tab, "Pause...")
	typeReason(t, tab, "new disk")
	pressButton(t, tab, "Pause")
	waitForText(t, tab, "report is paused until")
	runBinary(t, "schedule", "resume", "nightly/report", "--redis", env.Server.URL()).Assert(t, 0, "", "")

	evaluate(t, tab, `history.back(), ""`)
	typeReason(t, tab, "another disk")
	pressButton(t, tab, "Pause")

	waitForText(t, tab, "another disk")
	waitForText(t, tab, "Resume...")
}

func TestFocusedPauseButtonNeverResumes(t *testing.T) {
	for _, tt := range []struct {
		name, page string
		pause      []string
	}{
		{name: "scheduled job", page: reportPage, pause: []string{"schedule", "pause", "nightly/report"}},
		{name: "flush job", page: "/flush/players", pause: []string{"flush", "pause", "players"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tab, env, dashboard := openReport(t)
			startFlush(t, env.Server, 1)[0].WaitForLog("term began")
			perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, tt.page)))
			useElement(t, tab, `[...document.querySelectorAll("button")].find((b) => b.textContent === "Pause...")`, "focus")

			runBinary(t, append(tt.pause, "--reason", "new disk", "--redis", env.Server.URL())...).Assert(t, 0, "", "")
			waitUntil(t, tab, "the button changes", `document.activeElement.textContent.startsWith("Resume")`)
			perform(t, tab, chromedp.KeyEvent(kb.Enter))

			waitForCount(t, tab, "#question button", 1)
			waitForText(t, tab, "new disk")
		})
	}
}

func TestReloadRemovesTheResult(t *testing.T) {
	tab, env, _ := openReport(t)
	pressButton(t, tab, "Pause...")
	typeReason(t, tab, "new disk")
	pressButton(t, tab, "Pause")
	waitForText(t, tab, "report is paused until")
	runBinary(t, "schedule", "resume", "nightly/report", "--redis", env.Server.URL()).Assert(t, 0, "", "")

	perform(t, tab, chromedp.Reload())

	waitForText(t, tab, "Pause...")
	waitForCount(t, tab, "#result", 0)
}

func TestActionDuringAnOutageIsNamed(t *testing.T) {
	freeze, thaw := (*redistest.Server).Pause, (*redistest.Server).Resume
	restart := func(s *redistest.Server) { s.Restart() }
	const unknown = "the result of schedule trigger for nightly/report is unknown"
	for _, tt := range []struct {
		name, button, want string
		begin, end         func(*redistest.Server)
	}{
		{name: "frozen", begin: freeze, end: thaw, button: "Run now", want: unknown},
		{name: "down", begin: (*redistest.Server).Kill, end: restart, button: "Run now", want: unknown},
		{name: "before a confirmation", begin: freeze, end: thaw, button: "Pause...", want: "schedule pause for nightly/report was not sent"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tab, env, _ := openReport(t)
			tt.begin(env.Server)
			waitForText(t, tab, "NO ANSWER FROM REDIS")

			pressButton(t, tab, tt.button)

			waitForText(t, tab, tt.want)
			tt.end(env.Server)
			waitUntil(t, tab, "the page recovers", `document.body.className === ""`)
			waitForText(t, tab, tt.want)
		})
	}
}

func TestRejectedReasonReturnsTheForm(t *testing.T) {
	for _, tt := range []struct{ name, reason, want string }{
		{name: "blank", reason: "  ", want: "a pause needs a reason"},
		{name: "too long", reason: strings.Repeat("é", 600), want: "the reason is 1200 bytes long"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tab, _, _ := openReport(t)
			enterReason := func(reason string) {
				useElement(t, tab, fmt.Sprintf(`Object.assign(document.getElementById("reason") ?? {}, {value: %q})`, reason), "focus")
				pressButton(t, tab, "Pause")
			}
			pressButton(t, tab, "Pause...")

			enterReason(tt.reason)

			waitForText(t, tab, tt.want)
			assert.Equal(t, evaluate(t, tab, "reason.value"), strings.TrimSpace(tt.reason))
			enterReason("new disk")
			waitForText(t, tab, "report is paused until")
		})
	}
}

func TestRevokedUserIsToldSo(t *testing.T) {
	tab, env, _ := openReport(t)

	require.NoError(t, os.WriteFile(env.Users, []byte("bob "+binarytest.BobToken+" look\n"), 0o600))

	waitForText(t, tab, "YOUR ACCESS HAS ENDED")
}
