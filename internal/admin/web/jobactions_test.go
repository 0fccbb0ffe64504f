package web_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/admin/web"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestCancelButtonCancelsOnlyTheTriggerShown(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.addJob("db/backup", "cron 30 2 * * * UTC")
	observer, err := schedule.NewObserver(s.locks, "nightly", "db/backup")
	require.NoError(t, err)
	trigger := func(user string) {
		_, err := observer.Trigger(t.Context(), "db/backup", schedule.Request{By: user})
		require.NoError(t, err)
	}
	trigger("bob")
	outdated := s.open("/schedules/nightly/-?job=db%2Fbackup").requireText("triggered by bob")
	trigger("eve")

	current := outdated.press("Cancel trigger", 1).requireText("by eve, so nothing was canceled")
	done := current.press("Cancel trigger", 1).requireText("canceled the run of db/backup", "by eve")

	assert.NotContains(t, done.body, "Cancel trigger")
	s.open("/api/v1/actions").requireText(`"ann","action":"schedule trigger --cancel","target":"nightly/db/backup","ok":true`)
}

func TestRepeatedCancelReportsTheCancellation(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.addJob("report", "cron 30 2 * * * UTC")
	observer, err := schedule.NewObserver(s.locks, "nightly", "report")
	require.NoError(t, err)
	_, err = observer.Trigger(t.Context(), "report", schedule.Request{By: "bob"})
	require.NoError(t, err)
	const path = "/schedules/nightly/-?job=report"
	first, second, third := s.open(path), s.open(path), s.open(path)
	first.press("Cancel trigger", 1).requireText("canceled the run of report")

	second.press("Cancel trigger", 1).requireText("that run of report was already canceled")

	_, err = observer.Trigger(t.Context(), "report", schedule.Request{By: "eve"})
	require.NoError(t, err)
	third.press("Cancel trigger", 1).requireText("was already canceled", "by eve, and that run will still start",
		"to cancel it: &#34;Cancel trigger&#34; on the job&#39;s page")
}

func TestOneOfConcurrentPausesIsSaved(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ name, path, key string }{
		{name: "scheduled job", path: "schedules/nightly/jobs/report", key: "lockkeeper:schedule:{nightly/report}:state"},
		{name: "flush job", path: "flush/players", key: "lockkeeper:flush:{players}:control"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newSite(t, nil)
			s.addJob("report", "cron 30 2 * * * UTC")
			s.redis.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")

			var requests sync.WaitGroup
			var saved atomic.Int32
			for i := range 4 {
				requests.Go(func() {
					reason := "reason-" + strconv.Itoa(i)
					r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, baseURL+"/api/v1/"+tt.path+"/pause?reason="+reason, nil)
					w := httptest.NewRecorder()
					s.http.ServeHTTP(w, web.WithUser(r, "ann", true))

					assert.Equal(t, w.Code, http.StatusOK, "a script may repeat a pause")
					if !strings.Contains(w.Body.String(), "your reason was not saved") {
						saved.Add(1)
						assert.Contains(t, s.redis.Do(t, "HGET", tt.key, "pause").(string), reason)
					}
				})
			}
			requests.Wait()

			assert.Equal(t, saved.Load(), 1)
		})
	}
}

func TestCancelRejectsInvalidTriggerTime(t *testing.T) {
	t.Parallel()
	to, err := url.Parse(baseURL + "/api/v1/schedules/nightly/jobs/report/cancel-trigger")
	require.NoError(t, err)

	page := newSite(t, nil).navigate(http.MethodPost, to, url.Values{"triggered_at": {"now"}})

	page.requireText("must be the time in")
}
