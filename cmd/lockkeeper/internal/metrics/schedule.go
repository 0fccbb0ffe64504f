package metrics

import (
	"sync"

	"github.com/lockkeeper/lockkeeper/schedule"
)

var outcomes = []schedule.Outcome{schedule.OK, schedule.Failed, schedule.TimedOut, schedule.Stopped, schedule.Lost, schedule.Hanging}

// A Schedule records the metrics of a scheduler. It is safe for concurrent use, and a nil Schedule records nothing.
type Schedule struct {
	process *Process
	name    string

	mu   sync.Mutex
	jobs map[string]bool // those that have counters
}

// Schedule returns the metrics of the named schedule.
func (p *Process) Schedule(name string) *Schedule {
	if p == nil {
		return nil
	}

	return &Schedule{process: p, name: name}
}

// SetJobs exports series for these jobs and leader locks, and drops all others. New counters start at 0, so that
// Prometheus sees the first failure as an increase.
func (s *Schedule) SetJobs(jobs, leaderLocks []string) {
	if s == nil {
		return
	}

	s.process.leaders.setNames(leaderLocks)
	s.mu.Lock()
	defer s.mu.Unlock()

	removed := s.jobs
	s.jobs = make(map[string]bool, len(jobs))
	for _, job := range jobs {
		s.jobs[job] = true
		delete(removed, job)
		for _, outcome := range outcomes {
			s.process.runs.WithLabelValues(s.name, job, string(outcome))
		}
	}

	for job := range removed {
		for _, outcome := range outcomes {
			s.process.runs.DeleteLabelValues(s.name, job, string(outcome))
		}
	}
}

// CountRun counts a finished run, unless its job has been removed.
func (s *Schedule) CountRun(job string, outcome schedule.Outcome) {
	if s == nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.jobs[job] {
		s.process.runs.WithLabelValues(s.name, job, string(outcome)).Inc()
	}
}

// SetReloadOK records whether the last reload succeeded.
func (s *Schedule) SetReloadOK(ok bool) {
	if s == nil {
		return
	}

	s.process.reloadOK.WithLabelValues(s.name).Set(boolValue(ok))
}
