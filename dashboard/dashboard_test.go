package dashboard_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/dashboard"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// The values of WithUser's last argument.
const operator, viewer = true, false

// An application mounts the dashboard under a path prefix, and decides which users may perform actions.
func TestPageWorksUnderPathPrefix(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer func() { _ = rdb.Close() }()
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{Label: "web-1"})
	require.NoError(t, err)
	defer func() { _ = locks.Close(context.Background()) }()
	lease, err := locks.Mutex("orders").Try(t.Context())
	require.NoError(t, err)

	page := dashboard.New(locks, dashboard.Config{Hosts: []string{"admin.example.com"}})
	defer page.Close()
	mux := http.NewServeMux()
	mux.Handle("/locks/", http.StripPrefix("/locks", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page.ServeHTTP(w, dashboard.WithUser(r, "ann", r.Header.Get("Act") != ""))
	})))

	request := func(method, url string, mayAct bool) string {
		r := httptest.NewRequestWithContext(t.Context(), method, url, nil)
		r.Header.Set("Accept", "text/html")
		if mayAct {
			r.Header.Set("Act", "yes")
		}
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, r)
		return w.Result().Status + w.Result().Header.Get("Location") + "\n" + w.Body.String()
	}

	const site = "https://admin.example.com/locks/"
	response := request("GET", site, viewer)
	assert.Contains(t, response, `href="./locks/orders"`)
	assert.NotContains(t, response, `href="/`, "links must be relative")

	response = request("GET", site+"locks/orders", viewer)
	assert.Contains(t, response, "web-1")
	assert.NotContains(t, response, "Break...")

	response = request("GET", site+"locks/orders", operator)
	assert.Contains(t, response, "Break...")
	assert.NotContains(t, response, "log in")

	response = request("GET", "https://evil.example.com/locks/", viewer)
	assert.Contains(t, response, "421 ")
	assert.NotContains(t, response, "orders")

	breakURL := site + "api/v1/locks/orders/break?fence=" + lease.Fence().String()
	response = request("POST", breakURL, viewer)
	assert.Contains(t, response, "ann has read-only access")
	assert.NotContains(t, response, "was revoked")

	response = request("POST", breakURL, operator)
	assert.Contains(t, response, "was revoked from web-1")
	assert.NotContains(t, response, "read-only")
}

func TestAuthorizedUsersViewOutputAndStopRun(t *testing.T) {
	t.Parallel()
	rdb := redis.NewClient(&redis.Options{Addr: redistest.Start(t).Addr()})
	defer func() { _ = rdb.Close() }()
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{})
	require.NoError(t, err)
	defer func() { _ = locks.Close(context.Background()) }()

	cause := make(chan error, 1)
	jobs, err := schedule.New(locks, schedule.Config{Name: "nightly"}, schedule.Job{
		Name: "report",
		When: schedule.Every(24 * time.Hour),
		Run: func(ctx context.Context, tick schedule.Tick) error {
			fmt.Fprintln(tick.Output, "12 invoices")
			<-ctx.Done()
			cause <- context.Cause(ctx)
			return ctx.Err()
		},
	})
	require.NoError(t, err)

	var scheduler sync.WaitGroup
	defer scheduler.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	scheduler.Go(func() { _ = jobs.Run(ctx) }) // returns ctx.Err()

	strict := dashboard.New(locks, dashboard.Config{})
	defer strict.Close()
	open := dashboard.New(locks, dashboard.Config{OutputForAll: true})
	defer open.Close()

	const jobURL = "http://localhost/api/v1/schedules/nightly/jobs/report/"
	waitForResponse := func(page *dashboard.Page, mayAct bool, method, verb, want string) {
		t.Helper()
		redistest.WaitFor(t, verb+" responds with "+want, func() bool {
			r := httptest.NewRequestWithContext(ctx, method, jobURL+verb, nil)
			w := httptest.NewRecorder()
			page.ServeHTTP(w, dashboard.WithUser(r, "ann", mayAct))
			return strings.Contains(w.Body.String(), want)
		})
	}

	waitForResponse(strict, operator, "POST", "trigger", "was triggered")
	waitForResponse(strict, operator, "GET", "output", "12 invoices")
	waitForResponse(strict, viewer, "GET", "output", "requires the act role")
	waitForResponse(open, viewer, "GET", "output", "12 invoices")

	withoutUser := httptest.NewRecorder()
	strict.ServeHTTP(withoutUser, httptest.NewRequestWithContext(ctx, "GET", jobURL+"output", nil))
	assert.Contains(t, withoutUser.Body.String(), "Config.OutputForAll")

	waitForResponse(strict, operator, "POST", "stop", "was asked to stop")
	assert.ErrorIs(t, <-cause, schedule.ErrStopped)
}
