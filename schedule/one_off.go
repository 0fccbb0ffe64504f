package schedule

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

const (
	// oneOffLateAfter is how long after its time a one-off job that hasn't started counts as late.
	oneOffLateAfter = time.Hour

	// dormantPollInterval replaces pollInterval for a dormant job. Monitoring hides a job after a minute without a poll.
	dormantPollInterval = 40 * time.Second

	// maxYear is the last year that RFC 3339, and therefore the JSON status, can represent.
	maxYear = 9999
)

// errDormant ends the term of a leader whose job is dormant.
var errDormant = errors.New("schedule: the job has no more ticks")

// A oneOff is the time of a single tick.
type oneOff struct {
	at   jobstore.Millis
	zone *time.Location // only for display; String omits it, so that the instant alone identifies the tick
}

// At returns a [When] with a single tick at t, truncated to the millisecond. All schedulers must use the same t, so
// don't derive it from the current time. The job can't have Jitter.
//
// A scheduler must load the job before t. Otherwise, the job may already have run under another name, or before Redis
// lost its data, so the tick is skipped. The log and JobStatus.Missed report that, but Job.Ended is not called.
//
// If a job that was loaded in time misses its tick, other than through a pause, one scheduler calls Job.Ended.
//
// Monitoring shows the time in t's location, if that is from the time zone database.
func At(t time.Time) When {
	return oneOff{at: jobstore.MillisOf(t), zone: displayZone(t.Location().String())}
}

// displayZone returns the named time zone, or UTC if it is unknown or varies between hosts.
func displayZone(name string) *time.Location {
	zone, err := time.LoadLocation(name)
	if err != nil || zone == time.Local {
		return time.UTC
	}

	return zone
}

func (o oneOff) time() time.Time { return o.at.Time().UTC() }

func (o oneOff) Next(after time.Time) time.Time {
	if after.Before(o.time()) {
		return o.time()
	}

	return time.Time{}
}

func (o oneOff) String() string { return "at " + o.time().Format(time.RFC3339Nano) }

func (o oneOff) check(j *Job) error {
	switch {
	case o.at <= 0 || o.time().Year() > maxYear:
		return fmt.Errorf("%s: must be after the Unix epoch, and before the year 10000", o)
	case j.Jitter > 0:
		return errors.New("a one-off job can't have jitter")
	}

	return nil
}

func (j *Job) isOneOff() bool {
	_, ok := j.When.(oneOff)
	return ok
}

// oneOffZones returns the time zones of the one-off jobs, for the heartbeat.
func (set *jobSet) oneOffZones() map[string]string {
	zones := make(map[string]string)
	for _, r := range set.runners {
		if o, isOneOff := r.When.(oneOff); isOneOff && o.zone != time.UTC {
			zones[r.Name] = o.zone.String()
		}
	}

	return zones
}

// inReportedZone returns o in the time zone that the job's schedulers report, if any.
func (o oneOff) inReportedZone(job string, schedulers []jobstore.SchedulerInfo) oneOff {
	for _, m := range schedulers {
		if name := m.OneOffZones[job]; name != "" {
			o.zone = displayZone(name)
			break
		}
	}

	return o
}

// isDormant reports whether a one-off job with this plan has nothing left to run or report, unless it is triggered.
// Such a job needs no leader and few polls.
func (j *Job) isDormant(run plannedRun, st jobstore.State, now time.Time) bool {
	if !j.isOneOff() || run.exists() || !run.unsettled.IsZero() || !run.unsettledFormer.IsZero() {
		return false
	}

	return st.Paused == nil || j.When.Next(now).IsZero() // otherwise, it can still be resumed in time
}

// hasRun reports whether the tick has started, or a triggered run has started since its time.
func (o oneOff) hasRun(st jobstore.State) bool {
	// Unlike LastClaimed, a done tick survives data loss and a rename.
	isTickDone := st.DoneUntil == o.at && st.Since != o.at
	return isTickDone || st.LastClaimed >= o.at || st.Started >= o.at
}

// describe sets the fields that are specific to a one-off job, in a status that is otherwise complete.
func (o oneOff) describe(s *JobStatus, st jobstore.State) {
	s.At = o.time().In(o.zone)
	if s.At.Year() > maxYear {
		s.At = o.time()
	}

	if !st.IsKnown() || s.Current() != nil {
		return
	}

	switch {
	case !s.Next.IsZero():
		if st.Now.Sub(s.At) > oneOffLateAfter {
			s.Due = o.time()
		}
	case o.hasRun(st):
		s.Done = true
	case st.Paused != nil, s.isStalled():
	case st.Created > 0 && st.Created < o.at:
		s.Missed = o.time()
	default:
		s.Missed = max(o.at, st.DoneUntil).Time().UTC()
	}
}
