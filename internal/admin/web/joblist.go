package web

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

const (
	jobsPerPage     = 50
	maxBannerStates = 10 // beyond this, the banner omits the states of individual jobs
)

// The query parameters of a page that lists jobs. Each table has its own page number.
const (
	nameParameter      = "q"
	attentionParameter = "attention"
	pageParameter      = "page"
	flushPageParameter = "flush_page"
)

// An urgency ranks a job. All but healthy jobs need attention.
type urgency int

const (
	healthy         urgency = iota
	noteworthy              // such as a paused job
	scheduleFailing         // a failure affects the job's whole schedule
	failing
)

func urgencyOf(state monitor.State) urgency {
	if state.Fails {
		return failing
	}

	return noteworthy
}

// A jobFilter selects the jobs that a page lists.
type jobFilter struct {
	Name      string // a case-insensitive substring of a flush job's name, or of SCHEDULE/JOB
	Attention bool   // only jobs that need attention

	base  target     // the unfiltered page, relative to the home page
	query url.Values // the filter and the page numbers
	shown []string   // see rowsParameter
}

// filterJobs reads the filter from a query string, and keeps it in the page's links to itself. Call it after prepare.
func (p *page) filterJobs(query url.Values) {
	f := &jobFilter{
		Name:  strings.TrimSpace(query.Get(nameParameter)),
		base:  target{p.Here.Path, maps.Clone(p.Here.Query)},
		query: url.Values{},
		shown: strings.Split(query.Get(rowsParameter), "."),
	}
	f.Attention, _ = strconv.ParseBool(query.Get(attentionParameter))
	if query.Has("refresh") {
		f.base.Query.Set("refresh", strconv.Itoa(p.Refresh))
	}

	for _, key := range []string{nameParameter, attentionParameter, pageParameter, flushPageParameter} {
		if value := query.Get(key); value != "" {
			f.query.Set(key, value)
			p.Here.Query.Set(key, value)
		}
	}

	p.Filter = f
	p.States, p.OmittedStates = shortenBanner(p.States)
}

// stateRetrying exists only on pages. Checks and JSON report a job that awaits a retry as OK.
const stateRetrying = "RETRYING"

// withRetries adds a notice to a banner's states for each otherwise healthy job that awaits a retry.
func withRetries(states []monitor.State, schedules ...*monitor.Schedule) []monitor.State {
	var notices []monitor.State
	for _, s := range schedules {
		for i := range s.Jobs {
			j := monitor.ScheduledJob{Schedule: s, Job: &s.Jobs[i]}
			if j.AwaitsRetry() && j.BriefStatus().State == monitor.StateOK {
				what := s.Schedule + "/" + s.DescribeHealthyJob(j.Job)
				notices = append(notices, monitor.State{Name: stateRetrying, Text: what, Kind: "schedule", Of: s.Schedule, Job: j.Job.Name})
			}
		}
	}

	if notices == nil {
		return states
	}

	states = slices.DeleteFunc(states, func(s monitor.State) bool { return s.Mark() == monitor.MarkGood })
	return append(states, notices...)
}

// shortenBanner keeps a mass failure from pushing the jobs off the screen. It omits only states whose jobs the
// "needs attention" filter lists, and keeps at least one state of each name.
func shortenBanner(states []monitor.State) (shown []monitor.State, omitted int) {
	if len(states) <= maxBannerStates {
		return states, 0
	}

	states = slices.Clone(states)
	slices.SortStableFunc(states, func(a, b monitor.State) int { return cmp.Compare(urgencyOf(b), urgencyOf(a)) })
	isShown := make(map[string]bool)
	for i, state := range states {
		isOfJob := state.Job != "" || state.Kind == "flush"
		if i < maxBannerStates || !isOfJob || !isShown[state.Name] {
			isShown[state.Name] = true
			shown = append(shown, state)
		}
	}

	return shown, len(states) - len(shown)
}

// IsSet reports whether the filter can hide jobs.
func (f *jobFilter) IsSet() bool { return f.Name != "" || f.Attention }

// Cleared returns the page without a filter.
func (f *jobFilter) Cleared() target { return f.base }

// OnlyAttention returns the page with all jobs that need attention.
func (f *jobFilter) OnlyAttention() target {
	return f.base.with(url.Values{attentionParameter: {"true"}})
}

func (f *jobFilter) matches(name string, u urgency) bool {
	return (!f.Attention || u != healthy) && strings.Contains(strings.ToLower(name), strings.ToLower(f.Name))
}

// A pager locates one page within the jobs that match a filter.
type pager struct {
	First, Last, Total int    // First and Last count from 1
	Previous, Next     string // links relative to the home page; "" at either end
}

// paginate returns the page that a query parameter selects, or the nearest one that exists. If the jobs need several
// pages, it sorts them in place, most urgent first. A refresh keeps its rows instead.
func paginate[T tableRow](f *jobFilter, parameter string, jobs []T) ([]T, pager) {
	pages := max(1, (len(jobs)+jobsPerPage-1)/jobsPerPage)
	if pages > 1 {
		slices.SortStableFunc(jobs, func(a, b T) int { return cmp.Compare(b.common().urgency, a.common().urgency) })
	}

	linkTo := func(number int) string {
		if number < 1 || number > pages {
			return ""
		}

		return f.base.with(f.query).with(url.Values{parameter: {strconv.Itoa(number)}}).String()
	}

	number, _ := strconv.Atoi(f.query.Get(parameter))
	number = min(max(number, 1), pages)
	start := (number - 1) * jobsPerPage
	end := min(start+jobsPerPage, len(jobs))
	return keepOrder(f.shown, jobs, jobs[start:end]), pager{
		First: start + 1, Last: end, Total: len(jobs),
		Previous: linkTo(number - 1), Next: linkTo(number + 1),
	}
}

// A scheduleTable is one page of scheduled jobs.
type scheduleTable struct {
	Groups []jobGroup
	Pager  pager
}

// A jobGroup is a run of adjacent rows from one schedule. Sorting by urgency can split a schedule into several groups.
type jobGroup struct {
	ID       string // unique in the page
	Schedule *monitor.Schedule
	Jobs     []*jobRow
}

// scheduledJobs returns the selected page of the schedules' jobs.
func (f *jobFilter) scheduledJobs(schedules ...*monitor.Schedule) scheduleTable {
	var jobs []*jobRow
	var jobless []jobGroup
	for _, s := range schedules {
		jobs = append(jobs, f.matchingJobs(s)...)
		if len(s.Jobs) == 0 && !f.IsSet() {
			jobless = append(jobless, jobGroup{ID: "schedule-" + s.Schedule, Schedule: s})
		}
	}

	jobs, position := paginate(f, pageParameter, jobs)
	return scheduleTable{append(groupBySchedule(jobs), jobless...), position}
}

func (f *jobFilter) matchingJobs(s *monitor.Schedule) (jobs []*jobRow) {
	shared := healthy
	byJob := make(map[string]urgency)
	for _, state := range s.States {
		switch {
		case state.Job != "":
			byJob[state.Job] = max(byJob[state.Job], urgencyOf(state))
		case state.Fails:
			shared = scheduleFailing
		}
	}

	for i := range s.Jobs {
		j := monitor.ScheduledJob{Schedule: s, Job: &s.Jobs[i]}
		u := max(shared, byJob[j.Job.Name])
		if j.AwaitsRetry() {
			u = max(u, noteworthy)
		}

		if f.matches(j.FullName(), u) {
			jobs = append(jobs, &jobRow{ID: "job-" + j.FullName(), urgency: u, ScheduledJob: j})
		}
	}

	return jobs
}

func groupBySchedule(jobs []*jobRow) (groups []jobGroup) {
	groupCounts := make(map[*monitor.Schedule]int)
	for i, j := range jobs {
		if i == 0 || j.Schedule != jobs[i-1].Schedule {
			id := "schedule-" + j.Schedule.Schedule
			if earlier := groupCounts[j.Schedule]; earlier > 0 {
				id = fmt.Sprintf("%s/%d", id, earlier)
			}

			groupCounts[j.Schedule]++
			groups = append(groups, jobGroup{ID: id, Schedule: j.Schedule})
		}

		last := &groups[len(groups)-1]
		last.Jobs = append(last.Jobs, j)
	}

	return groups
}

// A flushTable is one page of flush jobs.
type flushTable struct {
	Jobs  []*flushRow
	Pager pager
}

// flushJobs returns the selected page of an overview's flush jobs.
func (f *jobFilter) flushJobs(o *monitor.Overview) flushTable {
	byJob := make(map[string]urgency)
	for _, state := range o.Summary() {
		if state.Kind == "flush" {
			byJob[state.Of] = max(byJob[state.Of], urgencyOf(state))
		}
	}

	var jobs []*flushRow
	for _, j := range o.Flushes {
		if !j.Health().OK {
			byJob[j.Job] = failing
		} else if len(j.Losses) > 0 {
			byJob[j.Job] = max(byJob[j.Job], noteworthy)
		}

		if f.matches(j.Job, byJob[j.Job]) {
			jobs = append(jobs, &flushRow{ID: "flush-" + j.Job, urgency: byJob[j.Job], Flush: j})
		}
	}

	jobs, position := paginate(f, flushPageParameter, jobs)
	return flushTable{jobs, position}
}
