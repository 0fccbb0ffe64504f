package web_test

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// markup returns text that would create an element if a page didn't escape it. The tag's name says where it came from.
func markup(source string) string { return "<x-" + source + ">" }

func TestPagesEscapeUserText(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	inAnHour := time.Now().Add(time.Hour).UnixMicro()
	pause := fmt.Sprintf(`{"by":%q,"reason":%q}`, markup("operator"), markup("pause"))

	s.takeSlots(markup("lock"), 2, markup("holder"))

	const job = "lockkeeper:schedule:{nightly/report}:"
	s.redis.Do(t, "HSET", job+"state", "when", "every 1h0m0s", "new", "1", "pause", pause)
	s.redis.Do(t, "PEXPIRE", job+"state", "7776000000")
	s.redis.Do(t, "RPUSH", job+"runs",
		"9 tick 2 4000000 5000000 failed "+markup("scheduler")+"\n"+markup("error")+"\n"+markup("output"),
		"8 tick 1 2000000 3000000 failed web-1\n"+markup("earlier-error"))

	const flushJob = "lockkeeper:flush:{players}:"
	s.takeSlots(flush.LockName("players"), 1, markup("worker"))
	s.redis.Do(t, "SET", flushJob+"epoch", "1")
	s.redis.Do(t, "HSET", flushJob+"control", "pause", pause)
	s.redis.Do(t, "HSET", flushJob+"members", "a",
		fmt.Sprintf(`%d {"id":"a","label":%q,"epoch":1,"ready":true,"trouble":%q,"scans":[{"table":"t","advice":%q}]}`,
			inAnHour, markup("worker"), markup("trouble"), markup("advice")))
	s.redis.Do(t, "HSET", flushJob+"parked", markup("key"),
		fmt.Sprintf(`1 1 1 {"table":%q,"column":%q,"reason":%q,"field":%q,"value":%q}`,
			markup("table"), markup("column"), markup("reason"), markup("field"), markup("value")))

	lockPage := s.open("/locks/" + url.PathEscape(markup("lock")))
	for name, tt := range map[string]struct {
		page    *visit
		sources string // of the text that the page has to show
	}{
		"overview":     {s.open("/"), "lock holder worker pause"},
		"locks":        {s.open("/locks"), "lock holder"},
		"lock":         {lockPage, "lock holder"},
		"confirmation": {lockPage.press("Break...", 1), "lock holder"},
		"schedule":     {s.open("/schedules/nightly"), "operator pause"},
		"job":          {s.open("/schedules/nightly/report"), "operator pause scheduler error output earlier-error"},
		"flush job":    {s.open("/flush/players"), "worker trouble advice operator pause key table column reason field value"},
		"not found":    {s.open("/flush/" + url.PathEscape(markup("path"))), "path"},
	} {
		t.Run(name, func(t *testing.T) {
			for line := range strings.Lines(tt.page.body) {
				if strings.Contains(line, "<x-") {
					t.Errorf("unescaped text in %s", line)
				}
			}
			for source := range strings.FieldsSeq(tt.sources) {
				if want := html.EscapeString(markup(source)); !strings.Contains(tt.page.body, want) {
					t.Errorf("the page doesn't show %s", want)
				}
			}
		})
	}
}

// Health checks and the API return user text verbatim, so a browser must never render them as HTML.
func TestUnescapedResponsesAreNotHTML(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.takeSlots("orders", 1, markup("holder"))
	for path, contentType := range map[string]string{
		"/check/lock/orders":   "text/plain; charset=utf-8",
		"/api/v1/locks/orders": "application/json",
	} {
		w := httptest.NewRecorder()
		s.http.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost"+path, nil))
		for header, want := range map[string]string{"Content-Type": contentType, "X-Content-Type-Options": "nosniff"} {
			assert.Equal(t, w.Header().Get(header), want, path, header)
		}
	}
}
