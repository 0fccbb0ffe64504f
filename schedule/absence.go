package schedule

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// Redis keeps the state of a removed job. When a rollback brings the job back, that state looks exactly as it would
// after an outage. To tell the two apart, every scheduler records the names of its jobs with each heartbeat.

// presumedRunning is how long a scheduler counts as running after a heartbeat: until its next one is overdue. A
// job that a stopped or crashed scheduler lacked therefore also skips the ticks in this period.
const presumedRunning = heartbeatInterval + 5*time.Second

// absentReason explains the ticks that skipAbsentTicks skips.
const absentReason = "the running schedulers didn't have this job; trigger it if it should have run, and give hosts with different jobs different schedule names"

// A deployment describes the schedulers that are running or, if there are none, the last one that ran.
type deployment struct {
	lists []jobstore.JobList // empty if their jobs are unknown
	until time.Time          // up to when they were running, by the server's clock
}

func lastDeployment(roster jobstore.Roster, lists map[string]jobstore.JobList) deployment {
	var running []jobstore.JobList
	for _, m := range roster.Schedulers {
		if roster.Now.Sub(time.UnixMicro(m.Seen)) > presumedRunning {
			continue
		}

		list, isKnown := lists[m.Hash]
		if !isKnown { // Redis has lost the list, so the scheduler may have any job
			return deployment{}
		}

		running = append(running, list)
	}

	if len(running) > 0 {
		return deployment{lists: running, until: roster.Now}
	}

	var last deployment
	for _, list := range lists {
		if until := list.Seen.Add(presumedRunning); until.After(last.until) {
			last = deployment{lists: []jobstore.JobList{list}, until: until}
		}
	}

	if last.until.After(roster.Now) {
		last.until = roster.Now
	}

	return last
}

// lacks reports whether the job is known to be absent from all schedulers, under both of its names.
func (d deployment) lacks(j *Job) bool {
	hasJob := func(list jobstore.JobList) bool { return list.Names[j.Name] || list.Names[j.FormerName] }
	return len(d.lists) > 0 && !slices.ContainsFunc(d.lists, hasJob)
}

// skipAbsentTicks marks the ticks as done that passed while the running schedulers didn't have a job. It must complete
// before this scheduler reports the set, because others then assume that its jobs are being run.
func (s *Scheduler) skipAbsentTicks(ctx context.Context, set *jobSet) error {
	roster, err := s.store.Roster(ctx)
	if err != nil {
		return err
	}

	lists, err := s.store.JobLists(ctx)
	if err != nil {
		return err
	}

	deployed := lastDeployment(roster, lists)
	var absent []*runner
	for _, r := range set.runners {
		if r.joined.Load() || !deployed.lacks(&r.Job) {
			continue
		}

		absent = append(absent, r)
		if r.former != nil {
			absent = append(absent, r.former)
		}
	}

	isStartup := s.started.Load() == nil // a reload is always a deploy
	neighbors := sync.OnceValues(func() ([]neighbor, error) { return s.readNeighbors(ctx, set, roster, lists) })
	return s.forEach(absent, func(_ int, r *runner) error {
		found, err := r.inspect(ctx, 1, 0)
		if err != nil {
			return err
		}

		isNew := !found.IsKnown()
		if isNew || found.DoneUntil >= jobstore.MillisOf(deployed.until) {
			return nil
		}

		if lastSeen, ok := stoppedAlone(r.Name, roster, lists); ok && isStartup {
			others, err := neighbors()
			if err != nil {
				return err
			}

			mayReplace := func(n neighbor) bool { return n.mayReplace(&r.Job, found.State, lastSeen) }
			if !slices.ContainsFunc(others, mayReplace) {
				return nil
			}
		}

		// Log first: if the reply is lost, the next attempt finds nothing to skip.
		r.logSkipped(slog.LevelWarn, r.When, r.handledUntil(found.State), deployed.until, absentReason)
		if r.isOneOff() && found.Paused == nil && found.When == r.When.String() { // a missed tick raises its alert
			absence := gap{after: r.handledUntil(found.State), until: deployed.until}
			if err := r.skipMissed(ctx, absence, found.State); err != nil {
				return err
			}
		}

		return s.store.SkipTicks(ctx, r.Name, deployed.until)
	})
}

// isOutage reports whether a failed request may succeed later.
func isOutage(err error) bool {
	return errors.Is(err, lockkeeper.ErrUnavailable) && !jobstore.IsPermanent(err)
}
