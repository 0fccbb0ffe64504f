package web_test

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// markup returns text that would create an element if a page didn't escape it. The tag's name says where it came from.
func markup(source string) string { return "<x-" + source + ">" }

func TestPagesEscapeUserText(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	pause := fmt.Sprintf(`{"by":%q,"reason":%q}`, markup("operator"), markup("pause"))

	s.acquireSlots(markup("lock"), 2, markup("holder"))

	const job = "lockkeeper:schedule:{nightly/report}:"
	s.redis.Do(t, "HSET", job+"state", "when", "every 1h0m0s", "new", "1", "pause", pause)
	s.redis.Do(t, "PEXPIRE", job+"state", jobStateTTL)
	s.redis.Do(t, "RPUSH", job+"runs",
		"9 tick 2 4000000 5000000 failed "+markup("scheduler")+"\n"+markup("error")+"\n"+markup("output"),
		"8 tick 1 2000000 3000000 failed web-1\n"+markup("earlier-error"))

	const flushJob = "lockkeeper:flush:{players}:"
	s.acquireSlots(flush.LockName("players"), 1, markup("worker"))
	s.redis.Do(t, "SET", flushJob+"epoch", "1")
	s.redis.Do(t, "HSET", flushJob+"control", "pause", pause)
	s.keepReporting(flushJob+"members",
		fmt.Sprintf(`{"id":"a","label":%q,"epoch":1,"ready":true,"trouble":%q,"scans":[{"table":"t","advice":%q}]}`,
			markup("worker"), markup("trouble"), markup("advice")))
	s.redis.Do(t, "HSET", flushJob+"parked", markup("key"),
		fmt.Sprintf(`1 1 1 {"table":%q,"column":%q,"reason":%q,"field":%q,"value":%q}`,
			markup("table"), markup("column"), markup("reason"), markup("field"), markup("value")))

	lockPage := s.open("/locks/" + url.PathEscape(markup("lock")))
	for name, tt := range map[string]struct {
		page    *browserPage
		sources []string // of the text that the page must show
	}{
		"overview":     {page: s.open("/"), sources: []string{"lock", "holder", "worker", "pause"}},
		"filter":       {page: s.open("/?q=" + markup("filter")), sources: []string{"filter"}},
		"locks":        {page: s.open("/locks"), sources: []string{"lock", "holder"}},
		"lock":         {page: lockPage, sources: []string{"lock", "holder"}},
		"confirmation": {page: lockPage.press("Break...", 1), sources: []string{"lock", "holder"}},
		"schedule":     {page: s.open("/schedules/nightly"), sources: []string{"operator", "pause"}},
		"job": {page: s.open("/schedules/nightly/report"), sources: []string{
			"operator", "pause", "scheduler", "error", "output", "earlier-error",
		}},
		"flush job": {page: s.open("/flush/players"), sources: []string{
			"worker", "trouble", "advice", "operator", "pause", "key", "table", "column", "reason", "field", "value",
		}},
		"not found": {page: s.open("/flush/" + url.PathEscape(markup("path"))), sources: []string{"path"}},
	} {
		t.Run(name, func(t *testing.T) {
			for line := range strings.Lines(tt.page.body) {
				assert.NotContains(t, line, "<x-", "unescaped text")
			}
			for _, source := range tt.sources {
				assert.Contains(t, tt.page.body, html.EscapeString(markup(source)))
			}
		})
	}
}

// Health checks and the API return user text verbatim, so a browser must never render them as HTML.
func TestUnescapedResponsesAreNotHTML(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.acquireSlots("orders", 1, markup("holder"))
	for path, contentType := range map[string]string{
		"/check/lock/orders":   "text/plain; charset=utf-8",
		"/api/v1/locks/orders": "application/json",
	} {
		w := httptest.NewRecorder()
		s.http.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost"+path, nil))

		assert.Equal(t, w.Header().Get("Content-Type"), contentType, path)
		assert.Equal(t, w.Header().Get("X-Content-Type-Options"), "nosniff", path)
	}
}
