package web

import (
	"cmp"
	"fmt"
	"html/template"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// templates has the templates of all pages. The template "page" includes the one that page.Body names.
var templates = template.Must(template.New("").Funcs(template.FuncMap{
	"args": func(list ...any) []any { return list },
	"mark": mark, "markOf": markOf, "linkOf": linkOf, "doOf": doOf, "summaryOf": summaryOf, "outcome": markOfRun,
	"schedulePath": schedulePath, "jobPath": jobPath, "flushPath": flushPath,
	"name": text.QuoteName, "line": text.Line, "count": text.Count, "thousands": text.Thousands, "rate": rate,
	"span": span, "seconds": func(s float64) string { return span(text.FromSeconds(s)) }, "ms": milliseconds,
	"moment": moment, "local": local, "activity": activity, "inUTC": inUTC, "stamp": stamp, "until": until,
	"someLocks": someLocks, "firstHolders": firstHolders, "someChanges": someChanges, "output": output, "rows": rows,
	"in": in, "nextIn": nextIn, "when": when, "trim": strings.TrimPrefix, "noOutput": monitor.ExplainNoOutput,
	"took": took, "lastRun": func(j schedule.JobStatus) *schedule.Run { return j.LastRun() },
}).ParseFS(files, "templates/*.html"))

// mark shows a state as a shape, so that readers can tell states apart without colours. The text
// beside it says the same.
func mark(kind string) template.HTML {
	return template.HTML(`<svg class="mark ` + kind + `" aria-hidden="true"><use href="#mark-` + kind + `"/></svg>`) //nolint:gosec // kind is one of ours
}

func markOf(s monitor.State) string {
	switch {
	case s.Fails:
		return "bad"
	case s.Name == monitor.StateOK:
		return "good"
	}

	return "note"
}

func markOfRun(o schedule.Outcome) string {
	if o == schedule.OK {
		return "good"
	}

	return "bad"
}

// linkOf returns the path of the page with more about a state, or "" for a state of this page.
func linkOf(s monitor.State) string {
	switch {
	case s.Kind == "flush":
		return flushPath(s.Of)
	case s.Kind == "schedule" && s.Job != "":
		return jobPath(s.Of, s.Job)
	case s.Kind == "schedule":
		return schedulePath(s.Of)
	}

	return ""
}

// summaryOf returns the line about a state.
func summaryOf(s monitor.State) string {
	if s.Decision != nil {
		return s.Decision.Summary
	}

	return s.Text
}

// doOf returns the remedy for a state. It leaves out remedies such as "see ...", since the page
// shows that already, and those that the link of the state leads to. A decision lists its choices instead.
func doOf(s monitor.State) string {
	if strings.HasPrefix(s.Do, "see ") || linkOf(s) != "" || s.Decision != nil {
		return ""
	}

	return s.Do
}

// span formats a time with its two largest units.
func span(d time.Duration) string {
	var large, small time.Duration
	units := ""
	switch d = max(0, d); {
	case d < 10*time.Second || d >= 48*time.Hour:
		return text.Duration(d)
	case d < time.Hour:
		d = d.Round(time.Second)
		large, small, units = d/time.Minute, d%time.Minute/time.Second, "ms"
	default:
		d = d.Round(time.Minute)
		large, small, units = d/time.Hour, d%time.Hour/time.Minute, "hm"
	}

	switch {
	case large == 0:
		return fmt.Sprintf("%d%c", small, units[1])
	case small == 0:
		return fmt.Sprintf("%d%c", large, units[0])
	}

	return fmt.Sprintf("%d%c%d%c", large, units[0], small, units[1])
}

// took says how long a run took, if that is known.
func took(run schedule.Run) string {
	if !run.IsEndKnown() {
		return "unknown"
	}

	return span(run.Ended.Sub(run.Started))
}

func milliseconds(seconds float64) string { return fmt.Sprintf("%.1f ms", seconds*1000) }

// rate formats a number per second, without meaningless decimals.
func rate(perSecond float64) string {
	if perSecond > 0 && perSecond < 10 {
		return strconv.FormatFloat(perSecond, 'f', 1, 64)
	}

	return text.Thousands(int(perSecond + 0.5))
}

func moment(t time.Time) string { return text.Moment(t, time.Now()) }

// local returns a time in the time zone of a job.
func local(s *monitor.Schedule, j schedule.JobStatus, t time.Time) time.Time { return t.In(s.Zone(&j)) }

// activity returns what happens to a job at present.
func activity(s *monitor.Schedule, j schedule.JobStatus) string { return string(s.Activity(&j)) }

// inUTC formats a time in UTC, unless that is its own time zone.
func inUTC(t time.Time) string {
	utc := t.UTC()
	switch _, offset := t.Zone(); {
	case offset == 0:
		return ""
	case utc.Day() != t.Day():
		return moment(utc)
	}

	return utc.Format("15:04 UTC")
}

// stamp formats a time of today or yesterday, for people who compare it with a log.
func stamp(t time.Time) string { return t.UTC().Format("15:04:05 UTC") }

func until(t, now time.Time) string {
	if t.Sub(now) < 50*time.Millisecond {
		return "now"
	}

	return span(t.Sub(now))
}

// nextIn says when the next run of a job begins, as "in 5m" does. A tick that is due waits for the current run.
func nextIn(s *monitor.Schedule, j schedule.JobStatus) string {
	if j.Current() != nil && until(j.Next, s.At) == "now" {
		return "after the current run"
	}

	return in(j.Next, s.At)
}

// zeroUnits matches the end of an interval such as 24h0m0s or 5m0s.
var zeroUnits = regexp.MustCompile(`^(every \S*?[hm])(0m)?0s\b`)

// when says in words when a job runs.
func when(j schedule.JobStatus) string {
	return zeroUnits.ReplaceAllString(cmp.Or(j.Words, j.When), "$1")
}

// in is until for a sentence.
func in(t, now time.Time) string {
	if left := until(t, now); left != "now" {
		return "in " + left
	}

	return "now"
}

// maxListed is how many locks and changes the first page shows.
const maxListed = 12

// someLocks returns the first locks, without those of schedules and flushes: the page shows their
// jobs.
func someLocks(list []monitor.Lock) []monitor.Lock {
	list = slices.DeleteFunc(slices.Clone(list), func(l monitor.Lock) bool { return l.IsOfJob() })
	return list[:min(maxListed, len(list))]
}

func someChanges(list []monitor.Change) []monitor.Change { return list[:min(maxListed, len(list))] }

// began says how long after its time a run of a history began. A retry is not late.
func began(history []schedule.Run, i int) string {
	r := &history[i]
	if monitor.IsRetry(history, i) {
		return "retry, " + span(r.Started.Sub(r.Scheduled)) + " after the scheduled time"
	}

	if r.Started.Sub(r.Scheduled).Abs() < 50*time.Millisecond {
		return "on time"
	}

	if d := r.Started.Sub(r.Scheduled); d < 0 { // the machine's clock was ahead
		return span(-d) + " early"
	}

	return span(r.Started.Sub(r.Scheduled)) + " late"
}

// A runFailure is the reason why a run has failed, and the last output of its command.
type runFailure struct{ Why, Output string }

func output(err string) runFailure {
	lines := strings.Split(strings.TrimRight(err, "\n"), "\n")
	for i := range lines {
		lines[i] = text.Line(lines[i])
	}

	return runFailure{lines[0], strings.Join(lines[1:], "\n")}
}

func rows(p monitor.FlushProcess) int { return p.Total.Upserts + p.Total.Deletes }
