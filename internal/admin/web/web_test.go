package web_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/web"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	baseURL     = "http://127.0.0.1:7575"
	jobStateTTL = "7776000000" // 90 days, in milliseconds
)

// A site is a dashboard handler with its own Redis server.
type site struct {
	t     *testing.T
	redis *redistest.Server
	locks *lockkeeper.Client
	http  http.Handler

	collector *monitor.Collector
}

func newSite(t *testing.T, configure func(*web.Config)) *site {
	t.Helper()
	s := &site{t: t, redis: redistest.Start(t)}
	rdb := redis.NewClient(&redis.Options{Addr: s.redis.Addr(), MaxRetries: -1, DialerRetries: 1})
	var err error
	s.locks, err = lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{Label: "web-1"})
	require.NoError(t, err)

	c := monitor.NewCollector(s.locks)
	c.SetTimeout(time.Hour)
	s.collector = c
	t.Cleanup(func() { c.Close(); _ = s.locks.Close(t.Context()); _ = rdb.Close() })

	cfg := web.Config{Collector: c, Hosts: []string{"locks.example.com"}}
	if configure != nil {
		configure(&cfg)
	}
	s.http = web.Handler(cfg)
	return s
}

// addJob stores the state of a job in the schedule "nightly".
func (s *site) addJob(name, when string) {
	key := "lockkeeper:schedule:{nightly/" + name + "}:state"
	s.redis.Do(s.t, "HSET", key, "when", when, "new", "1")
	s.redis.Do(s.t, "PEXPIRE", key, jobStateTTL)
}

// keepReporting renews a process's report before each request, so that it stays alive however long the test takes. The
// report is dated ahead to outlast a slow request, but not far enough to show that the clock went back.
func (s *site) keepReporting(key, report string) {
	next := s.http
	s.http = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.redis.Do(s.t, "HSET", key, "a", fmt.Sprintf("%d %s", time.Now().Add(29*time.Second).UnixMicro(), report))
		next.ServeHTTP(w, r)
	})
}

// request sends an anonymous request and returns the status and body. header alternates names and values.
func (s *site) request(method, url string, header ...string) (int, string) {
	s.t.Helper()
	r := httptest.NewRequestWithContext(s.t.Context(), method, url, nil)
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}

	w := httptest.NewRecorder()
	s.http.ServeHTTP(w, r)
	assert.Equal(s.t, w.Header().Get("Cache-Control"), "no-store", url)
	return w.Code, w.Body.String()
}

func TestRoutesReturnStatusAndBody(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	for _, name := range []string{"orders", "a/b c"} {
		_, err := s.locks.Mutex(name).Try(t.Context())
		require.NoError(t, err)
	}
	s.addJob("report", "cron 30 2 * * * UTC")
	s.redis.Do(t, "RPUSH", "lockkeeper:schedule:{nightly/report}:runs", "8 tick 1 2000000 3000000 failed web-1\n<script>")
	s.redis.Do(t, "ZADD", "lockkeeper:flush:{players}:dirty", "1", "player:1")

	for _, tt := range []struct {
		url  string
		code int
		want string
	}{
		{"/healthz", 200, "OK\n"},
		{"/readyz", 200, "OK: Redis responded in "},
		{"/check/lock/orders", 200, "orders is held by web-1 (fence "},
		{"/check/lock/orders?held=false", 503, "orders is held by web-1"},
		{"/check/lock/orders?held=x", 400, `held="x": must be true or false`},
		{"/check/lock/free", 503, "free is free"},
		{"/check/lock/a%2Fb%20c", 200, `"a/b c" is held by`},
		{"/check/lock/a/b%20c", 200, `"a/b c" is held by`}, // as nginx passes it on
		{"/check/lock/-?name=a%2Fb+c", 200, `"a/b c" is held by`},
		{"/check/lock/-", 503, "is free"},
		{"/check/lock/orders?name=other", 200, "orders is held"},
		{"/check/lock/orders/", 404, "not found"},
		{"/check/schedule/nightly/a/b", 404, `job "a/b" of schedule "nightly" not found`},
		{"/api/v1/schedules/nightly/jobs/a/b/runs", 404, `job \"a/b\" of schedule \"nightly\" not found`},
		{"/api/v1/locks/a/b%20c", 200, `{"name":"a/b c",`},
		{"/api/v1/flush/a/b/parked", 200, "[]\n"},
		{"/check/lock/x:lk-line", 400, "are reserved"},
		{"/check/schedule/nightly", 503, "NO PROCESS: no scheduler is running nightly"},
		{"/check/schedule/nightly/report", 503, "NO PROCESS: "},
		{"/check/schedule/nightly/nope", 404, `job "nope" of schedule "nightly" not found in Redis`},
		{"/check/schedule/nope", 404, `schedule "nope" not found`},
		{"/check/flush/players", 503, "NO ACTIVE PROCESS: 1 key pending"},
		{"/check/flush/players?max_age=-1s", 400, "must be a duration such as 90s"},
		{"/check/?strict=x", 400, `strict="x": must be true or false`},
		{"/check/flush/nope", 404, `flush job "nope" not found`},
		{"/api/v1/status", 200, `{"state":"NO PROCESS","states":[{`},
		{"/api/v1/locks", 200, `[{"name":"a/b c","holder":{"label":"web-1",`},
		{"/api/v1/locks?match=zz*", 200, "[]\n"},
		{"/api/v1/locks?limit=0", 400, `{"error":"limit=\"0\": must be a number from 1 to 10000"}`},
		{"/api/v1/locks/orders", 200, `"waiting":0,"waiters":[]}`},
		{"/api/v1/schedules", 200, `[{"schedule":"nightly",`},
		{"/api/v1/schedules/nightly", 200, `{"schedule":"nightly",`},
		{"/api/v1/schedules/nightly/jobs/report/runs", 200, `"error":"<script>"}]`},
		{"/api/v1/schedules/nightly/jobs/report/runs?runs=1", 200, "[{"},
		{"/api/v1/schedules/nightly/jobs/nope/runs", 404, `job \"nope\" of schedule \"nightly\" not found`},
		{"/api/v1/flush", 200, `[{"job":"players",`},
		{"/api/v1/flush/players", 200, `{"job":"players",`},
		{"/api/v1/flush/players/parked", 200, "[]\n"},
		{"/api/v1/flush/%7Bx/parked", 404, "job name"},
		{"/metrics", 404, "not found"},
		{"/nope", 404, "not found"},
	} {
		t.Run(tt.url, func(t *testing.T) {
			code, body := s.request("GET", baseURL+tt.url)
			assert.Equal(t, code, tt.code, body)
			assert.Contains(t, body, tt.want)
		})
	}

	code, _ := s.request("POST", baseURL+"/api/v1/status")
	assert.Equal(t, code, http.StatusMethodNotAllowed, "POST to a read-only route")
	code, _ = s.request("POST", baseURL+"/api/v1/status", "Sec-Fetch-Site", "cross-site")
	assert.Equal(t, code, http.StatusForbidden, "cross-site POST")

	// During an outage, health checks fail, but the API serves the last known state.
	s.redis.Kill()
	redistest.WaitFor(t, "the checks report that Redis is down", func() bool {
		ready, _ := s.request("GET", baseURL+"/readyz")
		lock, text := s.request("GET", baseURL+"/check/lock/orders")
		return ready == 503 && lock == 503 && strings.HasPrefix(text, "NO ANSWER FROM REDIS since 20")
	})
	code, body := s.request("GET", baseURL+"/api/v1/flush/players")
	assert.Equal(t, code, http.StatusOK)
	assert.Contains(t, body, `"dirty":1`)
}

func TestPagesAvoidMisleadingLabels(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.addJob("report", "cron 30 2 * * * UTC")
	s.redis.Do(t, "RPUSH", "lockkeeper:schedule:{nightly/report}:runs",
		"9 tick 1000 41000000 42000000 ok web-1", "8 tick 1000 1000000 2000000 failed web-1")
	s.addJob("sync", "every 1h30m0s")
	s.redis.Do(t, "ACL", "SETUSER", "default", "-scan")

	for _, tt := range []struct{ name, path, want, unwanted string }{
		{name: "retry is not late", path: "/schedules/nightly/report", want: "retry, 40s after", unwanted: "40s late"},
		{name: "interval is abbreviated", path: "/schedules/nightly/sync", want: "every 1h30m<", unwanted: "30m0s"},
		{name: "missing job is not unreadable", path: "/schedules/nightly/other", want: "NOT FOUND", unwanted: "BE READ"},
		{name: "unreadable job list is not empty", path: "/", want: "BE READ", unwanted: " found."},
		{name: "unreadable lock list is not empty", path: "/", want: "BE READ", unwanted: "locks are held"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, body := s.request("GET", "http://localhost"+tt.path)
			assert.Contains(t, body, tt.want)
			assert.NotContains(t, body, tt.unwanted)
		})
	}
}

func TestFlushJobsArePagedOnlyOnTheDashboard(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	for i := range 60 {
		s.redis.Do(t, "SET", "lockkeeper:flush:{job"+strconv.Itoa(i)+"}:epoch", "1")
	}

	second := s.open("/?flush_page=2").requireText("51–60 of 60 jobs", "50 more: list the jobs that need attention")

	assert.Equal(t, strings.Count(second.body, `<tr id="flush-`), 10)
	assert.Equal(t, strings.Count(s.open("/api/v1/status?flush_page=2&q=job1").body, `{"job":`), 60)
}

func TestPagesShowAdviceAndDoubts(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	holder, err := s.locks.Semaphore(flush.LockName("players"), 1, lockkeeper.WithTTL(time.Hour)).Try(t.Context())
	require.NoError(t, err)
	defer func() { _ = holder.Release(t.Context()) }()

	report := `{"id":"a","label":"web-1","epoch":1,"ready":true,"scans":[{"table":"views","advice":"add follow: true"}]}`
	s.redis.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")
	s.keepReporting("lockkeeper:flush:{players}:members", report)
	s.redis.Do(t, "HSET", "lockkeeper:flush:{players}:control", "meanings", `[{"mapping":"views","keys":"view:{id}"}]`)

	s.open("/flush/players").requireText("Advice for views: add follow: true")
	s.open("/flush/players").requireText("views: the last scan found no matching Redis keys")
	s.open("/").requireText("mapping views has found no Redis keys")
	for path, want := range map[string]int{
		"/check/":                          http.StatusOK,
		"/check/?strict=false":             http.StatusOK,
		"/check/?strict=true":              http.StatusServiceUnavailable,
		"/check/flush/players":             http.StatusOK,
		"/check/flush/players?strict=true": http.StatusServiceUnavailable,
	} {
		code, body := s.request(http.MethodGet, baseURL+path)
		assert.Equal(t, code, want, path, body)
	}
}

// Rejecting unknown host names prevents DNS rebinding.
func TestRequestsNeedKnownHostAndAuthentication(t *testing.T) {
	t.Parallel()
	s := newSite(t, func(cfg *web.Config) {
		cfg.Authenticate = func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Authorization") == "" {
					http.Error(w, "who are you?", http.StatusUnauthorized)
					return
				}
				next.ServeHTTP(w, r)
			})
		}
	})

	const ok, rejected = http.StatusOK, http.StatusMisdirectedRequest
	for host, want := range map[string]int{
		"localhost": ok, "localhost:7575": ok, "LOCALHOST.": ok,
		"127.0.0.1:7575": ok, "[::1]:7575": ok, "[::1]": ok,
		"locks.example.com": ok, "Locks.Example.com:443": ok,
		"evil.example.com": rejected, "localhost.example.com:7575": rejected, "127.0.0.1.example.com": rejected, "": rejected,
	} {
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/healthz", nil)
		r.Host = host
		w := httptest.NewRecorder()
		s.http.ServeHTTP(w, r)
		assert.Equal(t, w.Code, want, host)
	}

	code, _ := s.request("GET", "http://localhost/api/v1/locks")
	assert.Equal(t, code, http.StatusUnauthorized, "without a user")
	code, _ = s.request("GET", "http://localhost/api/v1/locks", "Authorization", "x")
	assert.Equal(t, code, http.StatusOK)
}

// Over plain HTTP, browsers send Origin but not Sec-Fetch-Site. Origin may differ from Host if a proxy explains it.
func TestCrossOriginActionsAreRejected(t *testing.T) {
	t.Parallel()
	s := newSite(t, func(cfg *web.Config) { cfg.Hosts = []string{"ops.test", "exact.test:8080"} })

	const direct, proxied = "Accept", "X-Forwarded-For" // an irrelevant header, and one that reveals a proxy
	for _, tt := range []struct {
		host, origin, header string
		allowed              bool
	}{
		{host: "ops.test:8080", origin: "http://ops.test:8080", header: direct, allowed: true},
		{host: "ops.test", origin: "http://ops.test:8080", header: proxied, allowed: true},
		{host: "10.0.0.5", origin: "http://10.0.0.5:8080", header: proxied, allowed: true},
		{host: "127.0.0.1:7575", origin: "http://OPS.test", header: proxied, allowed: true},
		{host: "127.0.0.1:7575", origin: "http://exact.test:8080", header: direct, allowed: true},
		{host: "exact.test", origin: "http://exact.test:8080", header: proxied, allowed: true},

		{host: "exact.test", origin: "http://exact.test:9999", header: proxied},
		{host: "ops.test", origin: "http://ops.test:9999", header: direct},
		{host: "ops.test:8080", origin: "http://ops.test:9999", header: proxied},
		{host: "ops.test:8080", origin: "http://ops.test", header: proxied},
		{host: "10.0.0.5:7575", origin: "http://ops.test", header: direct},
		{host: "ops.test", origin: "http://evil.test", header: proxied},
		{host: "ops.test", origin: "http://ops.test.evil.test", header: proxied},
		{host: "ops.test", origin: "null", header: proxied},
		{host: "127.0.0.1:7575", origin: "http://192.0.2.1", header: proxied},
		{host: "127.0.0.1:7575", origin: "http://localhost:3000", header: proxied},
		{host: "ops.test", origin: "http://ops.test:8080", header: "Sec-Fetch-Site"},
	} {
		t.Run(tt.origin+" to "+tt.host+" with "+tt.header, func(t *testing.T) {
			_, body := s.request("POST", "http://"+tt.host+"/api/v1/flush/f/now", "Origin", tt.origin, tt.header, "same-site")

			// A request that passes the origin check fails the next one, authentication.
			assert.Equal(t, strings.Contains(body, "actions require authentication"), tt.allowed, body)
			assert.Equal(t, strings.Contains(body, "cross-origin"), !tt.allowed, body)
		})
	}
}

func TestEventsStreamUntilShutdown(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	lease, err := s.locks.Mutex("orders").Try(t.Context())
	require.NoError(t, err)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- web.Serve(ctx, listener, s.http) }()

	response, err := http.Get("http://" + listener.Addr().String() + "/api/v1/events")
	require.NoError(t, err)
	defer func() { _ = response.Body.Close() }()

	lines := bufio.NewScanner(response.Body)
	next := func() (e monitor.Event) {
		t.Helper()
		for lines.Scan() {
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
				require.NoError(t, json.Unmarshal([]byte(data), &e))
				return e
			}
		}
		t.Fatalf("the stream ended (%v), want another event", lines.Err())
		return e
	}

	e := next()
	assert.Equal(t, e.Event, monitor.EventHeld)
	assert.Equal(t, e.Name, "orders")

	require.NoError(t, lease.Release(t.Context()))
	e = next()
	assert.Equal(t, e.Event, monitor.EventReleased)
	require.NotEqual(t, e.Before, nil)
	assert.Equal(t, e.Before.Label, "web-1")

	stop()
	assert.NoError(t, <-ended)
	_, _ = io.Copy(io.Discard, response.Body) // the stream has ended
}

// While Redis rejects writes, health checks fail and pages show why, but the server stays ready.
func TestChecksFailWhileRedisRejectsWrites(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.redis.Do(t, "HSET", "lockkeeper:schedule:{nightly/report}:state", "when", "cron 30 2 * * * UTC", "new", "1")
	s.redis.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")
	s.redis.Do(t, "CONFIG", "SET", "min-replicas-to-write", "1")
	if strings.Contains(s.redis.Do(t, "INFO", "server").(string), "redis_version:6.") {
		t.Skip("optional: Redis 6 lets scripts write without replicas")
	}

	for _, path := range []string{"", "flush/players", "schedule/nightly", "schedule/nightly/report", "lock/a?held=false"} {
		code, body := s.request("GET", "http://localhost/check/"+path)
		assert.Equal(t, code, http.StatusServiceUnavailable, path)
		if !strings.HasPrefix(body, monitor.StateNoWrites) {
			t.Errorf("/check/%s: got %q, want prefix %q", path, body, monitor.StateNoWrites)
		}
	}

	for _, path := range []string{"", "flush/players", "locks"} {
		code, body := s.request("GET", "http://localhost/"+path)
		assert.Equal(t, code, http.StatusOK, path)
		assert.Contains(t, body, "<title>"+monitor.StateNoWrites, path)
	}

	code, body := s.request("GET", "http://localhost/readyz")
	assert.Equal(t, code, http.StatusOK, body)
}

func TestPagesLeadWithTheStallRatherThanParkedKeys(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	holder, err := s.locks.Semaphore(flush.LockName("players"), 1, lockkeeper.WithTTL(time.Hour)).Try(t.Context())
	require.NoError(t, err)
	defer func() { _ = holder.Release(t.Context()) }()

	report := `{"id":"a","label":"web-1","epoch":1,"ready":true,"interval":1000000000}`
	s.keepReporting("lockkeeper:flush:{players}:members", report)
	s.redis.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")
	s.redis.Do(t, "ZADD", "lockkeeper:flush:{players}:dirty", strconv.FormatInt(time.Now().Add(-time.Hour).UnixMicro(), 10), "player:1")
	s.parkEntry("orders", "1", "")

	s.open("/").requireText("<title>CATCHING UP", "<b>catching up</b>", "<b>PARKED KEYS</b>")
	s.open("/flush/players").requireText("<title>CATCHING UP", "<b>PARKED KEYS</b>")
}
