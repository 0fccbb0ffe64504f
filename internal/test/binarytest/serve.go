package binarytest

import (
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Test users: ann can perform actions, and bob is read-only. Ann's hash uses the minimum bcrypt cost for speed.
const (
	AnnPassword = "correct horse"
	BobToken    = "bobs-token-of-24-characters"
	UsersText   = "ann $2a$04$rX7SotDVCVDAToniVfUwYuGsbBeIr14otC5UAi8rF9s5f4Tmc39K6 act\nbob " + BobToken + " look\n"
)

// A Dashboard is a client of a running lockkeeper serve process, with one user's credentials.
type Dashboard struct {
	t         *testing.T
	Process   *Process
	URL       string
	authorize func(*http.Request)
}

// Serve starts lockkeeper serve and returns an unauthenticated client.
func Serve(t *testing.T, redis string, args ...string) *Dashboard {
	t.Helper()
	p := Start(t, nil, append([]string{"serve", "--listen", "127.0.0.1:0", "--redis", redis}, args...)...)
	p.WaitForLog("serve: started")
	return &Dashboard{t, p, regexp.MustCompile(`url=(\S+)`).FindStringSubmatch(p.Stderr())[1], func(*http.Request) {}}
}

// As returns a copy that authenticates its requests with authorize.
func (d *Dashboard) As(authorize func(*http.Request)) *Dashboard {
	return &Dashboard{d.t, d.Process, d.URL, authorize}
}

// Request sends an HTTP request and returns the response.
func (d *Dashboard) Request(method, path string, form url.Values, change func(*http.Request)) (status int, body string) {
	d.t.Helper()
	r, err := http.NewRequestWithContext(Context(d.t), method, d.URL+path, strings.NewReader(form.Encode()))
	require.NoError(d.t, err)

	if form != nil {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}

	d.authorize(r)
	if change != nil {
		change(r)
	}

	resp, err := http.DefaultClient.Do(r)
	require.NoError(d.t, err)

	defer func() { _ = resp.Body.Close() }()

	text, err := io.ReadAll(resp.Body)
	require.NoError(d.t, err)

	return resp.StatusCode, string(text)
}

// A ScheduleEnv is a Redis server with a running schedule. Its "report" job runs until the file Done exists.
type ScheduleEnv struct {
	Server *redistest.Server
	Locks  *lockkeeper.Client
	Users  string // path of the file with the users
	Done   string // path
}

// JobState is the key with the state of the job report.
const JobState = "lockkeeper:schedule:{nightly/report}:state"

// NewScheduleEnv starts a scheduler and waits until it has registered in Redis.
func NewScheduleEnv(t *testing.T, server *redistest.Server) *ScheduleEnv {
	t.Helper()
	locks, err := lockkeeper.New(goredisconn.New(Redis(t, server)), lockkeeper.Config{Label: "web-2/77"})
	require.NoError(t, err)

	t.Cleanup(func() { _ = locks.Close(Context(t)) })
	done := filepath.Join(t.TempDir(), "done")
	file := WriteFile(t, "nightly.yaml", "schedule: nightly\njobs:\n  - {name: report, every: 24h, shell: 'until [ -e "+done+" ]; do sleep 0.1; done'}\n")
	Start(t, nil, "schedule", "run", "-f", file, "--redis", server.URL())
	redistest.WaitFor(t, "the scheduler has registered", func() bool {
		return server.Do(t, "EXISTS", JobState, "lockkeeper:schedule:{nightly}:members") == int64(2)
	})

	return &ScheduleEnv{server, locks, WriteFile(t, "users.txt", UsersText), done}
}

// WaitForResponse polls path until the response has the given status and contains text. It returns the body.
func (d *Dashboard) WaitForResponse(path string, status int, text string) (body string) {
	d.t.Helper()
	redistest.WaitFor(d.t, path+" responds with "+text, func() bool {
		var got int
		got, body = d.Request(http.MethodGet, path, nil, nil)
		return got == status && strings.Contains(body, text)
	})

	return body
}

// AssertAction posts an action and checks the response's status and message.
func (d *Dashboard) AssertAction(status int, message, path string, form url.Values) {
	d.t.Helper()
	got, body := d.Request(http.MethodPost, "/api/v1/"+path, form, nil)
	var result struct {
		OK   bool
		Text string
	}

	if err := json.Unmarshal([]byte(body), &result); err != nil {
		d.t.Fatalf("%s: got %d %q, want JSON: %v", path, got, body, err)
	}

	if got != status || result.OK != (status == http.StatusOK) || !strings.Contains(result.Text, message) {
		d.t.Errorf("%s: got %d %+v, want %d and a message containing %q", path, got, result, status, message)
	}
}
