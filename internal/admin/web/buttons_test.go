package web_test

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// inDoubt is the stored reason that marks an entry as in doubt.
const inDoubt = `,"reason":"it was on its way when Redis or the database went back in time, ` +
	`and may be written already: retry or drop it"`

func TestRetryButtonRetriesOnlyItsEntry(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.parkEntry("orders", "1", "")
	s.parkEntry("orders", "2", inDoubt)
	s.parkEntry("orders", "3", `,"unlisted":500`)

	_, readOnly := s.request(http.MethodGet, baseURL+"/flush/players")
	assert.NotContains(t, readOnly, ">Retry")
	page := s.open("/flush/players")
	assert.Equal(t, strings.Count(page.body, `">Retry...<`), 1, "in-doubt entries and summaries get no button")

	confirmation := page.press("Retry...", 1).requireText("orders entry 1", "1 parked entry may overwrite")
	assert.Len(t, s.popRetries(), 0, "before the confirmation")
	confirmation.press("Retry", 1).requireText("1 entry queued for retry")

	assert.SliceEqual(t, s.popRetries(), []string{"orders entry 1"})
	s.open("/").requireText("flush parked retry", "orders entry 1")
}

func TestOutdatedRetryButtonRetriesNothingElse(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.parkEntry("orders", "1", "")
	s.redis.Do(t, "HSET", "lockkeeper:flush:{players}:parked", "orders", `1 1 1 {"reason":"wrong type"}`)
	page := s.open("/flush/players")

	s.redis.Do(t, "HDEL", "lockkeeper:flush:{players}:parked", "orders")
	page.press("Retry", 1).requireText("no matching parked keys")

	confirmation := page.press("Retry...", 1)
	s.parkEntry("orders", "1", inDoubt)
	confirmation.press("Retry", 1).requireText("skipped 1 in-doubt entry")

	assert.Len(t, s.popRetries(), 0)
}

func TestParkedKeysAreListedOldestFirst(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		parked int
		want   []string
	}{
		{name: "all", parked: 8, want: []string{"Oldest first."}},
		{name: "the oldest", parked: 1000, want: []string{"Showing 100 of 1,000. Oldest first.", `"parked-age1000"`}},
		{name: "sample", parked: 1200, want: []string{"Showing 100 of 1,200.", "This is a sample"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newSite(t, nil)
			s.redis.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")
			for age := 1; age <= tt.parked; age++ {
				record := fmt.Sprintf(`%[1]d %[1]d %[1]d {"reason":"wrong type"}`, 1000*(2000-age))
				s.redis.Do(t, "HSET", "lockkeeper:flush:{players}:parked", fmt.Sprintf("age%04d", age), record)
			}

			page := s.open("/flush/players")

			rows := regexp.MustCompile(`"parked-age\d+"`).FindAllString(page.body, -1)
			assert.Len(t, rows, min(tt.parked, 100))
			slices.Reverse(rows)
			assert.True(t, slices.IsSorted(rows), "ages must increase from the bottom", rows)
			for _, want := range tt.want {
				assert.Contains(t, page.body, want)
			}
		})
	}
}

func TestRowButtonsAskBeforeTheyStartWork(t *testing.T) {
	t.Parallel()
	const (
		jobState     = "lockkeeper:schedule:{nightly/report}:state"
		flushControl = "lockkeeper:flush:{players}:control"
	)

	for _, tt := range []struct {
		name, button string
		nth          int
		question     string
		key, field   string // the hash field that the action adds or deletes
	}{
		{name: "run", button: "Run now", nth: 1, question: "Run nightly/report now?", key: jobState, field: "trigger"},
		{name: "resume job", button: "Resume", nth: 1, question: "Resume nightly/report?", key: jobState, field: "pause"},
		{name: "resume flush", button: "Resume", nth: 2, question: "Resume players?", key: flushControl, field: "pause"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, nil)
			pause := fmt.Sprintf(`{"by":"bob","reason":"<disk>","since":%q}`, time.Now().Format(time.RFC3339))
			s.addJob("report", "every 1h0m0s")
			s.keepReporting("lockkeeper:schedule:{nightly}:members", `{"label":"web-1"}`)
			s.redis.Do(t, "HSET", jobState, "pause", pause)
			s.redis.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")
			s.redis.Do(t, "HSET", flushControl, "pause", pause)
			before := s.redis.Do(t, "HEXISTS", tt.key, tt.field)

			confirmation := s.open("/").press(tt.button+"...", tt.nth)

			confirmation.requireText("<h1>"+tt.question, "It was paused by bob", "&lt;disk&gt;")
			assert.Equal(t, s.redis.Do(t, "HEXISTS", tt.key, tt.field), before, "before the confirmation")

			done := confirmation.press(tt.button, 1)

			assert.NotEqual(t, s.redis.Do(t, "HEXISTS", tt.key, tt.field), before, "after the confirmation")
			assert.Equal(t, done.url.Path, "/")
		})
	}
}

func TestConfirmationOfUnknownJobHasNoButton(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)

	for _, action := range []string{"schedules/a/jobs/b/trigger", "schedules/a/jobs/b/resume", "flush/a/resume"} {
		assert.NotContains(t, s.open("/api/v1/"+action).requireText("not found in Redis").body, "<button>")
	}
}
