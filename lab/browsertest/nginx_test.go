package browsertest

import (
	"bufio"
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// nginxSettings are common reverse proxy configurations, keyed by the location that uses each:
// https://nginx.org/en/docs/http/ngx_http_proxy_module.html#proxy_set_header
var nginxSettings = map[string]string{
	"/bare/": "",
	// Debian's proxy_params has these lines, so the server does not learn the port.
	"/ops/locks/": "proxy_set_header Host $host; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;",
	"/port/":      "proxy_set_header Host $http_host; proxy_http_version 1.1;",
}

// startNginx puts nginx in front of a dashboard, and returns its port.
func startNginx(t *testing.T, dashboard *binarytest.Dashboard) (port string) {
	t.Helper()
	path, _ := exec.LookPath("nginx") // /usr/sbin is not in every PATH
	program := binarytest.RequireProgram(t, cmp.Or(path, "/usr/sbin/nginx"))
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	_ = listener.Close() // it was only needed to find a free port

	dir := t.TempDir()
	config := "daemon off; master_process off; pid nginx.pid; error_log stderr notice; events {}\nhttp { access_log off;\n"
	for _, module := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += fmt.Sprintf("%s_temp_path %s;\n", module, module)
	}
	config += fmt.Sprintf("server { listen %s;\n", listener.Addr())
	for path, settings := range nginxSettings {
		config += fmt.Sprintf("location %s { proxy_pass %s/; %s }\n", path, dashboard.URL, settings)
	}

	cmd := exec.Command(program, "-p", dir, "-e", "stderr", "-c", binarytest.WriteFile(t, "nginx.conf", config+"}}\n"))
	binarytest.StartCommand(t, cmd).WaitForLog("using the ") // nginx logs its event method once it is listening
	return strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
}

// Logins, links, actions and cross-origin protection work with each proxy configuration.
func TestDashboardWorksUnderNginxSubpath(t *testing.T) {
	tab := openBrowser(t)
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	file := binarytest.WriteFile(t, "daily.yaml",
		"schedule: daily\njobs:\n  - {name: db/backup, every: 24h, shell: 'true'}\n")
	binarytest.Start(t, nil, "schedule", "run", "-f", file, "--redis", env.Server.URL())
	port := startNginx(t, binarytest.Serve(t, env.Server.URL(), "--users", env.Users, "--host", ownSite))
	followLink := func(text string) {
		t.Helper()
		const script = `[...document.querySelectorAll("main a")].some((a) => a.textContent.includes(%q) && !a.click())`
		waitUntil(t, tab, "there is a link to "+text, fmt.Sprintf(script, text))

		// The previous page stays usable while the next one loads, and can have buttons with the same labels.
		const isCurrent = `document.querySelector("[aria-current=page]").textContent === %q`
		waitUntil(t, tab, "the browser shows the page of "+text, fmt.Sprintf(isCurrent, text))
	}

	for path := range nginxSettings {
		root := "http://" + operatorLogin.String() + "@" + ownSite + ":" + port + path
		isStyledSubpath := fmt.Sprintf(
			`location.pathname.startsWith(%q) && document.styleSheets[0].cssRules.length > 0`, path)

		perform(t, tab, chromedp.Navigate(root))
		followLink("db/backup")
		pressButton(t, tab, "Pause...")
		typeReason(t, tab, "new disk")
		pressButton(t, tab, "Pause")
		waitForText(t, tab, "db/backup is paused until")
		pressButton(t, tab, "Resume...")
		pressButton(t, tab, "Resume")
		waitForText(t, tab, "db/backup resumed")
		waitUntil(t, tab, "the browser is still under "+path, isStyledSubpath)

		// nginx would normalize this name if it appeared in a path.
		name := "/a//../b?#%2F" + path
		_, err := env.Locks.Mutex(name).Try(binarytest.Context(t))
		require.NoError(t, err)
		perform(t, tab, chromedp.Navigate(root+"locks"))
		followLink(name)
		pressButton(t, tab, "Break...")
		pressButton(t, tab, "Break the lock")
		waitForText(t, tab, "the lock is now free")
		assert.Equal[any](t, env.Server.Do(t, "EXISTS", "lockkeeper:"+name), int64(0), name+" must be free")

		for typed, want := range map[string]string{
			"locks/x%2Fy%2Fz":             "x/y/z is free",
			"locks/x/y/w":                 "x/y/w is free",
			"schedules/daily/db%2Fbackup": "daily\ndb/backup",
		} {
			perform(t, tab, chromedp.Navigate(root+typed))
			waitForText(t, tab, want)
			waitUntil(t, tab, typed+" has its style sheet", isStyledSubpath)
		}
		perform(t, tab, chromedp.Navigate(root+"check"))
		waitForText(t, tab, "OK: ")

		submitForeignForm(t, tab, root+"api/v1/schedules/nightly/jobs/report/trigger")
		waitForText(t, tab, "cross-origin request rejected")
	}
}

// nginx forwards each event immediately, although it buffers responses by default.
func TestNginxDoesNotBufferEvents(t *testing.T) {
	testcost.Long(t, "nginx")
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	port := startNginx(t, binarytest.Serve(t, env.Server.URL()))
	_, err := env.Locks.Mutex("orders").Try(binarytest.Context(t))
	require.NoError(t, err)

	events := url.URL{Scheme: "http", Host: "127.0.0.1:" + port, Path: "/bare/api/v1/events"}
	request, err := http.NewRequestWithContext(binarytest.Context(t), http.MethodGet, events.String(), nil)
	require.NoError(t, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer func() { _ = response.Body.Close() }()

	lines := bufio.NewScanner(response.Body)
	for lines.Scan() {
		if strings.Contains(lines.Text(), `"name":"orders"`) {
			return
		}
	}
	t.Fatalf("the stream ended with error %v, want an event for the lock", lines.Err())
}
