package schedule

import (
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// NewObserver makes a scheduler for a process that watches or controls a schedule, and does not have its
// jobs. It knows only their names, and reads the rest from Redis. All its methods but Run work. Facts
// that Redis does not have are missing: a job with a leader shows as Leader only between its runs, and a
// job with a program's own When has no Next.
func NewObserver(locks *lockkeeper.Client, name string, jobs ...string) (*Scheduler, error) {
	named := make([]Job, len(jobs))
	for i, job := range jobs {
		named[i].Name = job
	}
	s, err := newScheduler(locks, Config{Name: name}, named, func(j Job) error { return checkName("schedule: job name", j.Name, "{}") })
	if err != nil {
		return nil, err
	}
	s.observes = true
	return s, nil
}

var errObserver = errors.New("schedule: an observer has no jobs to run")

// observed returns the job as described by Redis and by the processes that run it.
func (r *runner) observed(found look, members []Member) *runner {
	told := r.told.Load()
	if told == nil || (*told).String() != found.when {
		when := parseWhen(found.when)
		told = &when
		r.told.Store(told)
	}
	j := Job{Name: r.Name, When: *told, Leader: found.holder != nil && found.running == nil && found.retry.at.IsZero()}
	for _, m := range members {
		j.MinHold = max(j.MinHold, time.Duration(m.rests[r.Name])*time.Millisecond)
	}
	return &runner{Job: j, s: r.s}
}

// rests returns the MinHold, in ms, of jobs that skip ticks because of it.
func (s *Scheduler) rests() map[string]int64 {
	rests := make(map[string]int64)
	for _, r := range s.jobs {
		if r.MinHold > 0 {
			next := r.When.Next(s.cfg.Now())
			if after := r.When.Next(next); after.Sub(next) < r.MinHold {
				rests[r.Name] = r.MinHold.Milliseconds()
			}
		}
	}
	return rests
}

// due returns the tick before the last one, or zero. Ticks during a run don't count, unless the run takes
// three times as long as the last successful one. With a MinHold, the two ticks are at least that far
// apart.
func (j *Job) due(s *JobStatus, st state) time.Time {
	from, now := max(st.new, st.since, st.back), time.UnixMicro(st.now)
	if s.Paused != nil || from == 0 {
		return time.Time{}
	}
	since := time.UnixMilli(from)
	if run := s.Running; run != nil && (s.Succeeded == nil || now.Sub(run.Started) < 3*s.Succeeded.Ended.Sub(s.Succeeded.Started)) {
		now = run.Started
	}
	due := j.lastButOne(since, now)
	if due.IsZero() {
		return due
	}
	return due.UTC()
}

// lastButOne returns the tick before the last one in a period, or zero.
func (j *Job) lastButOne(since, now time.Time) time.Time {
	last := latest(j.When, since, now)
	if last.IsZero() {
		return last
	}
	return latest(j.When, since, last.Add(-max(time.Millisecond, j.MinHold)))
}
