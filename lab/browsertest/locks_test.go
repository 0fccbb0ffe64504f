package browsertest

import (
	"context"
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// waitForHeadline waits until the page's heading contains text.
func waitForHeadline(t *testing.T, tab context.Context, text string) {
	t.Helper()
	waitUntil(t, tab, "the heading contains "+text, fmt.Sprintf(`document.querySelector("h1").textContent.includes(%q)`, text))
}

// waitForChange waits until the home page lists a change that has happened once.
func waitForChange(t *testing.T, tab context.Context, text string) {
	t.Helper()
	const script = `[...document.querySelectorAll("#changes tbody tr")]
		.some((row) => row.cells[1].textContent === %q && !row.cells[0].textContent.includes("times"))`
	waitUntil(t, tab, "the changes include "+text, fmt.Sprintf(script, text))
}

func TestLostLockIsShownAndCanBeReopened(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	dashboard := serveWithUsers(t, redis)
	run := []string{"run", "--ttl", "1h", "--redis", redis.URL(), "billing", "--", "sleep", "3600"}
	perform(t, tab, emulatePhone(), chromedp.Navigate(operatorURL(dashboard, ownSite, "/")))
	binarytest.Start(t, nil, run...)
	waitForText(t, tab, "1 held")
	binarytest.Start(t, nil, run...)
	waitForText(t, tab, "1 held, 1 waiter")

	redis.Do(t, "FLUSHDB")

	waitForHeadline(t, tab, "LOCK LOST billing is closed")
	waitForChange(t, tab, "billing was closed, because Redis lost it")
	waitForText(t, tab, "Redis lost this lock")
	assert.NotContains(t, evaluate(t, tab, "document.body.innerText"), "released")
	runBinary(t, "status", "--redis", redis.URL()).Assert(t, 0, "LOCK LOST: billing is closed", "")
	runBinary(t, "status", "--check", "--redis", redis.URL()).Assert(t, 0, "LOCK LOST", "")
	click(t, tab, "h1 a")
	waitForText(t, tab, "Reopen...")

	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/locks")))
	waitForHeadline(t, tab, "LOCK LOST")
	waitUntil(t, tab, "the list fits a phone", fitsPhone)
	click(t, tab, "#lock-billing a")
	waitForText(t, tab, "It reopens by itself when that holder releases it")
	waitForCount(t, tab, "h1 .mark.note", 1)
	waitUntil(t, tab, "the lock's page fits a phone", fitsPhone)

	pressButton(t, tab, "Reopen...")
	waitForHeadline(t, tab, "Reopen billing?")
	waitForText(t, tab, "only if you are sure that the holder has stopped")
	pressButton(t, tab, "Reopen the lock")
	waitForText(t, tab, "billing was reopened")
	waitForHeadline(t, tab, "billing is held by")
}

func TestChangesNameEachHolderAndClaimNoRelease(t *testing.T) {
	tab, env, dashboard := openReport(t)
	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/")))
	ctx := binarytest.Context(t)

	for _, label := range []string{"web-1", "web-2"} {
		lease, err := env.Locks.Mutex("orders", lockkeeper.WithLabel(label), lockkeeper.WithTTL(time.Hour)).Try(ctx)
		require.NoError(t, err)
		waitForChange(t, tab, "orders was acquired by "+label)

		require.NoError(t, env.Locks.Break(ctx, "orders", lease.Fence()))
		waitForChange(t, tab, "orders is no longer held by "+label)
	}

	waitForChange(t, tab, "orders was acquired by web-1")
	waitForChange(t, tab, "orders is no longer held by web-1")
}

func TestLockSearchTakesNamesLiterally(t *testing.T) {
	tab, env, dashboard := openReport(t)
	for _, name := range []string{`App\Jobs\Export`, `App\Jobs\Import`, "user[7]", "user7"} {
		_, err := env.Locks.Mutex(name, lockkeeper.WithTTL(time.Hour)).Try(binarytest.Context(t))
		require.NoError(t, err)
	}

	for _, tt := range []struct {
		search, headline string
		rows             int
	}{
		{search: `App\Jobs`, headline: `2 locks match App\Jobs`, rows: 2},
		{search: `App\Jobs\E*`, headline: `1 lock matches App\Jobs\E*`, rows: 1},
		{search: `App\\Jobs\\Import`, headline: "1 lock matches", rows: 1}, // as copied from the list
		{search: "user[7]", headline: "1 lock matches user[7]", rows: 1},
		{search: "user[8]", headline: "0 locks match user[8]", rows: 0},
	} {
		perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/locks?match="+url.QueryEscape(tt.search))))
		waitForHeadline(t, tab, tt.headline)
		waitForCount(t, tab, "#locks tbody tr", tt.rows)
	}
}
