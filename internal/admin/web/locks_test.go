package web_test

import (
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/web"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

var (
	formPattern  = regexp.MustCompile(`(?s)<form method="(\w+)"(?: action="([^"]*)")?[^>]*>(.*?)<button[^>]*>([^<]*)</button>`)
	inputPattern = regexp.MustCompile(`<input type="hidden" name="(\w+)" value="([^"]*)">`)
)

// A browserPage is a page as loaded by a user with the act role.
type browserPage struct {
	*site
	url  *url.URL
	body string
}

// navigate sends a request as a browser would, and follows redirects.
func (s *site) navigate(method string, to *url.URL, form url.Values) *browserPage {
	r := httptest.NewRequestWithContext(s.t.Context(), method, to.String(), strings.NewReader(form.Encode()))
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")

	w := httptest.NewRecorder()
	s.http.ServeHTTP(w, web.WithUser(r, "ann", true))
	if next, err := to.Parse(w.Header().Get("Location")); w.Code == http.StatusSeeOther && err == nil {
		next.Fragment = "" // browsers don't send it
		return s.navigate(http.MethodGet, next, nil)
	}
	return &browserPage{site: s, url: to, body: w.Body.String()}
}

func (s *site) open(path string) *browserPage {
	to, _ := url.Parse(baseURL + path)
	return s.navigate(http.MethodGet, to, nil)
}

// press submits the form of the nth button with this label, counting from 1.
func (p *browserPage) press(name string, nth int) *browserPage {
	p.t.Helper()
	for _, form := range formPattern.FindAllStringSubmatch(p.body, -1) {
		method, action, inputs, label := form[1], form[2], form[3], form[4]
		if label != name {
			continue
		}
		if nth--; nth > 0 {
			continue
		}

		values := url.Values{}
		for _, input := range inputPattern.FindAllStringSubmatch(inputs, -1) {
			values.Set(input[1], html.UnescapeString(input[2]))
		}
		to, _ := p.url.Parse(html.UnescapeString(action))
		if method == "post" {
			return p.navigate(http.MethodPost, to, values)
		}
		to.RawQuery = values.Encode()
		return p.navigate(http.MethodGet, to, nil)
	}
	p.t.Fatalf("no button %q in %s", name, p.body)
	return nil
}

func (p *browserPage) requireText(texts ...string) *browserPage {
	p.t.Helper()
	for _, text := range texts {
		require.Contains(p.t, p.body, text, p.url)
	}
	return p
}

func (s *site) acquireSlots(name string, slots int, labels ...string) (leases []*lockkeeper.Lease) {
	s.t.Helper()
	for _, label := range labels {
		semaphore := s.locks.Semaphore(name, slots, lockkeeper.WithLabel(label), lockkeeper.WithTTL(time.Hour))
		lease, err := semaphore.Try(s.t.Context())
		require.NoError(s.t, err)
		leases = append(leases, lease)
	}
	return leases
}

func TestPagesListSemaphoreHolders(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	leases := s.acquireSlots("exports", 5, "a", "<b>", "c")
	_, err := leases[2].Pass(t.Context(), time.Hour)
	require.NoError(t, err)
	s.acquireSlots("{many}:x", 200, slices.Repeat([]string{"m"}, 102)...) // two more than a lock's page lists

	for _, path := range []string{"/", "/locks"} {
		s.open(path).requireText("&lt;b&gt; <small>slot #1 in a semaphore of 5</small>", "and 97 more",
			"a ticket from c <small>slot #2 in a semaphore of 5</small> <small>(not adopted yet)</small>")
	}
	s.open("/locks/exports").requireText("&lt;b&gt;<small>fencing token "+leases[1].Fence().String(),
		"1<small>semaphore of 5</small>", "unless a process adopts the ticket")
	s.open("/locks/{many}:x").requireText("these 100 holders and 2 more")
	s.open("/check/lock/exports").requireText("exports is held by 3 holders (a, <b>, a ticket from c)")
	s.open("/api/v1/locks/exports").requireText(`"holder":{"label":"a",`, `"slots":5,"slot":1}`, `"group_fence":"`)
	s.open("/api/v1/status").requireText(`"locks":{"held":2,"waiting":0,`)

	_, body := s.request(http.MethodGet, baseURL+"/locks/exports")
	assert.NotContains(t, body, "Break", "buttons require the act role")
}

func TestBreakButtonsRevokeOneOrAllHolders(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	leases := s.acquireSlots("jobs/x", 5, "a", "b", "c", "d")

	page := s.open("/locks/-?name=jobs%2Fx")
	page.press("Break...", 2).requireText("Revoke jobs/x from b (slot #1 in a semaphore of 5)?", "The other holders keep the lock.").
		press("Break this lease", 1).requireText("was revoked from b (slot #1 in a semaphore of 5, ", "3 holders (a, c, d) now hold it")

	// The page is out of date now, and another holder has the slot.
	s.acquireSlots("jobs/x", 5, "e")
	page.press("Break...", 2).requireText("that you selected has ended")

	const path = "/api/v1/locks/-/break?name=jobs%2Fx"
	s.open(path).requireText("has 4 holders.", "choose one of them")
	q, err := s.locks.Queue(t.Context(), "jobs/x", 0)
	require.NoError(t, err)
	for query, want := range map[string]string{
		"&fence=" + q.Holder.Fence.String():             "refers to all holders",
		"&all=true&fence=" + leases[0].Fence().String(): "does not refer to all holders",
		"&all=yes&fence=" + q.Holder.Fence.String():     "must be true or false",
	} {
		to, _ := page.url.Parse(path + query)
		s.navigate(http.MethodPost, to, nil).requireText(want)
	}

	page.press("Break all...", 1).requireText("from all its holders?", "4 holders (a, e, c and more)").
		press("Break all leases", 1).requireText("was revoked from 4 holders", "the lock is now free")
}

func TestPagesShowLostLocks(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	for _, name := range []string{"a", "b", "c", "d"} {
		s.redis.Do(t, "SET", "lockkeeper:"+name, "lk1:lost.owner:7:1:", "PX", "3600000") // see lua/lost.lua
	}

	for _, path := range []string{"/", "/locks"} {
		s.open(path).requireText("LOCK LOST", "several locks are closed (a, b, c and more)", `href="./locks/d"`)
	}
	s.open("/api/v1/status").requireText(`"state":"LOCK LOST"`, `"locks":{"held":0,"waiting":0,"list":[]}`)
	assert.Equal(t, s.open("/api/v1/locks").body, "[]\n", "like ls, the API lists only held locks")
	code, _ := s.request(http.MethodGet, baseURL+"/check/")
	assert.Equal(t, code, http.StatusOK)

	_, readOnly := s.request(http.MethodGet, baseURL+"/locks/a")
	assert.NotContains(t, readOnly, "Reopen...")
	assert.Contains(t, readOnly, "lockkeeper break")

	page := s.open("/locks/a")
	page.press("Reopen...", 1).press("Reopen the lock", 1).requireText("a was reopened")
	s.acquireSlots("a", 1, "next")
	page.press("Reopen...", 1).requireText("that you selected has ended")
}

func TestPagesOfForeignLocks(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.redis.Do(t, "HSET", "{order/7}", "51355f03-7a1c-4d0e-9b6a-0c2f4e8d1a77:57", "1")
	s.redis.Do(t, "SET", "job-lock:default:report", "ADDED:2020-01-02T03:04:05.006Z@web-3")
	s.redis.Do(t, "SET", "lock:job", "hunter2")

	s.open("/").requireText("No Lockkeeper locks are held", `href="./locks?foreign=true"`)
	s.open("/locks").requireText("No locks are held", `href="./locks?foreign=true"`)
	s.open("/locks?foreign=true").requireText("2 locks are held by other libraries",
		"Redisson client 51355f03, thread 57", "ShedLock web-3",
		`href="./locks/-?foreign=true&amp;name=%7Border%2F7%7D"`, "search by key prefix")
	s.open("/locks/-?foreign=true&name=%7Border%2F7%7D").requireText("is held by Redisson client 51355f03, thread 57")
	s.redis.Do(t, "SET", `lock:App\Jobs[1]`, "token")
	s.open("/locks?foreign=true&match=" + url.QueryEscape(`lock:App\Jobs[*`)).requireText("1 lock from another library matches")
	s.open("/locks/job-lock:default:report?foreign=true").requireText("ShedLock web-3", "Held for")
	s.open("/api/v1/locks?foreign=true").requireText(`"library":"Redisson"`, `"since":"2020-01-02T03:04:05.006Z"`)

	for _, path := range []string{
		"/locks?match=lock:*&", "/locks/lock:job?", "/api/v1/locks?match=lock:*&", "/api/v1/locks/lock:job?",
	} {
		v := s.open(path + "foreign=true").requireText("lock:job")
		assert.NotContains(t, v.body, "hunter2", "the key's value must stay hidden", path)
	}

	// A read-only user can't list the names of arbitrary keys.
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, baseURL+"/locks?foreign=true&match=lock:*", nil)
	s.http.ServeHTTP(w, web.WithUser(r, "bob", false))
	body := w.Body.String()
	assert.NotContains(t, body, "lock:job")
	assert.Contains(t, body, "requires the act role")

	// A raw key's page has no buttons, because they would treat the key as a lock name.
	s.acquireSlots("exports", 3, "a", "b")
	v := s.open("/locks/lockkeeper:exports?foreign=true").requireText("semaphore of 3")
	assert.NotContains(t, v.body, "Break")

	s.redis.Do(t, "SET", "lockkeeper:shared", "ADDED:2020-01-02T03:04:05.006Z@web-4")
	s.open("/locks?match=s*").requireText("ShedLock web-4")
	s.open("/locks/shared").requireText("ShedLock web-4")
}
