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
	"github.com/lockkeeper/lockkeeper/internal/web"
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
		if err != nil {
			s.t.Fatal(err)
		}
		leases = append(leases, lease)
	}
	return leases
}

func TestPagesOfSeveralHolders(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	leases := s.takeSlots("exports", 5, "a", "<b>", "c")
	if _, err := leases[2].Pass(t.Context(), time.Hour); err != nil {
		t.Fatal(err)
	}
	s.takeSlots("{many}:x", 200, strings.Fields(strings.Repeat("m ", 102))...)
	for _, path := range []string{"/", "/locks"} {
		s.open(path).shows("&lt;b&gt; <small>slot 1 of 5</small>", "a ticket from c <small>slot 2 of 5</small> <small>(not adopted yet)</small>", "and 97 more")
	}
	s.open("/locks/exports").shows("&lt;b&gt;<small>fence "+leases[1].Fence().String(), "1<small>semaphore of 5</small>", "unless a process adopts the ticket")
	s.open("/locks/{many}:x").shows("These are the first 100, and 2 more")
	s.open("/check/lock/exports").shows("exports is held by 3 holders (a, <b>, a ticket from c)")
	s.open("/api/v1/locks/exports").shows(`"holder":{"label":"a",`, `"slots":5,"slot":1}`, `"group_fence":"`)
	s.open("/api/v1/status").shows(`"locks":{"held":2,"waiting":0,`)
	if _, body := s.asks(http.MethodGet, "http://127.0.0.1:7575/locks/exports"); strings.Contains(body, "Break") {
		t.Error("a user who may not act has a button")
	}
}

func TestBreakButtonsOfSeveralHolders(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	leases := s.takeSlots("jobs/x", 5, "a", "b", "c", "d")
	page := s.open("/locks/-?name=jobs%2Fx")
	page.press("Break...", 2).shows("away from b (slot 1 of 5)?", "The other holders keep the lock.").
		press("Break this hold", 1).shows("is taken from b (slot 1 of 5, ", "3 holders (a, c, d) have it now")

	// The page is out of date now, and another holder has the slot.
	s.takeSlots("jobs/x", 5, "e")
	page.press("Break...", 2).shows("that you saw has ended")

	const path = "/api/v1/locks/-/break?name=jobs%2Fx"
	s.open(path).shows("has 4 holders.", "choose one of them")
	q, err := s.locks.Queue(t.Context(), "jobs/x", 0)
	if err != nil {
		t.Fatal(err)
	}
	for query, want := range map[string]string{
		"&fence=" + q.Holder.Fence.String():             "stands for all holders",
		"&all=true&fence=" + leases[0].Fence().String(): "does not stand for all holders",
		"&all=yes&fence=" + q.Holder.Fence.String():     "write true or false",
	} {
		to, _ := page.url.Parse(path + query)
		s.visit(http.MethodPost, to, nil).shows(want)
	}
	page.press("Break all...", 1).shows("away from all its holders?", "4 holders (a, e, c and more)").
		press("Break all holds", 1).shows("is taken from 4 holders", "so it is free")
}
