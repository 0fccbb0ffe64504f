package schedulecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A pingService records the pings that it receives, as "METHOD URL: BODY".
type pingService struct {
	*httptest.Server
	mu    sync.Mutex
	pings []string
}

func newPingService(t *testing.T) *pingService {
	s := &pingService{}
	s.Server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pings = append(s.pings, strings.TrimSuffix(r.Method+" "+r.URL.String()+": "+string(body), ": "))
	}))
	t.Cleanup(s.Close)
	return s
}

// waitForPings waits for at least n pings to a path, and returns them.
func (s *pingService) waitForPings(t *testing.T, path string, n int) (pings []string) {
	t.Helper()
	redistest.WaitFor(t, fmt.Sprintf("%d pings for %s arrive", n, path), func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		pings = nil
		for _, ping := range s.pings {
			if strings.Contains(ping, path) {
				pings = append(pings, ping)
			}
		}
		return len(pings) >= n
	})
	return pings
}

// Pings follow https://healthchecks.io/docs/http_api/: /start, then the bare URL, or /fail with the output. The
// on_failure command runs after the last attempt, with the details in its environment.
func TestFailedRunIsRetriedAndReported(t *testing.T) {
	t.Parallel()
	service := newPingService(t)
	script := clitest.WriteFile(t, "alarm.sh", `echo "$WHO: $LOCKKEEPER_SCHEDULE/$LOCKKEEPER_JOB $LOCKKEEPER_OUTCOME `+
		`$LOCKKEEPER_ATTEMPTS $LOCKKEEPER_EXIT_CODE ($LOCKKEEPER_ERROR) $LOCKKEEPER_OUTPUT" >> "$1"; exit 5`)
	f := newFleet(t, strings.NewReplacer("URL", service.URL, "SCRIPT", script).Replace(`  - name: broken
    every: 24h
    retries: 2
    retry_pause: 100ms
    shell: echo tried >> OUT; printf 'no\0 disk\nat all\n'; exit 3
    env: {WHO: ann}
    ping: URL/secret-1
    on_failure: [sh, SCRIPT, OUT]
  - name: flaky
    every: 24h
    retries: 1
    retry_pause: 0s
    shell: "[ -e OUT.there ] || { touch OUT.there; exit 1; }"
    ping: URL/secret-2?create=1
    on_failure: [/no/such/program]
  - name: slow
    every: 24h
    shell: echo slow >> OUT; sleep 600
    ping: URL/secret-3/
    on_failure: [sh, SCRIPT, OUT]
`))
	process := f.startAndWait()
	process.WaitForLog("this host can't run the on_failure command\" schedule=nightly job=flaky ")

	r := f.schedule("trigger broken", "--wait")
	r.Assert(t, cli.ExitFailed, "", ": failed: attempt 3 of 3: exit code 3\n    no\\x00 disk\n    at all\n")
	f.waitForOutput("tried\ntried\ntried\nann: nightly/broken failed 3 3 (attempt 3 of 3: exit code 3) no disk\nat all")
	process.WaitForLog("on_failure has failed\" schedule=nightly job=broken error=\"exit code 5\"")
	want := []string{"POST /secret-1/start", "POST /secret-1/fail: attempt 3 of 3: exit code 3\nno\x00 disk\nat all"}
	assert.SliceEqual(t, service.waitForPings(t, "secret-1", 2), want)

	f.schedule("trigger flaky", "--wait").Assert(t, cli.ExitOK, "flaky succeeded", "")
	f.schedule("history flaky").Assert(t, cli.ExitOK, "    done in attempt 2 of 2\n", "")
	f.schedule("history flaky").Assert(t, cli.ExitOK, "    attempt 1 of 2: exit code 1\n", "")
	want = []string{"POST /secret-2/start?create=1", "POST /secret-2?create=1"}
	assert.SliceEqual(t, service.waitForPings(t, "secret-2", 2), want)

	// A run that a shutdown interrupts counts as failed, and the scheduler reports it before it exits.
	f.schedule("trigger slow").Assert(t, cli.ExitOK, "", "")
	f.waitForOutput("slow")
	process.Stop()
	f.waitForOutput(": nightly/slow stopped 1 143 (its scheduler was shut down: ended with exit code 143) ")
	pings := service.waitForPings(t, "secret-3", 2)
	assert.Equal(t, pings[0], "POST /secret-3/start")
	assertPrefix(t, pings[1], "POST /secret-3/fail: its scheduler was shut down")

	// Only the host of a ping URL is ever printed.
	printed := process.Stderr()
	for _, verb := range []string{"ls", "ls --json", "history broken --json", "check"} {
		printed += f.schedule(verb).Stdout
	}
	assert.NotContains(t, printed, "secret")
	assert.Contains(t, printed, "pings       "+service.URL+"\n")
}

// While a retry is pending, ls shows it and still reports the schedule as OK.
func TestScheduleShowsRetry(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - {name: broken, every: 24h, retries: 1, retry_pause: 1h, shell: "echo tried >> OUT; exit 3"}`+"\n")
	f.startAndWait()

	f.schedule("trigger broken").Assert(t, cli.ExitOK, "", "")
	f.waitForStatus("a retry is pending", func(s *status) bool { return !s.Jobs[0].Retry.IsZero() })

	r := f.schedule("ls")
	r.Assert(t, cli.ExitOK, "OK: 1 process runs 1 job\n", "")
	r.Assert(t, cli.ExitOK, " will retry in ", "")
	r.Assert(t, cli.ExitOK, " failed ", "")

	f.schedule("pause broken", "--reason", "a new disk").Assert(t, cli.ExitOK, "", "")
	f.schedule("trigger broken --wait --timeout 300ms").Assert(t, cli.ExitTimeout, "", "") // it waits for its own retry
	f.waitForOutput("tried\ntried\ntried")
}

func TestPingClassifiesResponsesAndHidesURL(t *testing.T) { // not parallel: it changes the environment
	const secret = "secret-uuid"
	t.Setenv("HTTPS_PROXY", "http://"+clitest.ClosedAddr()) // nothing is sent there
	proxy, err := pinger.Proxy(&http.Request{URL: &url.URL{Scheme: "https", Host: "ping.example"}})
	require.NoError(t, err)
	require.NotEqual(t, proxy, nil)
	assert.Equal(t, proxy.Host, clitest.ClosedAddr())

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch name, password, _ := r.BasicAuth(); r.URL.Path {
		case "/" + secret + "/login":
			if name != "ann" || password != "pw" {
				w.WriteHeader(http.StatusUnauthorized)
			}
		case "/" + secret + "/moved":
			http.Redirect(w, r, "https://new.example/"+secret, http.StatusMovedPermanently)
		case "/" + secret + "/busy":
			w.WriteHeader(http.StatusServiceUnavailable)
		case "/" + secret + "/says":
			_, _ = io.WriteString(w, r.URL.Query().Get("text"))
		case "/" + secret + "/cut":
			w.Header().Set("Content-Length", "14")
			_, _ = io.WriteString(w, "OK")
		case "/" + secret + "/silent":
			_, _ = io.Copy(io.Discard, r.Body) // only then does the server see that the client has gone
			<-r.Context().Done()
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer server.Close()

	for name, tt := range map[string]struct {
		base    string // defaults to the server's URL
		path    string
		timeout time.Duration // defaults to a minute
		retry   bool
		wantErr string // a suffix
	}{
		"basic auth": {base: strings.Replace(server.URL, "://", "://ann:pw@", 1), path: "login"},
		"OK":         {path: "says?text=OK"},
		"other body": {path: "says?text=Created"},
		"404":        {path: "unknown", wantErr: "the service returned 404 Not Found"},
		"503":        {path: "busy", retry: true, wantErr: "the service returned 503 Service Unavailable"},
		"truncated":  {path: "cut", wantErr: "which may have ignored the ping: unexpected EOF"},
		"timeout":    {path: "silent", timeout: 100 * time.Millisecond, retry: true, wantErr: "no response within 5s"},
		"down":       {base: "http://" + clitest.ClosedAddr(), retry: true, wantErr: "refused"},
		"redirect": {
			path:    "moved",
			wantErr: "the service redirects to https://new.example; set the job's ping to the final URL",
		},
		"unknown remark": {path: "says?text=OK+(no+" + secret + ")", wantErr: "so it may have ignored the ping"},

		// https://healthchecks.io/docs/http_api/ lists these two responses with status 200.
		"unknown check": {path: "says?text=OK+(not+found)%0A", wantErr: "no check has this URL; correct the job's ping"},
		"rate limited": {
			path: "says?text=OK+(rate+limited)", retry: true,
			wantErr: "the ping was ignored because the check receives too many",
		},
	} {
		t.Run(name, func(t *testing.T) {
			to, err := url.Parse(cmp.Or(tt.base, server.URL) + "/" + secret + "/" + tt.path)
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(tt.timeout, time.Minute))
			defer cancel()

			retry, err := ping(ctx, to, "text")

			assert.Equal(t, retry, tt.retry)
			if tt.wantErr == "" {
				assert.NoError(t, err)
				return
			}
			require.Error(t, err)
			assertSuffix(t, err.Error(), tt.wantErr)
			assert.NotContains(t, err.Error(), secret)
		})
	}
}

// Also, a blocked job doesn't delay the reports of another, and close doesn't wait forever.
func TestOutboxKeepsOrderAndDropsOldestReports(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const overflow = 2
		box := newOutbox()
		started, unblock := make(chan struct{}), make(chan struct{})
		var mu sync.Mutex
		var sent []int
		box.add("a", func(context.Context) { close(started); <-unblock })
		<-started

		for i := range maxQueuedReports + overflow {
			box.add("a", func(context.Context) { mu.Lock(); defer mu.Unlock(); sent = append(sent, i) })
		}
		box.add("b", func(context.Context) { close(unblock) })
		box.add("b", func(ctx context.Context) { <-ctx.Done() })
		box.close(10 * time.Millisecond)

		require.Len(t, sent, maxQueuedReports)
		assert.Equal(t, sent[0], overflow)
		assert.True(t, slices.IsSorted(sent), "reports must be sent in order", sent)
	})
}

// Another scheduler reports the run of a killed one, long before the job is due again.
func TestScheduleReportsALostRun(t *testing.T) {
	t.Parallel()
	service := newPingService(t)
	f := newFleet(t, `  - name: mails
    every: 100000h
    shell: echo begun >> OUT; exec sleep 600
    ping: `+service.URL+`/mails
    on_failure: [sh, -c, 'echo alarm >> OUT']
ttl: 1h
`)
	first := f.startAndWait()
	f.schedule("trigger", "mails").Assert(t, cli.ExitOK, "", "")
	f.waitForOutput("begun")
	service.waitForPings(t, "/mails/start", 1)

	first.SignalAndWait(syscall.SIGKILL)
	f.server.Do(t, "DEL", "lockkeeper:schedule:{nightly/mails}")
	f.startAndWait()

	f.waitForOutput("alarm")
	pings := service.waitForPings(t, "/mails/fail", 1)
	require.Len(t, pings, 1)
	assert.Contains(t, pings[0], "died or lost the lock")
}

func TestOnFailureRunsWithoutTheJobsDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := newFleet(t, `  - name: export
    every: 100000h
    dir: `+dir+`
    shell: 'rmdir `+dir+`; false'
    on_failure: [sh, -c, 'echo alert >> OUT']
`)
	f.startAndWait()

	f.schedule("trigger", "export").Assert(t, cli.ExitOK, "", "")

	f.waitForOutput("alert")
}
