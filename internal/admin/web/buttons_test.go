package web_test

import (
	"net/http"
	"strings"
	"testing"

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
	assert.NotContains(t, readOnly, "<button>Retry")
	page := s.open("/flush/players")
	assert.Equal(t, strings.Count(page.body, "<button>Retry...<"), 1, "in-doubt entries and summaries get no button")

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
