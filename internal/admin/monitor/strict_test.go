package monitor

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestIdleMappingsFailOnlyStrictChecks(t *testing.T) {
	for name, tt := range map[string]struct {
		neverMatched, unmarked []string
		want                   string
		wantOK                 bool
	}{
		"working":       {want: "OK: nothing needs your attention", wantOK: true},
		"never matched": {neverMatched: []string{"post"}, want: "NO MATCHING KEYS: views: mapping post"},
		"unmarked":      {unmarked: []string{"post"}, want: "NO CHANGE DETECTION: views: mapping post"},
	} {
		t.Run(name, func(t *testing.T) {
			status := flush.Status{
				Epoch:        1,
				Members:      []flush.Member{{Epoch: 1, Ready: true, Unmarked: tt.unmarked}},
				Recorded:     []flush.RecordedMapping{{Name: "post", Keys: "post:{id}"}},
				NeverMatched: tt.neverMatched,
			}
			overview := overviewOf(NewFlush(Origin{}, "views", status, lockkeeper.State{Held: true}, now))

			strict := Strictness(true).Apply(overview.Check(), overview.Doubts())

			assert.Equal(t, overview.Check(), Verdict{OK: true, Text: "OK: nothing needs your attention"})
			assert.Equal(t, strict.OK, tt.wantOK)
			assert.Contains(t, strict.Text, tt.want)
		})
	}
}

// withMissingRows returns the status of a job whose mapping post drops nearly everything.
func withMissingRows() flush.Status {
	missing := []flush.MissingRows{{Mapping: "post", Missing: 97, Found: 3, Window: 15 * time.Minute}}
	return flush.Status{Epoch: 1, Members: []flush.Member{{Epoch: 1, Ready: true, RowsMissing: missing}}}
}

func TestMissingRowsAreShownButFailOnlyStrictChecks(t *testing.T) {
	job := NewFlush(Origin{}, "views", withMissingRows(), lockkeeper.State{Held: true}, now)
	overview := overviewOf(job)

	assert.Len(t, job.Summary(), 1)
	assert.Equal(t, job.Summary()[0].Name, "ROWS MISSING")
	assert.Equal(t, overview.Summary()[0].Name, "ROWS MISSING")
	assert.Equal(t, job.BriefStatus().Word, "rows missing")
	assert.Equal(t, job.BriefStatus().Mark, MarkNote)

	assert.True(t, job.Health().OK)
	assert.Contains(t, job.Health().Text, "OK: ")
	assert.Equal(t, overview.Check(), Verdict{OK: true, Text: "OK: nothing needs your attention"})
	encoded, err := json.Marshal(overview)
	assert.NoError(t, err)
	assert.NotContains(t, string(encoded), "ROWS MISSING")
	assert.Contains(t, string(encoded), `"rows_missing":[{"mapping":"post","missing":97,"found":3,`)

	assert.False(t, Strictness(true).Apply(job.Health(), job.Doubts()).OK)
	assert.Contains(t, Strictness(true).Apply(overview.Check(), overview.Doubts()).Text, "ROWS MISSING: views: mapping post")
}

func TestMissingRowsRankBetweenFailuresAndRoutineDelays(t *testing.T) {
	for _, tt := range []struct {
		name string
		edit func(*flush.Status)
		want string
	}{
		{name: "parked keys", edit: func(s *flush.Status) { s.Parked = 1 }, want: StateParked},
		{name: "catching up", edit: func(s *flush.Status) { s.Rewriting = true }, want: StateRowsMissing},
	} {
		t.Run(tt.name, func(t *testing.T) {
			status := withMissingRows()
			tt.edit(&status)

			job := NewFlush(Origin{}, "views", status, lockkeeper.State{Held: true}, now)

			assert.Len(t, job.Summary(), 2)
			assert.Equal(t, job.Summary()[0].Name, tt.want)
			assert.Equal(t, job.BriefStatus().State, tt.want)
			assert.Equal(t, overviewOf(job).Summary()[0].Name, tt.want)
		})
	}
}

func TestLongFirstRunFailsOnlyStrictChecks(t *testing.T) {
	s := NewSchedule(Origin{}, schedule.Status{
		Schedule: "nightly",
		Members:  []schedule.Member{{Label: "web-1"}},
		Jobs:     []schedule.JobStatus{{Name: "backup"}, {Name: "report", Overruns: true, Running: &schedule.Run{}}},
	})
	overview := &Overview{Schedules: []*Schedule{s}}

	assert.True(t, s.Check().OK)
	assert.False(t, Strictness(true).Apply(s.Check(), s.Doubts()).OK)
	assert.Len(t, s.JobDoubts("report"), 1)
	assert.Len(t, s.JobDoubts("backup"), 0)
	assert.Contains(t, Strictness(true).Apply(overview.Check(), overview.Doubts()).Text, "RUN TAKES LONG: nightly/report")
}

func TestDoubtDoesNotHideFailure(t *testing.T) {
	failure := Verdict{Text: StateParked}

	assert.Equal(t, Strictness(true).Apply(failure, []State{{Name: StateUnmarked}}), failure)
}

func TestMissingRowsOutrankAManualPauseExceptInPipes(t *testing.T) {
	for _, tt := range []struct {
		name         string
		pause        flush.Pause
		piped, shown string
	}{
		{name: "job", pause: flush.Pause{By: "ann"}, piped: StatePaused, shown: StateRowsMissing},
		{name: "mapping", pause: flush.Pause{Table: "post", By: "ann"}, piped: StateMapping, shown: StateRowsMissing},
		{name: "automatic", pause: flush.Pause{Table: "post", Auto: true}, piped: StateMapping, shown: StateMapping},
	} {
		t.Run(tt.name, func(t *testing.T) {
			status := withMissingRows()
			status.Pauses = []flush.Pause{tt.pause}
			job := NewFlush(Origin{}, "views", status, lockkeeper.State{Held: true}, now)
			overview := overviewOf(job)

			summary := overview.Summary()

			assert.Equal(t, summary[0].Name, tt.piped, "piped")
			assert.Equal(t, ByUrgency(summary)[0].Name, tt.shown)
			assert.Equal(t, job.BriefStatus().State, tt.shown)
			assert.Equal(t, overview.Check().OK, tt.piped == StatePaused, "only a paused job passes the check")
		})
	}
}
