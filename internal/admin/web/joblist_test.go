package web

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func filterOf(t *testing.T, rawQuery string) *jobFilter {
	t.Helper()
	query, err := url.ParseQuery(rawQuery)
	require.NoError(t, err)
	p := &page{Here: newTarget("")}
	p.filterJobs(query)
	return p.Filter
}

// scheduleWith returns a schedule with the jobs j000, j001 and so on.
func scheduleWith(name string, jobs int, states ...monitor.State) *monitor.Schedule {
	s := &monitor.Schedule{Schedule: name, States: states}
	for i := range jobs {
		s.Jobs = append(s.Jobs, schedule.JobStatus{Name: fmt.Sprintf("j%03d", i)})
	}
	return s
}

// keysOf returns the value of rowsParameter for jobs.
func keysOf(jobs ...string) string {
	var keys []string
	for _, job := range jobs {
		keys = append(keys, (&row{ID: "job-" + job}).Key())
	}
	return strings.Join(keys, ".")
}

func TestScheduledJobsAreFilteredAndPaged(t *testing.T) {
	schedules := []*monitor.Schedule{
		scheduleWith("app", 1000,
			monitor.State{Name: monitor.StateClock},
			monitor.State{Name: monitor.StateJobPaused, Job: "j500"},
			monitor.State{Name: monitor.StateFailed, Job: "j999", Fails: true}),
		scheduleWith("old", 1, monitor.State{Name: monitor.StateNoProcess, Fails: true}),
	}
	var firstFifty []string
	for i := range 50 {
		firstFifty = append(firstFifty, fmt.Sprintf("app/j%03d", i))
	}

	for _, tt := range []struct {
		name, query, previous, next string
		rows                        int
		first                       []string
	}{
		{name: "problems first", rows: 50, next: "?page=2", first: []string{"app/j999", "old/j000", "app/j500", "app/j000"}},
		{name: "links keep the filter", query: "q=j&page=2", rows: 50, first: []string{"app/j047"},
			previous: "?page=1&q=j", next: "?page=3&q=j"},
		{name: "past the end", query: "page=99999999999999999999", rows: 1, previous: "?page=20", first: []string{"app/j998"}},
		{name: "invalid page", query: "page=x", rows: 50, next: "?page=2", first: []string{"app/j999"}},
		{name: "one page keeps its order", query: "q=+APP/J99", rows: 10, first: []string{"app/j990"}},
		{name: "needs attention", query: "attention=true", rows: 3, first: []string{"app/j500", "app/j999", "old/j000"}},
		{name: "both filters", query: "attention=true&q=j9", rows: 1, first: []string{"app/j999"}},
		{name: "a refresh keeps its order", query: "attention=true&rows=" + keysOf("old/j000", "app/j999", "app/j500"),
			rows: 3, first: []string{"old/j000", "app/j999", "app/j500"}},
		{name: "a refresh adds and removes rows", query: "attention=true&rows=" + keysOf("old/j000", "app/j001", "app/j500"),
			rows: 3, first: []string{"old/j000", "app/j500", "app/j999"}},
		{name: "a refresh appends problems to a full page", query: "rows=" + keysOf(firstFifty...), rows: 53, next: "?page=2",
			first: slices.Concat(firstFifty, []string{"app/j999", "old/j000", "app/j500"})},
		{name: "appended rows keep their place", query: "rows=" + keysOf(firstFifty...) + "." + keysOf("app/j500", "app/j700"), rows: 54, next: "?page=2",
			first: slices.Concat(firstFifty, []string{"app/j500", "app/j700", "app/j999", "old/j000"})},
		{name: "invalid rows", query: "q=j99&rows=.x." + keysOf("app/j991", "app/j991"), rows: 10, first: []string{"app/j990", "app/j991", "app/j992"}},
		{name: "no match", query: "q=other&page=2"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			table := filterOf(t, tt.query).scheduledJobs(schedules...)

			var names, ids []string
			for _, group := range table.Groups {
				assert.False(t, slices.Contains(ids, group.ID), "duplicate ID", group.ID)
				ids = append(ids, group.ID)
				for _, j := range group.Jobs {
					names = append(names, group.Schedule.Schedule+"/"+j.Job.Name)
				}
			}
			require.Len(t, names, tt.rows)
			assert.SliceEqual(t, names[:len(tt.first)], tt.first)
			assert.Equal(t, table.Pager.Previous, tt.previous)
			assert.Equal(t, table.Pager.Next, tt.next)
		})
	}
}

func TestShortenedBannerOmitsOnlyRepeatedJobStates(t *testing.T) {
	states := slices.Repeat([]monitor.State{{Name: monitor.StateJobPaused, Job: "a"}}, 30)
	states = append(states, monitor.State{Name: monitor.StateLate, Job: "b", Fails: true})
	states = append(states, monitor.State{Name: monitor.StateClock}, monitor.State{Name: monitor.StateClock})
	states = append(states, monitor.State{Name: monitor.StateLongRun, Job: "c"})

	shown, omitted := shortenBanner(states)

	require.Len(t, shown, 13)
	assert.Equal(t, shown[0].Name, monitor.StateLate)
	assert.Equal(t, shown[11].Name, monitor.StateClock)
	assert.Equal(t, shown[12].Name, monitor.StateLongRun)
	assert.Equal(t, omitted, 21)
}
