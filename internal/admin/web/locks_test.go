package web_test

import (
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/web"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

var (
	formPattern  = regexp.MustCompile(`(?s)<form method="(\w+)"(?: action="([^"]*)")?>(.*?)<button>([^<]*)</button>`)
	inputPattern = regexp.MustCompile(`<input type="hidden" name="(\w+)" value="([^"]*)">`)
)

// A visit is a page in the browser of a user who may act.
type visit struct {
	*site
	url  *url.URL
	body string
}

func (s *site) visit(method string, to *url.URL, form url.Values) *visit {
	r := httptest.NewRequestWithContext(s.t.Context(), method, to.String(), strings.NewReader(form.Encode()))
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	s.http.ServeHTTP(w, web.WithUser(r, "ann", true))
	if next, err := to.Parse(w.Header().Get("Location")); w.Code == http.StatusSeeOther && err == nil {
		return s.visit(http.MethodGet, next, nil)
	}
	return &visit{s, to, w.Body.String()}
}

func (s *site) open(path string) *visit {
	to, _ := url.Parse("http://127.0.0.1:7575" + path)
	return s.visit(http.MethodGet, to, nil)
}

// press sends the form of the nth button with this name.
func (v *visit) press(name string, nth int) *visit {
	v.t.Helper()
	for _, form := range formPattern.FindAllStringSubmatch(v.body, -1) {
		if form[4] != name {
			continue
		}
		if nth--; nth > 0 {
			continue
		}
		values := url.Values{}
		for _, input := range inputPattern.FindAllStringSubmatch(form[3], -1) {
			values.Set(input[1], html.UnescapeString(input[2]))
		}
		to, _ := v.url.Parse(html.UnescapeString(form[2]))
		if form[1] == "post" {
			return v.visit(http.MethodPost, to, values)
		}
		to.RawQuery = values.Encode()
		return v.visit(http.MethodGet, to, nil)
	}
	v.t.Fatalf("no button %q in %s", name, v.body)
	return nil
}

func (v *visit) shows(texts ...string) *visit {
	v.t.Helper()
	for _, text := range texts {
		if !strings.Contains(v.body, text) {
			v.t.Fatalf("%s lacks %q:\n%s", v.url, text, v.body)
		}
	}
	return v
}

func (s *site) takeSlots(name string, slots int, labels ...string) (leases []*lockkeeper.Lease) {
	s.t.Helper()
	for _, label := range labels {
		lease, err := s.locks.Semaphore(name, slots, lockkeeper.WithLabel(label), lockkeeper.WithTTL(time.Hour)).Try(s.t.Context())
		require.NoError(s.t, err)
		leases = append(leases, lease)
	}
	return leases
}

func TestPagesOfSeveralHolders(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	leases := s.takeSlots("exports", 5, "a", "<b>", "c")
	_, err := leases[2].Pass(t.Context(), time.Hour)
	require.NoError(t, err)
	s.takeSlots("{many}:x", 200, strings.Fields(strings.Repeat("m ", 102))...)
	for _, path := range []string{"/", "/locks"} {
		s.open(path).shows("&lt;b&gt; <small>slot 1 of 5</small>", "a ticket from c <small>slot 2 of 5</small> <small>(not adopted yet)</small>", "and 97 more")
	}
	s.open("/locks/exports").shows("&lt;b&gt;<small>fencing token "+leases[1].Fence().String(), "1<small>semaphore of 5</small>", "unless a process adopts the ticket")
	s.open("/locks/{many}:x").shows("these 100 holders and 2 more")
	s.open("/check/lock/exports").shows("exports is held by 3 holders (a, <b>, a ticket from c)")
	s.open("/api/v1/locks/exports").shows(`"holder":{"label":"a",`, `"slots":5,"slot":1}`, `"group_fence":"`)
	s.open("/api/v1/status").shows(`"locks":{"held":2,"waiting":0,`)
	_, body := s.asks(http.MethodGet, "http://127.0.0.1:7575/locks/exports")
	assert.NotContains(t, body, "Break", "a user who may not act has a button")
}

func TestBreakButtonsOfSeveralHolders(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	leases := s.takeSlots("jobs/x", 5, "a", "b", "c", "d")
	page := s.open("/locks/-?name=jobs%2Fx")
	page.press("Break...", 2).shows("Revoke jobs/x from b (slot 1 of 5)?", "The other holders keep the lock.").
		press("Break this lease", 1).shows("was revoked from b (slot 1 of 5, ", "3 holders (a, c, d) now hold it")

	// The page is out of date now, and another holder has the slot.
	s.takeSlots("jobs/x", 5, "e")
	page.press("Break...", 2).shows("that you selected has ended")

	const path = "/api/v1/locks/-/break?name=jobs%2Fx"
	s.open(path).shows("has 4 holders.", "choose one of them")
	q, err := s.locks.Queue(t.Context(), "jobs/x", 0)
	require.NoError(t, err)
	for query, want := range map[string]string{
		"&fence=" + q.Holder.Fence.String():             "refers to all holders",
		"&all=true&fence=" + leases[0].Fence().String(): "does not refer to all holders",
		"&all=yes&fence=" + q.Holder.Fence.String():     "must be true or false",
	} {
		to, _ := page.url.Parse(path + query)
		s.visit(http.MethodPost, to, nil).shows(want)
	}
	page.press("Break all...", 1).shows("from all its holders?", "4 holders (a, e, c and more)").
		press("Break all leases", 1).shows("was revoked from 4 holders", "the lock is now free")
}

func TestPagesOfForeignLocks(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.redis.Do(t, "HSET", "{order/7}", "51355f03-7a1c-4d0e-9b6a-0c2f4e8d1a77:57", "1")
	s.redis.Do(t, "SET", "job-lock:default:report", "ADDED:2020-01-02T03:04:05.006Z@web-3")
	s.redis.Do(t, "SET", "lock:job", "hunter2")
	s.open("/").shows("No Lockkeeper locks are held", `href="./locks?foreign=true"`)
	s.open("/locks").shows("No locks are held", `href="./locks?foreign=true"`)
	s.open("/locks?foreign=true").shows("2 locks are held by other libraries", "Redisson client 51355f03, thread 57", "ShedLock web-3",
		`href="./locks/-?foreign=true&amp;name=%7Border%2F7%7D"`, "search by key prefix")
	s.open("/locks/-?foreign=true&name=%7Border%2F7%7D").shows("is held by Redisson client 51355f03, thread 57")
	s.open("/locks/job-lock:default:report?foreign=true").shows("ShedLock web-3", "Held for")
	s.open("/api/v1/locks?foreign=true").shows(`"library":"Redisson"`, `"since":"2020-01-02T03:04:05.006Z"`)
	for _, path := range []string{"/locks?match=lock:*&", "/locks/lock:job?", "/api/v1/locks?match=lock:*&", "/api/v1/locks/lock:job?"} {
		v := s.open(path + "foreign=true").shows("lock:job")
		assert.NotContains(t, v.body, "hunter2", path)
	}

	// A user who may only look can't list the names of other keys.
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1:7575/locks?foreign=true&match=lock:*", nil)
	s.http.ServeHTTP(w, web.WithUser(r, "bob", false))
	body := w.Body.String()
	assert.NotContains(t, body, "lock:job")
	assert.Contains(t, body, "requires the act role")

	// A button would take the key for a name.
	s.takeSlots("exports", 3, "a", "b")
	v := s.open("/locks/lockkeeper:exports?foreign=true").shows("semaphore of 3")
	assert.NotContains(t, v.body, "Break", "the page of a key has a button")
	s.redis.Do(t, "SET", "lockkeeper:shared", "ADDED:2020-01-02T03:04:05.006Z@web-4")
	s.open("/locks?match=s*").shows("ShedLock web-4")
	s.open("/locks/shared").shows("ShedLock web-4")
}
