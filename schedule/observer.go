package schedule

import (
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
