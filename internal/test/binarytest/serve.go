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
)

// The users of the tests: ann may act, and bob may only look. Ann's hash has the lowest cost, so that tests are quick.
const (
	AnnPassword = "correct horse"
	BobToken    = "bobs-token-of-24-characters"
	UsersText   = "ann $2a$04$rX7SotDVCVDAToniVfUwYuGsbBeIr14otC5UAi8rF9s5f4Tmc39K6 act\nbob " + BobToken + " look\n"
)

// A Dashboard is a running server, with the login of one user.
type Dashboard struct {
	t         *testing.T
	Process   *Process
	URL       string
	authorize func(*http.Request)
}

// Serve starts a server, and returns its page without a login.
func Serve(t *testing.T, redis string, args ...string) *Dashboard {
	t.Helper()
	p := Start(t, nil, append([]string{"serve", "--listen", "127.0.0.1:0", "--redis", redis}, args...)...)
	p.WaitForLog("serve: started")
	return &Dashboard{t, p, regexp.MustCompile(`url=(\S+)`).FindStringSubmatch(p.Stderr())[1], func(*http.Request) {}}
}

// As returns the page with the login of a user.
func (p *Dashboard) As(authorize func(*http.Request)) *Dashboard {
	return &Dashboard{p.t, p.Process, p.URL, authorize}
}

// Request sends a request and returns the answer.
func (p *Dashboard) Request(method, path string, form url.Values, change func(*http.Request)) (status int, body string) {
	p.t.Helper()
	r, err := http.NewRequestWithContext(Context(p.t), method, p.URL+path, strings.NewReader(form.Encode()))
	if err != nil {
		p.t.Fatal(err)
	}

	if form != nil {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}

	p.authorize(r)
	if change != nil {
		change(r)
	}

	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		p.t.Fatal(err)
	}

	defer func() { _ = answer.Body.Close() }()

	text, err := io.ReadAll(answer.Body)
	if err != nil {
		p.t.Fatal(err)
	}

	return answer.StatusCode, string(text)
}

// A ScheduleEnv is a Redis server with a schedule. A run of its job report ends when the file Done exists.
type ScheduleEnv struct {
	Server *redistest.Server
	Locks  *lockkeeper.Client
	Users  string // path of the file with the users
	Done   string // path
}

// JobState is the key with the state of the job report.
const JobState = "lockkeeper:schedule:{nightly/report}:state"

// NewScheduleEnv starts one process of the schedule, and waits until Redis knows it.
func NewScheduleEnv(t *testing.T, server *redistest.Server) *ScheduleEnv {
	t.Helper()
	locks, err := lockkeeper.New(goredisconn.New(Redis(t, server)), lockkeeper.Config{Label: "web-2/77"})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = locks.Close(Context(t)) })
	done := filepath.Join(t.TempDir(), "done")
	file := WriteFile(t, "nightly.yaml", "schedule: nightly\njobs:\n  - {name: report, every: 24h, shell: 'until [ -e "+done+" ]; do sleep 0.1; done'}\n")
	Start(t, nil, "schedule", "run", "-f", file, "--redis", server.URL())
	redistest.WaitFor(t, "the schedule is there", func() bool {
		return server.Do(t, "EXISTS", JobState, "lockkeeper:schedule:{nightly}:members") == int64(2)
	})
	return &ScheduleEnv{server, locks, WriteFile(t, "users.txt", UsersText), done}
}

// WaitForResponse waits until a path answers with this status and text, and returns the whole answer.
func (p *Dashboard) WaitForResponse(path string, status int, text string) (body string) {
	p.t.Helper()
	redistest.WaitFor(p.t, path+" says "+text, func() bool {
		var got int
		got, body = p.Request(http.MethodGet, path, nil, nil)
		return got == status && strings.Contains(body, text)
	})
	return body
}

// AssertAction posts an action, and checks the status and the text of the answer.
func (p *Dashboard) AssertAction(status int, said, path string, form url.Values) {
	p.t.Helper()
	got, body := p.Request(http.MethodPost, "/api/v1/"+path, form, nil)
	var result struct {
		OK   bool
		Text string
	}
	if err := json.Unmarshal([]byte(body), &result); err != nil {
		p.t.Fatalf("%s: %d %q: %v", path, got, body, err)
	}

	if got != status || result.OK != (status == http.StatusOK) || !strings.Contains(result.Text, said) {
		p.t.Errorf("%s: %d %+v, want %d %q", path, got, result, status, said)
	}
}
