package dashboard_test

import (
	"context"
	"errors"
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

// TestPage: the page works below a path of another program, which says which users may act.
func TestPage(t *testing.T) {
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

	ask := func(method, url string, header ...string) string {
		r := httptest.NewRequestWithContext(t.Context(), method, url, nil)
		r.Header.Set("Accept", "text/html")
		for _, name := range header {
			r.Header.Set(name, "yes")
		}
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, r)
		return w.Result().Status + w.Result().Header.Get("Location") + "\n" + w.Body.String()
	}
	const site = "https://admin.example.com/locks/"
	for _, tt := range []struct{ answer, has, lacks string }{
		{ask("GET", site), `href="./locks/orders"`, `href="/`},
		{ask("GET", site+"locks/orders"), "web-1", "Break..."},
		{ask("GET", site+"locks/orders", "Act"), "Break...", "log in"},
		{ask("GET", "https://evil.example.com/locks/"), "421 ", "orders"},
		{ask("POST", site+"api/v1/locks/orders/break?fence="+lease.Fence().String()), "ann has read-only access", "is taken"},
		{ask("POST", site+"api/v1/locks/orders/break?fence="+lease.Fence().String(), "Act"), "was revoked from web-1", "read-only"},
	} {
		assert.Contains(t, tt.answer, tt.has)
		assert.NotContains(t, tt.answer, tt.lacks)
	}
}

// A program shows the output of its Go job to the users who may see it, and one of them stops the run.
func TestRuns(t *testing.T) {
	t.Parallel()
	rdb := redis.NewClient(&redis.Options{Addr: redistest.Start(t).Addr()})
	defer func() { _ = rdb.Close() }()
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{})
	require.NoError(t, err)
	defer func() { _ = locks.Close(context.Background()) }()
	cause := make(chan error, 1)
	jobs, err := schedule.New(locks, schedule.Config{Name: "nightly"}, schedule.Job{Name: "report", When: schedule.Every(24 * time.Hour),
		Run: func(ctx context.Context, tick schedule.Tick) error {
			fmt.Fprintln(tick.Output, "12 invoices")
			<-ctx.Done()
			cause <- context.Cause(ctx)
			return ctx.Err()
		}})
	require.NoError(t, err)
	var scheduler sync.WaitGroup
	defer scheduler.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	scheduler.Go(func() { _ = jobs.Run(ctx) }) // it returns the error of ctx

	strict, open := dashboard.New(locks, dashboard.Config{}), dashboard.New(locks, dashboard.Config{OutputForAll: true})
	defer strict.Close()
	defer open.Close()
	answers := func(page *dashboard.Page, mayAct bool, method, verb, want string) {
		t.Helper()
		redistest.WaitFor(t, verb+" answers with "+want, func() bool {
			r := httptest.NewRequestWithContext(ctx, method, "http://localhost/api/v1/schedules/nightly/jobs/report/"+verb, nil)
			w := httptest.NewRecorder()
			page.ServeHTTP(w, dashboard.WithUser(r, "ann", mayAct))
			return strings.Contains(w.Body.String(), want)
		})
	}
	answers(strict, true, "POST", "trigger", "was triggered")
	answers(strict, true, "GET", "output", "12 invoices")
	answers(strict, false, "GET", "output", "requires the act role")
	answers(open, false, "GET", "output", "12 invoices")
	answers(strict, true, "POST", "stop", "was asked to stop")
	if err := <-cause; !errors.Is(err, schedule.ErrStopped) {
		t.Errorf("the run has ended because of %v", err)
	}
}
