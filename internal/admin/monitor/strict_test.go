package monitor

import (
	"testing"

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
