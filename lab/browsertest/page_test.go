package browsertest

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// htmlOutput is command output that the dashboard must escape.
const htmlOutput = `<script>alert(1)</script><img src=x onerror=alert(2)>`

const phoneWidth, phoneHeight = 375, 700

// Conditions for waitUntil.
var (
	fitsPhone    = fmt.Sprintf(`document.documentElement.scrollWidth <= %d`, phoneWidth)
	hasNoActions = `!document.querySelector(".buttons, [method=post]")`
)

func emulatePhone() chromedp.Action[chromedp.Void] {
	return chromedp.EmulateViewport(phoneWidth, phoneHeight)
}

func emulateDesktop() chromedp.Action[chromedp.Void] { return chromedp.EmulateViewport(1280, 800) }

func setColorScheme(t *testing.T, tab context.Context, scheme string) {
	t.Helper()
	features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}
	_, err := chromedp.Call(tab, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features})
	require.NoError(t, err)
}

// startFlush starts workers for the flush job players, and waits until all have registered.
func startFlush(t *testing.T, redis *redistest.Server, count int) (workers []*binarytest.Process) {
	t.Helper()
	file := binarytest.WriteFile(t, "players.yaml", `job: players
interval: 10ms
database: sqlite:`+t.TempDir()+`/players.db
mappings:
  - {keys: "player:{id}", table: player, create: true,
     key: {id: int64}, columns: {name: text, score: {type: int64, field: points}}}
`)
	runBinary(t, "flush", "migrate", "-f", file, "--redis", redis.URL()).Assert(t, 0, "is ready", "")

	for range count {
		workers = append(workers, binarytest.Start(t, nil, "flush", "run", "-f", file, "--redis", redis.URL()))
	}
	redistest.WaitFor(t, "all workers register", func() bool {
		return redis.Do(t, "HLEN", "lockkeeper:flush:{players}:members") == int64(count)
	})
	return workers
}

// runBinary runs lockkeeper and waits for it to exit.
func runBinary(t *testing.T, args ...string) binarytest.Result {
	t.Helper()
	return binarytest.RunCommand(t, binarytest.Command(t, nil, args...))
}

// startNightly starts a scheduler, and waits until it has registered. The config must define the job nightly/report.
func startNightly(t *testing.T, redis *redistest.Server, config string) (file string) {
	t.Helper()
	file = binarytest.WriteFile(t, "nightly.yaml", config)
	binarytest.Start(t, nil, "schedule", "run", "-f", file, "--redis", redis.URL())
	redistest.WaitFor(t, "the scheduler registers", func() bool {
		return redis.Do(t, "EXISTS", binarytest.JobState, "lockkeeper:schedule:{nightly}:members") == int64(2)
	})
	return file
}

// startJobs starts two flush workers, and a scheduler whose only job has failed.
func startJobs(t *testing.T) (redis *redistest.Server, workers []*binarytest.Process) {
	t.Helper()
	redis = redistest.Start(t)
	file := startNightly(t, redis, `schedule: nightly
timezone: Asia/Tokyo
jobs:
  - {name: report, cron: '30 2 * * MON-FRI', shell: "echo '`+htmlOutput+`'; exit 3"}
`)
	runBinary(t, "schedule", "trigger", "-f", file, "--redis", redis.URL(), "report", "--wait")
	return redis, startFlush(t, redis, 2)
}

// waitUntil waits until a JavaScript expression is true on the page.
func waitUntil(t *testing.T, tab context.Context, what, script string) {
	t.Helper()
	hadFailed := t.Failed()
	defer func() {
		if t.Failed() && !hadFailed {
			page, _ := chromedp.Run(tab, chromedp.Evaluate[string](`location.href + "\n" + document.body.innerText`))
			t.Logf("the browser shows %s", page)
		}
	}()

	redistest.WaitFor(t, what, func() bool {
		ok, _ := chromedp.Run(tab, chromedp.Evaluate[bool](script)) // it fails while the browser loads a page
		if !ok {
			time.Sleep(50 * time.Millisecond) // polling faster would slow down the browser
		}
		return ok
	})
}

// waitForOverview waits until the home page shows the jobs from startJobs.
func waitForOverview(t *testing.T, tab context.Context) {
	t.Helper()
	waitUntil(t, tab, "the heading names the problem",
		`/^RUN FAILED\s+nightly\/report: failed .* exit code 3/.test(document.querySelector("h1").innerText.trim())`)
	for _, text := range []string{
		"at 02:30 on Monday to Friday", "02:30 JST", "17:30 UTC", "1 on standby", "player:{id} → player",
	} {
		waitForText(t, tab, text)
	}
	waitUntil(t, tab, "there is a countdown",
		`/^in (\d+d)?(\d+h)?(\d+m)?(\d+s)?$/.test(document.querySelector(".count").innerText)`)
}

// hasEnoughContrast is true if all text is readable with low vision or color blindness:
// https://www.w3.org/TR/WCAG22/#contrast-minimum
const hasEnoughContrast = `(() => {
	const luminance = (color) => {
		const [r, g, b] = color.match(/[\d.]+/g).slice(0, 3).map((v) => v / 255)
			.map((v) => (v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4));
		return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
	};
	const background = (e) => {
		for (; e; e = e.parentElement) {
			const color = getComputedStyle(e).backgroundColor;
			if (!/, 0\)$/.test(color)) return color;
		}
	};
	const texts = [...document.body.querySelectorAll("*")]
		.filter((e) => [...e.childNodes].some((n) => n.nodeType === Node.TEXT_NODE && n.data.trim()) && e.checkVisibility());
	return texts.length > 10 && texts.every((e) => {
		const [a, b] = [luminance(getComputedStyle(e).color), luminance(background(e))];
		return Math.max(a, b) / Math.min(a, b) >= 4.5;
	});
})()`

// The dashboard needs only Redis. It works without JavaScript, on a phone, by keyboard and without color.
func TestDashboardIsAccessibleAndRefreshes(t *testing.T) {
	tab := openBrowser(t)
	redis, workers := startJobs(t)
	dashboard := binarytest.Serve(t, redis.URL())

	var mu sync.Mutex
	var messages []string
	console := chromedp.Console(tab)
	go func() { // ends with the browser
		for m, err := range console {
			if err != nil {
				return
			}
			mu.Lock()
			messages = append(messages, m.String())
			mu.Unlock()
		}
	}()

	// The page refreshes with and without JavaScript.
	clock := func() string {
		text, _ := chromedp.Run(tab, chromedp.Evaluate[string](`document.getElementById("clock").innerText`))
		return text
	}
	perform(t, tab, emulateDesktop())
	for _, scriptsDisabled := range []bool{true, false} {
		params := emulation.SetScriptExecutionDisabledParams{Value: scriptsDisabled}
		_, err := chromedp.Call(tab, emulation.SetScriptExecutionDisabled, params)
		require.NoError(t, err)

		perform(t, tab, chromedp.Navigate(dashboard.URL+"/?refresh=0.001")) // the page offers no such interval
		waitForOverview(t, tab)
		before := clock()
		redistest.WaitFor(t, "the page refreshes", func() bool {
			now := clock()
			return now != "" && now != before
		})
	}

	// Every page is accessible.
	pages := []string{
		"/", "/schedules/nightly", "/flush/players", "/locks", "/locks/flush:%7Bplayers%7D", "/schedules/nightly/report",
	}
	for _, path := range pages {
		perform(t, tab, emulatePhone(), chromedp.Navigate(dashboard.URL+path))
		for what, script := range map[string]string{
			"fits a phone":        fitsPhone,
			"has enough contrast": hasEnoughContrast,
			"labels each icon": `[...document.querySelectorAll("svg.mark")]
				.every((mark) => mark.parentNode.innerText.trim())`,
			"works by keyboard": `[...document.querySelectorAll("a:not(.strip a ~ a), button, select, input, summary")]
				.every((e) => e.tabIndex >= 0)`,
			"has one heading":      `document.querySelectorAll("h1").length === 1`,
			"is read-only":         hasNoActions,
			"has no injected HTML": `document.scripts.length === 1 && !document.querySelector("img")`,
		} {
			waitUntil(t, tab, path+" "+what, script)
		}
		if path == "/locks" {
			waitForText(t, tab, "1 problem elsewhere")
		}
	}

	setColorScheme(t, tab, "dark")
	waitUntil(t, tab, "the dark theme has enough contrast",
		`getComputedStyle(document.body).backgroundColor !== "rgb(252, 252, 253)" && `+hasEnoughContrast)
	waitUntil(t, tab, "the output of the failed run is escaped",
		`document.querySelector("pre").innerText.includes("`+strings.ReplaceAll(htmlOutput, "script>", `scr"+"ipt>`)+`")`)

	// A failover appears without a reload.
	perform(t, tab, chromedp.Navigate(dashboard.URL))
	waitUntil(t, tab, "the dark overview has enough contrast", hasEnoughContrast)
	activeWorker := func() string {
		const script = `document.querySelector("#flushes .workers").textContent.match(/^on (.*), /)[1]`
		label, _ := chromedp.Run(tab, chromedp.Evaluate[string](script))
		return label
	}
	before := activeWorker()
	for _, worker := range workers {
		if strings.HasSuffix(before, "/"+strconv.Itoa(worker.Cmd.Process.Pid)) {
			worker.SignalAndWait(syscall.SIGKILL)
		}
	}
	redistest.WaitFor(t, "the page names the new active worker", func() bool {
		now := activeWorker()
		return now != before && strings.Contains(now, "/")
	})
	waitUntil(t, tab, "the change names the old worker, without a duration that Redis doesn't know",
		`[...document.querySelectorAll("#changes td")].some((td) => td.innerText.endsWith("took over from `+before+`"))`)

	mu.Lock()
	defer mu.Unlock()
	assert.Len(t, messages, 0, "the browser console must be empty")
}

// While Redis is unresponsive, the dashboard shows the last known state in gray. It recovers without a reload.
func TestOutageShowsLastKnownState(t *testing.T) {
	tab := openBrowser(t)
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	dashboard := binarytest.Serve(t, env.Server.URL())
	perform(t, tab, chromedp.Navigate(dashboard.URL))
	waitForText(t, tab, "every 24h")

	env.Server.Pause()
	waitUntil(t, tab, "the page is gray",
		`document.body.className === "old" && getComputedStyle(document.querySelector("main")).filter === "grayscale(1)"`)
	waitForText(t, tab, "NO ANSWER FROM REDIS since ")
	waitForText(t, tab, "every 24h")
	for path, want := range map[string]int{"/healthz": http.StatusOK, "/readyz": http.StatusServiceUnavailable} {
		got, body := dashboard.Request(http.MethodGet, path, nil, nil)
		assert.Equal(t, got, want, path, body)
	}

	// The circuit breaker has opened, so the error also quotes the failure that opened it.
	var warning string
	redistest.WaitFor(t, "the warning has both errors", func() bool {
		warning = evaluate(t, tab, "verdict.innerText")
		return strings.Contains(warning, "before this attempt was sent: ")
	})
	assert.Equal(t, strings.Count(warning, "goredisconn"), 1, warning)

	env.Server.Resume()
	waitUntil(t, tab, "the page recovers", `document.body.className === ""`)

	dashboard.Process.Stop()
	waitUntil(t, tab, "the heading reports that the dashboard is down",
		`document.querySelector("h1").innerText.startsWith("NO ANSWER FROM THE SERVER")`)
}

func TestHaltedJobFitsOnPhone(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	worker := startFlush(t, redis, 1)[0]
	worker.WaitForLog("term began")

	redis.Do(t, "FLUSHALL")
	worker.WaitForLog("Redis has lost the job's data")
	dashboard := binarytest.Serve(t, redis.URL())
	perform(t, tab, emulatePhone(), chromedp.Navigate(dashboard.URL+"/flush/players"))

	waitForText(t, tab, "lockkeeper flush load --prefer database")
	waitUntil(t, tab, "the page fits a phone", fitsPhone)
	waitUntil(t, tab, "the colors are readable", hasEnoughContrast)
	waitUntil(t, tab, "the navigation names the job",
		`document.querySelector("nav [aria-current]").innerText === "players"`)
	waitUntil(t, tab, "the navigation is at the top", `document.querySelector("nav").getBoundingClientRect().bottom < 80`)
	waitUntil(t, tab, "the state follows it", `document.querySelector("h1").getBoundingClientRect().top < 160`)
	waitUntil(t, tab, "each of the four recovery commands fits on one line",
		`[...document.querySelectorAll(".decision li code")]
			.map((code) => code.getClientRects().length).join() === "1,1,1,1"`)
}

// The home page links to other libraries' locks, and the search form and its results stay in that view.
func TestForeignLocksCanBeBrowsed(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	redis.Do(t, "HSET", "order:7", "51355f03-7a1c-4d0e-9b6a-0c2f4e8d1a77:57", "1")
	redis.Do(t, "SET", "lock:job", "hunter2")
	dashboard := binarytest.Serve(t, redis.URL())
	perform(t, tab, emulatePhone(), chromedp.Navigate(dashboard.URL))

	waitUntil(t, tab, "the home page has a link", `document.querySelector("#locks .none a").click() === undefined`)
	waitForText(t, tab, "Redisson client 51355f03, thread 57")
	waitUntil(t, tab, "the page fits a phone", fitsPhone)

	waitUntil(t, tab, "a pattern is typed", `Boolean(document.getElementById("match").value = "lock:*")`)
	pressButton(t, tab, "Search")
	waitUntil(t, tab, "the list has the key", `document.querySelector("[id='lock-lock:job'] a").click() === undefined`)
	waitForText(t, tab, "lock:job is held by another program")
	waitUntil(t, tab, "the value is hidden", `!document.documentElement.outerHTML.includes("hunter2")`)
}

// The dashboard describes each job without revealing commands or SQL statements.
func TestJobDefinitionsOmitSecrets(t *testing.T) {
	tab := openBrowser(t)
	redis := redistest.Start(t)
	crontab := binarytest.WriteFile(t, "app.crontab",
		"CRON_TZ=UTC\n0 0 29 2 * true hunter2 a\n0 0 29 2 * true hunter2 b\n")
	binarytest.Start(t, nil, "schedule", "run", "--crontab", crontab, "--redis", redis.URL())
	file := binarytest.WriteFile(t, "site.yaml", "job: site\ninterval: 250ms\ndatabase: sqlite:"+t.TempDir()+`/site.db
mappings:
  - {keys: "<img src=x>:{id}", table: post, create: true, key: {id: int64}, columns: {title: text}}
  - {keys: "laravel_database_laravel_cache_with_a_very_long_prefix:{id}", table: page, create: true,
     key: {id: int64}, columns: {title: text}}
  - {keys: likes, each: {name: "post_{id}"}, take: true, table: likes, create: true,
     key: {id: int64}, columns: {value: {type: int64, merge: add}}}
  - {keys: "rename:{id}", name: renames, repeatable: true, values: {id: int64, title: text},
     sql: "UPDATE post SET title = :title || 'hunter2' WHERE id = :id"}
`)
	binarytest.Start(t, nil, "flush", "run", "--migrate", "-f", file, "--redis", redis.URL()).WaitForLog("term began")
	redistest.WaitFor(t, "both crontab jobs are listed", func() bool {
		return strings.Count(runBinary(t, "status", "--redis", redis.URL()).Stdout, "app.crontab:") == 2
	})
	dashboard := binarytest.Serve(t, redis.URL())
	assertPage := func(texts ...string) {
		t.Helper()
		for _, text := range texts {
			waitForText(t, tab, text)
		}
		waitUntil(t, tab, "the page fits a phone", fitsPhone)
		waitUntil(t, tab, "the page has no secret", `!document.documentElement.outerHTML.includes("hunter2")`)
	}

	perform(t, tab, emulateDesktop(), chromedp.Navigate(dashboard.URL))
	for _, text := range []string{"app.crontab:2", "app.crontab:3", "<img src=x>:{id} → post", "and 1 more"} {
		waitForText(t, tab, text)
	}
	perform(t, tab, emulatePhone())
	assertPage()

	click(t, tab, "#schedules th[scope=row] a")
	assertPage("Source", "app.crontab:")

	perform(t, tab, chromedp.Navigate(dashboard.URL+"/flush/site"))
	assertPage("250ms", "<img src=x>:{id}", "entries matching post_{id}", "consumed from Redis",
		"custom SQL", "mapping renames")
}
