package web_test

import (
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestFormThatIsSentTwiceActsOnce(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	lease := s.acquireSlots("exports", 1, "a")[0]
	to, _ := url.Parse(baseURL + "/api/v1/locks/exports/break")
	form := url.Values{"token": {"once"}, "fence": {lease.Fence().String()}}

	var clicks sync.WaitGroup
	for range 4 {
		clicks.Go(func() { assert.Contains(t, s.navigate(http.MethodPost, to, form).body, "was revoked from a") })
	}
	clicks.Wait()

	assert.Equal(t, strings.Count(s.open("/api/v1/actions").body, `"action":"break"`), 1, "audit log entries")
}

func TestResultIsShownOnce(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.acquireSlots("exports", 1, "a")
	confirmation := s.open("/locks/exports").press("Break...", 1)

	page := confirmation.press("Break the lock", 1).requireText(`id="result"`)

	assert.NotContains(t, s.open(page.url.RequestURI()).body, `id="result"`, "after a reload")
	confirmation.press("Break the lock", 1).requireText(`id="result"`, "was revoked from a")
}
