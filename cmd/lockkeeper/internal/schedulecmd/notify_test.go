package schedulecmd

import (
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

// A pingService notes the pings that it gets, as "PATH: BODY".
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

// of waits for as many pings of a path, and returns them.
func (s *pingService) of(t *testing.T, path string, n int) (pings []string) {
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

// A command that fails is repeated. The service hears of it as https://healthchecks.io/docs/http_api/ has it:
// /start, then nothing or /fail, with the output. The command of on_failure runs after the last attempt, and
// finds the facts.
func TestScheduleFailure(t *testing.T) {
	t.Parallel()
	service := newPingService(t)
	script := clitest.WriteFile(t, "alarm.sh", `echo "$WHO: $LOCKKEEPER_SCHEDULE/$LOCKKEEPER_JOB $LOCKKEEPER_OUTCOME $LOCKKEEPER_ATTEMPTS $LOCKKEEPER_EXIT_CODE ($LOCKKEEPER_ERROR) $LOCKKEEPER_OUTPUT" >> "$1"; exit 5`)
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
	process := f.runs()
	process.WaitForLog("this host can't run the on_failure command\" schedule=nightly job=flaky ")
	r := f.schedule("trigger broken", "--wait")
	r.Assert(t, cli.ExitFailed, "", ": failed: attempt 3 of 3: exit code 3\n    no\\x00 disk\n    at all\n")
	f.writes("tried\ntried\ntried\nann: nightly/broken failed 3 3 (attempt 3 of 3: exit code 3) no disk\nat all")
	process.WaitForLog("on_failure has failed\" schedule=nightly job=broken error=\"exit code 5\"")
	want := []string{"POST /secret-1/start", "POST /secret-1/fail: attempt 3 of 3: exit code 3\nno\x00 disk\nat all"}
	assert.SliceEqual(t, service.of(t, "secret-1", 2), want)

	f.schedule("trigger flaky", "--wait").Assert(t, cli.ExitOK, "flaky succeeded", "")
	f.schedule("history flaky").Assert(t, cli.ExitOK, "    done in attempt 2 of 2\n", "")
	f.schedule("history flaky").Assert(t, cli.ExitOK, "    attempt 1 of 2: exit code 1\n", "")
	got, want := service.of(t, "secret-2", 2), []string{"POST /secret-2/start?create=1", "POST /secret-2?create=1"}
	assert.SliceEqual(t, got, want)

	// What a stop cuts short has failed, and the process ends when all have heard of it.
	f.schedule("trigger slow").Assert(t, cli.ExitOK, "", "")
	f.writes("slow")
	process.Stop()
	f.writes(": nightly/slow stopped 1 143 (its scheduler was shut down: ended with exit code 143) ")
	if got := service.of(t, "secret-3", 2); got[0] != "POST /secret-3/start" || !strings.HasPrefix(got[1], "POST /secret-3/fail: its scheduler was shut down") {
		t.Errorf("got %q", got)
	}
	said := process.Stderr()
	for _, verb := range []string{"ls", "ls --json", "history broken --json"} {
		said += f.schedule(verb).Stdout
	}
	if said += f.schedule("check").Stdout; strings.Contains(said, "secret") || !strings.Contains(said, "pings       "+service.URL+"\n") {
		t.Errorf("the secret is there, or not the host:\n%s", said)
	}
}

// While a run is repeated, ls tells that, and not that it has failed.
func TestScheduleShowsRetry(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - {name: broken, every: 24h, retries: 1, retry_pause: 1h, shell: "echo tried >> OUT; exit 3"}`+"\n")
	f.runs()
	f.schedule("trigger broken").Assert(t, cli.ExitOK, "", "")
	f.until("it waits for the next attempt", func(s *status) bool { return !s.Jobs[0].Retry.IsZero() })
	r := f.schedule("ls")
	r.Assert(t, cli.ExitOK, "OK: 1 process runs 1 job\n", "")
	r.Assert(t, cli.ExitOK, " will retry in ", "")
	r.Assert(t, cli.ExitOK, " failed ", "")
	f.schedule("pause broken", "--reason", "a new disk").Assert(t, cli.ExitOK, "", "")
	f.schedule("trigger broken", "--wait", "--timeout", "300ms").Assert(t, cli.ExitTimeout, "", "") // which has a pause of its own
	f.writes("tried\ntried\ntried")
}

func TestPing(t *testing.T) { // not parallel: it changes the environment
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
	for _, tt := range []struct {
		base, path string
		again      bool
		want       string
	}{
		{strings.Replace(server.URL, "://", "://ann:pw@", 1), "login", false, "<nil>"},
		{server.URL, "unknown", false, "the service returned 404 Not Found"},
		{server.URL, "busy", true, "the service returned 503 Service Unavailable"},
		{server.URL, "moved", false, "the service redirects to https://new.example; set the job's ping to the final URL"},
		// https://healthchecks.io/docs/http_api/ lists these two as answers with the status 200.
		{server.URL, "says?text=OK+(not+found)%0A", false, "no check has this URL; correct the job's ping"},
		{server.URL, "says?text=OK+(rate+limited)", true, "the ping was ignored because the check receives too many"},
		{server.URL, "says?text=OK+(no+" + secret + ")", false, "so it may have ignored the ping"},
		{server.URL, "says?text=OK", false, "<nil>"},
		{server.URL, "says?text=Created", false, "<nil>"},
		{server.URL, "cut", false, "which may have ignored the ping: unexpected EOF"},
		{server.URL, "silent", true, "no response within 5s"},
		{"http://" + clitest.ClosedAddr(), "", true, "refused"},
	} {
		to, err := url.Parse(tt.base + "/" + secret + "/" + tt.path)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		if tt.path == "silent" {
			ctx, cancel = context.WithTimeout(t.Context(), 100*time.Millisecond)
		}
		again, err := ping(ctx, to, "text")
		cancel()
		if got := fmt.Sprint(err); again != tt.again || !strings.HasSuffix(got, tt.want) || strings.Contains(got, secret) {
			t.Errorf("%s: again %t, %s", tt.path, again, got)
		}
	}
}

// Others hear of one job after the other, in order, of the latest only if it is too much, and not for ever.
func TestOutbox(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, begun, goOn := newOutbox(), make(chan struct{}), make(chan struct{})
		var mu sync.Mutex
		var done []int
		o.add("a", func(context.Context) { close(begun); <-goOn })
		<-begun
		for i := range maxQueuedReports + 2 {
			o.add("a", func(context.Context) { mu.Lock(); defer mu.Unlock(); done = append(done, i) })
		}
		o.add("b", func(context.Context) { close(goOn) })
		o.add("b", func(ctx context.Context) { <-ctx.Done() })
		o.close(10 * time.Millisecond)
		if len(done) != maxQueuedReports || done[0] != 2 || !slices.IsSorted(done) {
			t.Errorf("got %v", done)
		}
	})
}

// A survivor reports the run of a killed process, long before the next tick.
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
	first := f.runs()
	f.schedule("trigger", "mails").Assert(t, 0, "", "")
	f.writes("begun")
	service.of(t, "/mails/start", 1)
	first.SignalAndWait(syscall.SIGKILL)
	f.server.Do(t, "DEL", "lockkeeper:schedule:{nightly/mails}")
	f.runs()
	f.writes("alarm")
	pings := service.of(t, "/mails/fail", 1)
	require.Len(t, pings, 1)
	assert.Contains(t, pings[0], "died or lost the lock")
}

func TestOnFailureRunsWithoutTheJobsDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := newFleet(t, "  - {name: export, every: 100000h, dir: "+dir+", shell: 'rmdir "+dir+"; false', on_failure: [sh, -c, 'echo alert >> OUT']}\n")
	f.runs()
	f.schedule("trigger", "export").Assert(t, 0, "", "")
	f.writes("alert")
}
