package web_test

import (
	"bufio"
	"context"
	"encoding/json"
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

// A site is a handler with a Redis of its own.
type site struct {
	t     *testing.T
	redis *redistest.Server
	locks *lockkeeper.Client
	http  http.Handler
}

func newSite(t *testing.T, change func(*web.Config)) *site {
	t.Helper()
	s := &site{t: t, redis: redistest.Start(t)}
	rdb := redis.NewClient(&redis.Options{Addr: s.redis.Addr(), MaxRetries: -1, DialerRetries: 1})
	var err error
	s.locks, err = lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{Label: "web-1"})
	require.NoError(t, err)
	c := monitor.NewCollector(s.locks)
	c.SetTimeout(time.Hour)
	t.Cleanup(func() { c.Close(); _ = s.locks.Close(t.Context()); _ = rdb.Close() })
	cfg := web.Config{Collector: c, Hosts: []string{"locks.example.com"}}
	if change != nil {
		change(&cfg)
	}
	s.http = web.Handler(cfg)
	return s
}

// asks sends a request and returns the answer.
func (s *site) asks(method, url string, header ...string) (int, string) {
	s.t.Helper()
	r := httptest.NewRequestWithContext(s.t.Context(), method, url, nil)
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	s.http.ServeHTTP(w, r)
	if w.Header().Get("Cache-Control") != "no-store" {
		s.t.Errorf("%s may be cached", url)
	}
	return w.Code, w.Body.String()
}

func TestPaths(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	for _, name := range []string{"orders", "a/b c"} {
		_, err := s.locks.Mutex(name).Try(t.Context())
		require.NoError(t, err)
	}
	s.redis.Do(t, "HSET", "lockkeeper:schedule:{nightly/report}:state", "when", "cron 30 2 * * * UTC", "new", "1")
	s.redis.Do(t, "PEXPIRE", "lockkeeper:schedule:{nightly/report}:state", "7776000000")
	s.redis.Do(t, "RPUSH", "lockkeeper:schedule:{nightly/report}:runs", "8 tick 1 2000000 3000000 failed web-1\n<script>")
	s.redis.Do(t, "ZADD", "lockkeeper:flush:{players}:dirty", "1", "player:1")
	const local = "http://127.0.0.1:7575"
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
		code, body := s.asks("GET", local+tt.url)
		assert.Equal(t, code, tt.code, tt.url)
		assert.Contains(t, body, tt.want, tt.url)
	}
	code, _ := s.asks("POST", local+"/api/v1/status")
	assert.Equal(t, code, http.StatusMethodNotAllowed, "a POST to a page that only shows")
	code, _ = s.asks("POST", local+"/api/v1/status", "Sec-Fetch-Site", "cross-site")
	assert.Equal(t, code, http.StatusForbidden, "a POST of another site")
	s.redis.Kill()
	redistest.WaitFor(t, "the checks know that Redis is away", func() bool {
		ready, _ := s.asks("GET", local+"/readyz")
		lock, text := s.asks("GET", local+"/check/lock/orders")
		return ready == 503 && lock == 503 && strings.HasPrefix(text, "NO ANSWER FROM REDIS since 20")
	})
	if code, body := s.asks("GET", local+"/api/v1/flush/players"); code != 200 || !strings.Contains(body, `"dirty":1`) {
		t.Errorf("the last known state: %d %s", code, body)
	}
}

// A retry is not called late, and a list that can't be read is not called empty.
func TestPageSaysWhatIsKnown(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.redis.Do(t, "HSET", "lockkeeper:schedule:{nightly/report}:state", "when", "cron 30 2 * * * UTC", "new", "1")
	s.redis.Do(t, "PEXPIRE", "lockkeeper:schedule:{nightly/report}:state", "7776000000")
	s.redis.Do(t, "RPUSH", "lockkeeper:schedule:{nightly/report}:runs", "9 tick 1000 41000000 42000000 ok web-1", "8 tick 1000 1000000 2000000 failed web-1")
	s.redis.Do(t, "HSET", "lockkeeper:schedule:{nightly/sync}:state", "when", "every 1h30m0s", "new", "1")
	s.redis.Do(t, "PEXPIRE", "lockkeeper:schedule:{nightly/sync}:state", "7776000000")
	s.redis.Do(t, "ACL", "SETUSER", "default", "-scan")
	for _, tt := range []struct{ path, has, lacks string }{
		{"/schedules/nightly/report", "retry, 40s after", "40s late"},
		{"/schedules/nightly/sync", "every 1h30m<", "30m0s"},
		{"/schedules/nightly/other", "NOT FOUND", "BE READ"},
		{"/", "BE READ", " found."},
		{"/", "BE READ", "locks are held"},
	} {
		_, body := s.asks("GET", "http://localhost"+tt.path)
		assert.Contains(t, body, tt.has, tt.path)
		assert.NotContains(t, body, tt.lacks, tt.path)
	}
}

func TestPageShowsAdvice(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	holder, err := s.locks.Semaphore(flush.LockName("players"), 1, lockkeeper.WithTTL(time.Hour)).Try(t.Context())
	require.NoError(t, err)
	defer func() { _ = holder.Release(t.Context()) }()
	report := ` {"id":"a","label":"web-1","epoch":1,"ready":true,"scans":[{"table":"views","advice":"add follow: true"}]}`
	s.redis.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")
	s.redis.Do(t, "HSET", "lockkeeper:flush:{players}:members", "a", strconv.FormatInt(time.Now().Add(time.Hour).UnixMicro(), 10)+report)
	s.open("/flush/players").shows("Advice for views: add follow: true")
}

// TestHosts: a request with a foreign host name is refused, since another site can make its name
// point here.
func TestHosts(t *testing.T) {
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
	for host, want := range map[string]int{
		"localhost": 200, "localhost:7575": 200, "LOCALHOST.": 200, "127.0.0.1:7575": 200, "[::1]:7575": 200, "[::1]": 200, "locks.example.com": 200, "Locks.Example.com:443": 200,
		"evil.example.com": 421, "localhost.example.com:7575": 421, "127.0.0.1.example.com": 421, "": 421,
	} {
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/healthz", nil)
		r.Host = host
		w := httptest.NewRecorder()
		s.http.ServeHTTP(w, r)
		assert.Equal(t, w.Code, want, host)
	}
	code, _ := s.asks("GET", "http://localhost/api/v1/locks")
	assert.Equal(t, code, http.StatusUnauthorized, "without a user")
	code, _ = s.asks("GET", "http://localhost/api/v1/locks", "Authorization", "x")
	assert.Equal(t, code, http.StatusOK)
}

// Over plain HTTP, browsers send only Origin. It counts as the server's own if a proxy explains why Host differs.
func TestOrigins(t *testing.T) {
	t.Parallel()
	s := newSite(t, func(cfg *web.Config) { cfg.Hosts = []string{"ops.test", "exact.test:8080"} })
	const direct, proxied = "Accept", "X-Forwarded-For"
	for _, tt := range []struct {
		host, origin, header string
		isOwn                bool
	}{
		{"ops.test:8080", "http://ops.test:8080", direct, true},
		{"ops.test", "http://ops.test:8080", proxied, true},
		{"10.0.0.5", "http://10.0.0.5:8080", proxied, true},
		{"127.0.0.1:7575", "http://OPS.test", proxied, true},
		{"127.0.0.1:7575", "http://exact.test:8080", direct, true},
		{"exact.test", "http://exact.test:8080", proxied, true},

		{"exact.test", "http://exact.test:9999", proxied, false},
		{"ops.test", "http://ops.test:9999", direct, false},
		{"ops.test:8080", "http://ops.test:9999", proxied, false},
		{"ops.test:8080", "http://ops.test", proxied, false},
		{"10.0.0.5:7575", "http://ops.test", direct, false},
		{"ops.test", "http://evil.test", proxied, false},
		{"ops.test", "http://ops.test.evil.test", proxied, false},
		{"ops.test", "null", proxied, false},
		{"127.0.0.1:7575", "http://192.0.2.1", proxied, false},
		{"127.0.0.1:7575", "http://localhost:3000", proxied, false},
		{"ops.test", "http://ops.test:8080", "Sec-Fetch-Site", false},
	} {
		_, body := s.asks("POST", "http://"+tt.host+"/api/v1/flush/f/now", "Origin", tt.origin, tt.header, "same-site")
		isOwn := strings.Contains(body, "actions require authentication")
		assert.Equal(t, isOwn, tt.isOwn, body)
		assert.NotEqual(t, isOwn, strings.Contains(body, "cross-origin"), body)
	}
}

// TestEvents: a browser gets changes until the server ends.
func TestEvents(t *testing.T) {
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
		t.Fatal("the stream has ended", lines.Err())
		return e
	}
	e := next()
	assert.Equal(t, e.Event, monitor.EventHeld)
	assert.Equal(t, e.Name, "orders")
	require.NoError(t, lease.Release(t.Context()))
	if e := next(); e.Event != monitor.EventReleased || e.Before == nil || e.Before.Label != "web-1" {
		t.Errorf("after the release: %+v", e)
	}
	stop()
	assert.NoError(t, <-ended)
	_, _ = io.Copy(io.Discard, response.Body) // the stream has ended
}

// TestRefusedWrites: while Redis refuses writes, the checks fail and the pages say why, but the server stays ready.
func TestRefusedWrites(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.redis.Do(t, "HSET", "lockkeeper:schedule:{nightly/report}:state", "when", "cron 30 2 * * * UTC", "new", "1")
	s.redis.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")
	s.redis.Do(t, "CONFIG", "SET", "min-replicas-to-write", "1")
	if strings.Contains(s.redis.Do(t, "INFO", "server").(string), "redis_version:6.") {
		t.Skip("optional: Redis 6 lets scripts write without replicas")
	}
	for _, path := range []string{"", "flush/players", "schedule/nightly", "schedule/nightly/report", "lock/a?held=false"} {
		code, body := s.asks("GET", "http://localhost/check/"+path)
		if code != http.StatusServiceUnavailable || !strings.HasPrefix(body, monitor.StateNoWrites) {
			t.Errorf("/check/%s: %d %s", path, code, body)
		}
	}
	for _, path := range []string{"", "flush/players", "locks"} {
		code, body := s.asks("GET", "http://localhost/"+path)
		assert.Equal(t, code, http.StatusOK, path)
		assert.Contains(t, body, "<title>"+monitor.StateNoWrites, path)
	}
	code, body := s.asks("GET", "http://localhost/readyz")
	assert.Equal(t, code, http.StatusOK, body)
}
