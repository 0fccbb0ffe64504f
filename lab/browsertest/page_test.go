package browsertest

import (
	"context"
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

// hostile is the output of a failed command.
const hostile = `<script>alert(1)</script><img src=x onerror=alert(2)>`

// startFlush starts processes of the flush players, and waits until Redis knows them all.
func startFlush(t *testing.T, server *redistest.Server, processes int, interval string) (flushes []*binarytest.Process) {
	t.Helper()
	file := binarytest.WriteFile(t, "players.yaml", "job: players\ninterval: "+interval+"\ndatabase: sqlite:"+t.TempDir()+`/players.db
mappings:
  - {keys: "player:{id}", table: player, create: true, key: {id: int64}, columns: {name: text, score: {type: int64, field: points}}}
`)
	run(t, "flush", "migrate", "-f", file, "--redis", server.URL()).Assert(t, 0, "is ready", "")
	for range processes {
		flushes = append(flushes, binarytest.Start(t, nil, "flush", "run", "-f", file, "--redis", server.URL()))
	}
	redistest.WaitFor(t, "all processes flush", func() bool { return server.Do(t, "HLEN", "lockkeeper:flush:{players}:members") == int64(processes) })
	return flushes
}

// run runs the binary to its end.
func run(t *testing.T, args ...string) binarytest.Result {
	t.Helper()
	return binarytest.RunCommand(t, binarytest.Command(t, nil, args...))
}

// newStage starts two processes of a flush, and one of a schedule whose job report has failed.
func newStage(t *testing.T) (server *redistest.Server, flushes []*binarytest.Process) {
	t.Helper()
	server = redistest.Start(t)
	file := binarytest.WriteFile(t, "nightly.yaml", "schedule: nightly\ntimezone: Asia/Tokyo\njobs:\n"+
		"  - {name: report, cron: '30 2 * * MON-FRI', shell: \"echo '"+hostile+"'; exit 3\"}\n")
	binarytest.Start(t, nil, "schedule", "run", "-f", file, "--redis", server.URL())
	redistest.WaitFor(t, "the schedule is there", func() bool {
		return server.Do(t, "EXISTS", binarytest.JobState, "lockkeeper:schedule:{nightly}:members") == int64(2)
	})
	run(t, "schedule", "trigger", "-f", file, "--redis", server.URL(), "report", "--wait")
	return server, startFlush(t, server, 2, "10ms")
}

// is waits until a script is true on the page.
func is(t *testing.T, tab context.Context, what, script string) {
	t.Helper()
	redistest.WaitFor(t, what, func() bool {
		ok, _ := chromedp.Run(tab, chromedp.Evaluate[bool](script)) // it fails while the browser loads a page
		if !ok {
			time.Sleep(50 * time.Millisecond) // each call takes CPU time of the browser
		}
		return ok
	})
}

// seesOverview checks the first page for a stage of newStage.
func seesOverview(t *testing.T, tab context.Context) {
	t.Helper()
	is(t, tab, "the heading says what is wrong", `/^RUN FAILED\s+nightly\/report: failed .* exit code 3/.test(document.querySelector("h1").innerText.trim())`)
	for _, text := range []string{"at 02:30 on Monday to Friday", "02:30 JST", "17:30 UTC", "1 on standby", "player:{id} → player"} {
		sees(t, tab, text)
	}
	is(t, tab, "there is a countdown", `/^(\d+d)?(\d+h)?(\d+m)?(\d+s)?$/.test(document.querySelector("td.count").innerText)`)
}

// readable is true if each text has enough contrast to its background for readers with weak eyes, or who see no
// colours: https://www.w3.org/TR/WCAG22/#contrast-minimum
const readable = `(() => {
	const light = (colour) => {
		const [r, g, b] = colour.match(/[\d.]+/g).slice(0, 3).map((v) => v / 255).map((v) => (v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4));
		return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
	};
	const ground = (e) => {
		for (; e; e = e.parentElement) {
			const colour = getComputedStyle(e).backgroundColor;
			if (!/, 0\)$/.test(colour)) return colour;
		}
	};
	const texts = [...document.body.querySelectorAll("*")].filter((e) => [...e.childNodes].some((n) => n.nodeType === Node.TEXT_NODE && n.data.trim()) && e.checkVisibility());
	return texts.length > 10 && texts.every((e) => {
		const [a, b] = [light(getComputedStyle(e).color), light(ground(e))];
		return Math.max(a, b) / Math.min(a, b) >= 4.5;
	});
})()`

// The page needs only Redis, and works without JavaScript. Its heading says what is wrong. It works on a phone, with
// the keyboard and without colours. It shows the output of commands as text, and a new active process without a reload.
func TestPageInBrowser(t *testing.T) {
	tab := browse(t)
	redis, flushes := newStage(t)
	server := binarytest.Serve(t, redis.URL())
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

	scripts := func(off bool) {
		_, err := chromedp.Call(tab, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: off})
		require.NoError(t, err)
	}
	clock := func() string {
		text, _ := chromedp.Run(tab, chromedp.Evaluate[string](`document.getElementById("clock").innerText`))
		return text
	}
	for _, off := range []bool{true, false} {
		scripts(off)
		do(t, tab, chromedp.Navigate(server.URL+"/?refresh=0.001")) // the page offers no such interval
		seesOverview(t, tab)
		before := clock()
		redistest.WaitFor(t, "the page is brought up to date", func() bool { now := clock(); return now != "" && now != before })
	}

	pages := []string{"/", "/schedules/nightly", "/flush/players", "/locks", "/locks/flush:%7Bplayers%7D", "/schedules/nightly/report"}
	for _, path := range pages {
		do(t, tab, chromedp.EmulateViewport(375, 700), chromedp.Navigate(server.URL+path))
		for what, script := range map[string]string{
			"fits into 375 px":                 `document.documentElement.scrollWidth <= 375`,
			"has readable colours":             readable,
			"has a text beside each mark":      `[...document.querySelectorAll("svg.mark")].every((mark) => mark.parentNode.innerText.trim())`,
			"can be used with the keyboard":    `[...document.querySelectorAll("a, button, select, input, summary")].every((e) => e.tabIndex >= 0)`,
			"has one first line":               `document.querySelectorAll("h1").length === 1`,
			"has no button without users":      `!document.querySelector(".buttons, [method=post]")`,
			"has no script but that of itself": `document.scripts.length === 1 && !document.querySelector("img")`,
		} {
			is(t, tab, path+" "+what, script)
		}
		if path == "/locks" {
			sees(t, tab, "1 problem elsewhere")
		}
	}
	dark := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: "dark"}}}
	_, err := chromedp.Call(tab, emulation.SetEmulatedMedia, dark)
	require.NoError(t, err)
	is(t, tab, "the colours are readable in the dark", `getComputedStyle(document.body).backgroundColor !== "rgb(252, 252, 253)" && `+readable)
	is(t, tab, "the output of the failed run is text", `document.querySelector("pre").innerText.includes("`+strings.ReplaceAll(hostile, "script>", `scr"+"ipt>`)+`")`)

	do(t, tab, chromedp.Navigate(server.URL))
	active := func() string {
		label, _ := chromedp.Run(tab, chromedp.Evaluate[string](`document.querySelector("#flushes td").firstChild.data`))
		return label
	}
	before := active()
	for _, process := range flushes {
		if strings.HasSuffix(before, "/"+strconv.Itoa(process.Cmd.Process.Pid)) {
			process.SignalAndWait(syscall.SIGKILL)
		}
	}
	redistest.WaitFor(t, "the page names the new active process", func() bool { now := active(); return now != before && strings.Contains(now, "/") })
	is(t, tab, "the page names both, and no time that Redis does not know", `[...document.querySelectorAll("#changes td")].some((td) => td.innerText.endsWith("took over from `+before+`"))`)

	mu.Lock()
	defer mu.Unlock()
	assert.LessOrEqual(t, len(messages), 0, "the console has messages", messages)
}

// While Redis does not answer, the page shows the last known state in grey, and then goes on by itself.
func TestOutageInBrowser(t *testing.T) {
	tab := browse(t)
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	server := binarytest.Serve(t, env.Server.URL())
	do(t, tab, chromedp.Navigate(server.URL))
	sees(t, tab, "every 24h")
	env.Server.Pause()
	is(t, tab, "the page is grey", `document.body.className === "old" && getComputedStyle(document.querySelector("main")).filter === "grayscale(1)"`)
	sees(t, tab, "NO ANSWER FROM REDIS since ")
	sees(t, tab, "every 24h")
	for path, want := range map[string]int{"/healthz": http.StatusOK, "/readyz": http.StatusServiceUnavailable} {
		got, body := server.Request(http.MethodGet, path, nil, nil)
		assert.Equal(t, got, want, path, body)
	}
	env.Server.Resume()
	is(t, tab, "the page goes on", `document.body.className === ""`)
	server.Process.Stop()
	is(t, tab, "the first line no longer says OK", `document.querySelector("h1").innerText.startsWith("NO ANSWER FROM THE SERVER")`)
}

func TestHaltOnAPhone(t *testing.T) {
	tab := browse(t)
	redis := redistest.Start(t)
	worker := startFlush(t, redis, 1, "10ms")[0]
	worker.WaitForLog("term began")
	redis.Do(t, "FLUSHALL")
	worker.WaitForLog("Redis has lost the job's data")
	server := binarytest.Serve(t, redis.URL())
	do(t, tab, chromedp.EmulateViewport(375, 700), chromedp.Navigate(server.URL+"/flush/players"))
	sees(t, tab, "lockkeeper flush load --prefer database")
	is(t, tab, "the page fits into 375 px", `document.documentElement.scrollWidth <= 375`)
	is(t, tab, "the colours are readable", readable)
	is(t, tab, "the navigation names the job", `document.querySelector("nav [aria-current]").innerText === "players"`)
	is(t, tab, "the navigation is at the top", `document.querySelector("nav").getBoundingClientRect().bottom < 80`)
	is(t, tab, "the state follows it", `document.querySelector("h1").getBoundingClientRect().top < 160`)
	is(t, tab, "each of four choices has a command in one line", `[...document.querySelectorAll(".decision li code")].map((code) => code.getClientRects().length).join() === "1,1,1,1"`)
}

// The first page leads to the locks of other libraries, and the form and the links stay among them.
func TestForeignLocksInBrowser(t *testing.T) {
	tab := browse(t)
	redis := redistest.Start(t)
	redis.Do(t, "HSET", "order:7", "51355f03-7a1c-4d0e-9b6a-0c2f4e8d1a77:57", "1")
	redis.Do(t, "SET", "lock:job", "hunter2")
	server := binarytest.Serve(t, redis.URL())
	do(t, tab, chromedp.EmulateViewport(375, 700), chromedp.Navigate(server.URL))
	is(t, tab, "the first page has a link", `document.querySelector("#locks .none a").click() === undefined`)
	sees(t, tab, "Redisson client 51355f03, thread 57")
	is(t, tab, "the page fits into 375 px", `document.documentElement.scrollWidth <= 375`)
	is(t, tab, "a pattern is typed", `Boolean(document.getElementById("match").value = "lock:*")`)
	press(t, tab, "Search")
	is(t, tab, "the list has the key", `document.querySelector("[id='lock-lock:job'] a").click() === undefined`)
	sees(t, tab, "lock:job is held by another program")
	is(t, tab, "the value is not there", `!document.documentElement.outerHTML.includes("hunter2")`)
}

// The dashboard says what each job is, without revealing commands or SQL statements.
func TestJobDefinitionsInBrowser(t *testing.T) {
	tab := browse(t)
	redis := redistest.Start(t)
	crontab := binarytest.WriteFile(t, "app.crontab", "CRON_TZ=UTC\n0 0 29 2 * true hunter2 a\n0 0 29 2 * true hunter2 b\n")
	binarytest.Start(t, nil, "schedule", "run", "--crontab", crontab, "--redis", redis.URL())
	file := binarytest.WriteFile(t, "site.yaml", "job: site\ninterval: 250ms\ndatabase: sqlite:"+t.TempDir()+`/site.db
mappings:
  - {keys: "<img src=x>:{id}", table: post, create: true, key: {id: int64}, columns: {title: text}}
  - {keys: "laravel_database_laravel_cache_with_a_very_long_prefix:{id}", table: page, create: true, key: {id: int64}, columns: {title: text}}
  - {keys: likes, each: {name: "post_{id}"}, take: true, table: likes, create: true, key: {id: int64}, columns: {value: {type: int64, merge: add}}}
  - {keys: "rename:{id}", name: renames, repeatable: true, values: {id: int64, title: text}, sql: "UPDATE post SET title = :title || 'hunter2' WHERE id = :id"}
`)
	binarytest.Start(t, nil, "flush", "run", "--migrate", "-f", file, "--redis", redis.URL()).WaitForLog("term began")
	redistest.WaitFor(t, "both crontab jobs are listed", func() bool {
		return strings.Count(run(t, "status", "--redis", redis.URL()).Stdout, "app.crontab:") == 2
	})
	server := binarytest.Serve(t, redis.URL())
	shows := func(texts ...string) {
		t.Helper()
		for _, text := range texts {
			sees(t, tab, text)
		}
		is(t, tab, "the page fits a phone", `document.documentElement.scrollWidth <= 375`)
		is(t, tab, "the page has no secret", `!document.documentElement.outerHTML.includes("hunter2")`)
	}

	do(t, tab, chromedp.EmulateViewport(375, 700), chromedp.Navigate(server.URL))
	shows("app.crontab:2", "app.crontab:3", "<img src=x>:{id} → post", "and 1 more")
	click(t, tab, "#schedules th[scope=row] a")
	shows("Source", "app.crontab:")
	do(t, tab, chromedp.Navigate(server.URL+"/flush/site"))
	shows("250ms", "<img src=x>:{id}", "entries matching post_{id}", "consumed from Redis", "custom SQL", "mapping renames")
}
