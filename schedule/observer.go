package schedule

import (
	"github.com/lockkeeper/lockkeeper"
)

// NewObserver returns a Scheduler that monitors or controls a schedule without its job definitions. It needs
// only the job names, and reads the rest from Redis. It supports every method except Run and Reload.
//
// Its status is limited to what Redis stores: JobStatus.Leader is set only between a leader job's runs, and
// JobStatus.Next is zero for a job with a custom [When].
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
