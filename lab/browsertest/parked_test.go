package browsertest

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Both entries come from one Redis key, so only their names tell them apart.
func TestRetryButtonWritesOnlyItsEntry(t *testing.T) {
	for name, key := range map[string]string{"plain key": "orders:a&b <c>", "key with a line break": "orders:a\nb"} {
		t.Run(name, func(t *testing.T) {
			tab := openBrowser(t)
			redis := redistest.Start(t)
			path := filepath.Join(t.TempDir(), "shop.db")
			db, err := sql.Open("sqlite", path+"?_pragma=busy_timeout(60000)")
			require.NoError(t, err)
			t.Cleanup(func() { _ = db.Close() })
			_, err = db.Exec("CREATE TABLE orders (id INTEGER PRIMARY KEY, state TEXT)")
			require.NoError(t, err)
			stateOf := func(id int) (state string) {
				require.NoError(t, db.QueryRow("SELECT state FROM orders WHERE id = ?", id).Scan(&state))
				return state
			}

			redis.Do(t, "HSET", key, "order_1", "paid", "order_2", "paid")
			file := binarytest.WriteFile(t, "shop.yaml", fmt.Sprintf(`job: shop
database: sqlite:%s
max_parked: 100%%
mappings:
  - {keys: %q, each: {name: "order_{id}"}, take: true, table: orders, write: update,
     key: {id: int64}, columns: {state: {type: text, field: value}}}
`, path, key))
			binarytest.Start(t, nil, "flush", "run", "--migrate", "-f", file, "--redis", redis.URL()).WaitForLog("key parked")
			users := binarytest.WriteFile(t, "users.txt", binarytest.UsersText)
			dashboard := binarytest.Serve(t, redis.URL(), "--users", users, "--host", ownSite)
			perform(t, tab, emulatePhone(), chromedp.Navigate(operatorURL(dashboard, ownSite, "/flush/shop")))
			waitUntil(t, tab, "each entry has a button", `document.querySelectorAll("#parked button").length === 2`)
			waitUntil(t, tab, "the page fits a phone", fitsPhone)
			assert.NotContains(t, evaluate(t, tab, "parked.innerText"), "intended amount", "these entries are no counters")
			_, err = db.Exec("INSERT INTO orders VALUES (1, 'new'), (2, 'shipped')")
			require.NoError(t, err)

			useElement(t, tab, `[...document.querySelectorAll("#parked tr")]
				.find((row) => row.innerText.includes("order_1")).querySelector("button")`, "click")
			waitForText(t, tab, "1 parked entry may overwrite newer values")
			typeReason(t, tab, "the row exists now")
			pressButton(t, tab, "Retry")

			waitForText(t, tab, "1 entry queued for retry")
			waitUntil(t, tab, "the result is on screen, above the list", isOnScreen("#result")+" && "+isOnScreen("#parked h2"))
			waitUntil(t, tab, "one entry stays parked", `document.querySelectorAll("#parked button").length === 1`)
			assert.Equal(t, stateOf(1), "paid")
			assert.Equal(t, stateOf(2), "shipped")
			click(t, tab, "nav a")
			waitForText(t, tab, "the row exists now")
		})
	}
}

// A consumed value has left Redis, so a later SET can't correct it.
func TestFailedRetryNamesTheCommandThatDropsTheEntry(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	file := binarytest.WriteFile(t, "counters.yaml", `job: counters
database: sqlite:`+t.TempDir()+`/news.db
interval: 100ms
max_parked: 100%
mappings:
  - {keys: "hits:{id}", source: string, take: true, table: articles, create: true,
     key: {id: int64}, columns: {views: {type: int64, merge: add}}}
`)
	redis.Do(t, "SET", "hits:8", "abc")
	binarytest.Start(t, nil, "flush", "run", "--migrate", "-f", file, "--redis", redis.URL()).WaitForLog("key parked")
	redis.Do(t, "SET", "hits:8", "5")
	perform(t, tab, emulatePhone(), chromedp.Navigate(operatorURL(serveWithUsers(t, redis), ownSite, "/flush/counters")))
	waitForText(t, tab, "A retry uses the stored value")
	waitForText(t, tab, "add the intended amount again, and drop this entry")

	pressButton(t, tab, "Retry")

	waitForCount(t, tab, "#result .mark.note", 1)
	waitForText(t, tab, "failed again")
	waitUntil(t, tab, "the page fits a phone", fitsPhone)

	command := evaluate(t, tab, `document.querySelector(".parked code").innerText`)
	paste := exec.CommandContext(t.Context(), "sh", "-c", `lockkeeper() { "$0" "$@" --yes; }; `+command, os.Getenv(binarytest.BinaryPath))
	output, err := paste.CombinedOutput()
	require.NoError(t, err, command, string(output))
	waitForCount(t, tab, ".parked", 0)
}
