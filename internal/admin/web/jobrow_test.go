package web_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/web"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// addRun adds the nth run to the history of a job in the schedule "nightly".
func (s *site) addRun(job string, n int, outcome string) {
	entry := fmt.Sprintf("%[1]d tick %[1]d %[1]d000000 %[1]d500000 %s web-1", n, outcome)
	s.redis.Do(s.t, "LPUSH", "lockkeeper:schedule:{nightly/"+job+"}:runs", entry)
}

// storeOutput records that the runs with these IDs, separated by spaces, have output.
func (s *site) storeOutput(job, runIDs string) {
	s.redis.Do(s.t, "HSET", "lockkeeper:schedule:{nightly}:state", "job "+job, runIDs)
}

// openAsViewer returns a page as a read-only user sees it.
func (s *site) openAsViewer(path string) string {
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(s.t.Context(), http.MethodGet, baseURL+path, nil)
	s.http.ServeHTTP(w, web.WithUser(r, "bob", false))
	return w.Body.String()
}

func TestRowsOfferOnlyWhatTheUserMayDo(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name           string
		mayAct         bool
		outputFor      web.Audience
		links, buttons int
	}{
		{name: "operator", mayAct: true, links: 2, buttons: 4},
		{name: "viewer"},
		{name: "viewer of output", outputFor: web.Everyone, links: 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, func(cfg *web.Config) { cfg.OutputFor = tt.outputFor })
			s.addJob("report", "every 1h0m0s")
			s.addRun("report", 1, "ok")
			s.addRun("report", 2, "failed")
			s.storeOutput("report", "1000000 2000000")
			s.redis.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")

			body := s.openAsViewer("/")
			if tt.mayAct {
				body = s.open("/").body
			}

			assert.Contains(t, body, "1 of the last 2 runs were not ok")
			assert.Equal(t, strings.Count(body, `class="plot"`), 2, "plots")
			assert.Equal(t, strings.Count(body, `<a id="bar-`), tt.links, "links to output")
			assert.Equal(t, strings.Count(body, `name="back"`), tt.buttons, "buttons")
		})
	}
}

func TestStripIsOneTabStop(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.addJob("report", "every 1h0m0s")
	for n := 1; n <= 4; n++ {
		s.addRun("report", n, "ok")
	}
	s.storeOutput("report", "1000000 2000000 3000000") // the newest run has no link

	body := s.open("/").body

	assert.Contains(t, body, `run=3000000">`)
	assert.Contains(t, body, `run=2000000" tabindex="-1">`)
	assert.Contains(t, body, `run=1000000" tabindex="-1">`)
}

func TestRowButtonsNameTheirJob(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.addJob("report", "every 1h0m0s")
	s.redis.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")

	body := s.open("/").body

	assert.Contains(t, body, `<button aria-label="Run now... nightly/report">Run now...</button>`)
	assert.Contains(t, body, `<button aria-label="Pause... players">Pause...</button>`)
}

func TestCommandIsShownOnlyWithoutItsButton(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	pause := fmt.Sprintf(`{"by":"ann","reason":"new disk","since":%q}`, time.Now().Format(time.RFC3339))
	s.addJob("report", "every 1h0m0s")
	s.redis.Do(t, "HSET", "lockkeeper:schedule:{nightly/report}:state", "pause", pause)
	s.redis.Do(t, "SET", "lockkeeper:flush:{players}:epoch", "1")
	s.redis.Do(t, "HSET", "lockkeeper:flush:{players}:control", "pause", pause)

	for _, tt := range []struct{ name, path, command string }{
		{name: "scheduled job", path: "/schedules/nightly/report", command: "lockkeeper schedule resume"},
		{name: "flush job", path: "/flush/players", command: "lockkeeper flush resume"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assert.NotContains(t, s.open(tt.path).requireText("<button>Resume...<").body, tt.command)
			assert.Contains(t, s.openAsViewer(tt.path), tt.command)
		})
	}
}

// The status API reads everything that the overview needs except histories, so it is the baseline.
func TestOverviewReadsOnlyNewHistoriesOfVisibleRows(t *testing.T) {
	t.Parallel()
	const visible = 50
	const heartbeats = 1 // one read for all histories, to learn the min_hold of the jobs
	s := newSite(t, nil)
	s.redis.Do(t, "EVAL", `for i = 0, 99 do
		local job = string.format('lockkeeper:schedule:{nightly/j%03d}:', i)
		redis.call('HSET', job .. 'state', 'when', 'every 24h0m0s', 'new', '1')
		redis.call('PEXPIRE', job .. 'state', ARGV[1])
		if i > 0 then redis.call('LPUSH', job .. 'runs', '1 tick 1 1000000 1500000 ok web-1') end
	end`, "0", jobStateTTL)
	jobReads := func(path string) int64 { // each read of a job's status or history sends one HGETALL
		assert.NoError(t, s.collector.AddAction(t.Context(), &monitor.Action{})) // expires the collector's cache
		s.redis.ResetStats(t)
		s.open(path)
		return s.redis.Commands(t)["hgetall"]
	}
	baseline := jobReads("/api/v1/status")

	assert.Equal(t, jobReads("/")-baseline, visible-1+heartbeats, "first view; one job has never run")
	assert.Equal(t, jobReads("/")-baseline, 0, "refresh")

	s.addRun("j001", 2, "ok")
	s.addRun("j099", 2, "ok")
	assert.Equal(t, jobReads("/")-baseline, 1+heartbeats, "after runs of a visible and a hidden job")
	assert.Equal(t, jobReads("/")-baseline, 0, "next refresh")
}

func TestOnlyRunsWithStoredOutputAreLinks(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.addJob("report", "every 1h0m0s")
	for n := 1; n <= 3; n++ {
		s.addRun("report", n, "ok")
	}
	s.storeOutput("report", "2000000")
	paths := []string{"/", "/schedules/nightly", "/schedules/nightly/report"}

	for _, path := range paths {
		body := s.open(path).requireText("report?run=2000000").body
		assert.Equal(t, strings.Count(body, "report?run="), 1, path)
	}

	s.storeOutput("report", "")                                               // as if another job's output had evicted it
	require.NoError(t, s.collector.AddAction(t.Context(), &monitor.Action{})) // expires the collector's cache

	for _, path := range paths {
		assert.NotContains(t, s.open(path).body, "report?run=", path)
	}
}
