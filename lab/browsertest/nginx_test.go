package browsertest

import (
	"bufio"
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// nginxSettings are the usual ways to pass requests on, by the path at which the test's nginx has each:
// https://nginx.org/en/docs/http/ngx_http_proxy_module.html#proxy_set_header
var nginxSettings = map[string]string{
	"/bare/": "",
	// Debian's proxy_params has these lines, so the server does not learn the port.
	"/ops/locks/": "proxy_set_header Host $host; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;",
	"/port/":      "proxy_set_header Host $http_host; proxy_http_version 1.1;",
}

// startNginx puts nginx in front of a page, and returns its port.
func startNginx(t *testing.T, page *binarytest.Dashboard) (port string) {
	t.Helper()
	path, _ := exec.LookPath("nginx") // /usr/sbin is not in every PATH
	program := binarytest.RequireProgram(t, cmp.Or(path, "/usr/sbin/nginx"))
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	_ = listener.Close() // it has only found a free port

	dir := t.TempDir()
	config := "daemon off; master_process off; pid nginx.pid; error_log stderr notice; events {}\nhttp { access_log off;\n"
	for _, module := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += fmt.Sprintf("%s_temp_path %s;\n", module, module)
	}
	config += fmt.Sprintf("server { listen %s;\n", listener.Addr())
	for path, settings := range nginxSettings {
		config += fmt.Sprintf("location %s { proxy_pass %s/; %s }\n", path, page.URL, settings)
	}
	cmd := exec.Command(program, "-p", dir, "-e", "stderr", "-c", binarytest.WriteFile(t, "nginx.conf", config+"}}\n"))
	binarytest.StartCommand(t, cmd).WaitForLog("using the ") // its method for events, once it listens
	return strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
}

// Below a path of nginx, ann logs in, follows links to names that nginx would change in a path, and presses buttons.
// A form of another site changes nothing.
func TestBehindNginx(t *testing.T) {
	tab := browse(t)
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	file := binarytest.WriteFile(t, "daily.yaml", "schedule: daily\njobs:\n  - {name: db/backup, every: 24h, shell: 'true'}\n")
	binarytest.Start(t, nil, "schedule", "run", "-f", file, "--redis", env.Server.URL())
	port := startNginx(t, binarytest.Serve(t, env.Server.URL(), "--users", env.Users, "--host", ownSite))
	follow := func(text string) {
		t.Helper()
		is(t, tab, "there is a link to "+text, fmt.Sprintf(`[...document.querySelectorAll("main a")].some((a) => a.innerText.includes(%q) && !a.click())`, text))
	}
	for path := range nginxSettings {
		root := "http://" + annLogin.String() + "@" + ownSite + ":" + port + path
		isBelowPath := fmt.Sprintf(`location.pathname.startsWith(%q) && document.styleSheets[0].cssRules.length > 0`, path)

		do(t, tab, chromedp.Navigate(root))
		follow("db/backup")
		press(t, tab, "Pause...")
		giveReason(t, tab, "new disk")
		press(t, tab, "Pause")
		sees(t, tab, "db/backup is paused until")
		press(t, tab, "Resume")
		sees(t, tab, "db/backup resumed")
		is(t, tab, "the browser is still below "+path, isBelowPath)

		name := "/a//../b?#%2F" + path
		_, err := env.Locks.Mutex(name).Try(binarytest.Context(t))
		require.NoError(t, err)
		do(t, tab, chromedp.Navigate(root+"locks"))
		follow(name)
		press(t, tab, "Break...")
		press(t, tab, "Break the lock")
		sees(t, tab, "the lock is now free")
		if n := env.Server.Do(t, "EXISTS", "lockkeeper:"+name); n != int64(0) {
			t.Errorf("%s is still held", name)
		}

		for typed, want := range map[string]string{"locks/x%2Fy%2Fz": "x/y/z is free", "locks/x/y/w": "x/y/w is free", "schedules/daily/db%2Fbackup": "daily\ndb/backup"} {
			do(t, tab, chromedp.Navigate(root+typed))
			sees(t, tab, want)
			is(t, tab, typed+" has its style sheet", isBelowPath)
		}
		do(t, tab, chromedp.Navigate(root+"check"))
		sees(t, tab, "OK: ")

		foreign := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			fmt.Fprintf(w, `<form method="post" action="%sapi/v1/schedules/nightly/jobs/report/trigger"><button>Win</button></form>`, root)
		}))
		t.Cleanup(foreign.Close)
		do(t, tab, chromedp.Navigate(strings.Replace(foreign.URL, "127.0.0.1", foreignSite, 1)))
		press(t, tab, "Win")
		sees(t, tab, "cross-origin request rejected")
	}
}

// nginx passes each event on at once, although it buffers answers by default.
func TestEventsBehindNginx(t *testing.T) {
	testcost.Long(t, "nginx")
	env := binarytest.NewScheduleEnv(t, redistest.Start(t))
	port := startNginx(t, binarytest.Serve(t, env.Server.URL()))
	if _, err := env.Locks.Mutex("orders").Try(binarytest.Context(t)); err != nil {
		t.Fatal(err)
	}
	events := url.URL{Scheme: "http", Host: "127.0.0.1:" + port, Path: "/bare/api/v1/events"}
	r, err := http.NewRequestWithContext(binarytest.Context(t), http.MethodGet, events.String(), nil)
	require.NoError(t, err)
	answer, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	defer func() { _ = answer.Body.Close() }()
	lines := bufio.NewScanner(answer.Body)
	for lines.Scan() {
		if strings.Contains(lines.Text(), `"name":"orders"`) {
			return
		}
	}
	t.Fatalf("no event has arrived: %v", lines.Err())
}
