package schedule

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// One goroutine of each process does two things in turns. A report tells Redis that the process lives, and returns the
// roster: the reports of all members of the schedule. A refresh reads the state of the jobs, in case a message about a
// change was lost. It also gives Redis what it lacks, such as ticks or a pause that it has lost and this process remembers.

// reportEvery is how often a process reports itself, and reportAgain how long after a report that Redis has
// not answered: until it has reported, the process seems to be dead.
const (
	reportEvery = 10 * time.Second
	reportAgain = time.Second
)

// report reports this process until ctx ends, and logs processes with other jobs.
func (s *Scheduler) report(ctx context.Context) {
	since := s.cfg.Now().UnixMicro()
	othersDiffer, isClockWrong := false, false
	var members []jobstore.Member
	forgotten := false                // Redis may have lost the jobs
	wasAway := false                  // the last report got no answer
	var reportAt, refreshAt time.Time // the zero time means at once
	for ctx.Err() == nil {
		if !time.Now().Before(reportAt) {
			reportAt = time.Now().Add(reportEvery)
			roster, err := s.store.Report(ctx, s.id, jobstore.Report{
				Label: s.cfg.Label, Since: since, Now: s.cfg.Now().UnixMicro(), Hash: s.hash, Unable: s.unable(), Zones: s.zones(), Rests: s.rests(),
			})
			switch {
			case err == nil:
				s.roster.Store(&roster)
				members, forgotten = roster.Members, forgotten || !roster.WasKnown
				othersDiffer, isClockWrong = s.compare(members, othersDiffer), s.checkClock(members, isClockWrong)
				if !roster.WasKnown || wasAway {
					refreshAt = time.Time{}
				}
				wasAway = false
			case !jobstore.IsRefusal(err):
				wasAway = true
				reportAt = time.Now().Add(reportAgain)
			}
		}
		if !time.Now().Before(refreshAt) {
			forgotten = s.refresh(ctx, members, forgotten) != nil
			refreshAt = time.Now().Add(lookEvery)
			if forgotten { // find out soon when Redis is back
				reportAt = time.Now().Add(reportAgain)
			}
		}
		next := reportAt
		if refreshAt.Before(next) {
			next = refreshAt
		}
		if !next.After(time.Now()) {
			continue
		}
		select {
		case <-s.heard: // a server that is back may have lost the report
			reportAt, refreshAt = time.Time{}, time.Time{}
		case <-s.changed:
			stale := slices.DeleteFunc(slices.Clone(s.jobs), func(r *runner) bool { return !r.isStale.Swap(false) })
			forgotten = s.syncJobs(ctx, members, stale) != nil || forgotten
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = s.store.Leave(ctx, s.id) // after an error, the report expires some seconds later
}

// unable returns the jobs that this process can't run, with the reasons.
func (s *Scheduler) unable() map[string]string {
	jobs := make(map[string]string)
	for _, r := range s.jobs {
		if why := r.unable.Load(); why != nil && *why != "" {
			jobs[r.Name] = shorten(errors.New(*why))
		}
	}
	return jobs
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

// zones returns the offsets of the jobs' places in this process's database.
func (s *Scheduler) zones() map[string]cron.Offsets {
	zones := make(map[string]cron.Offsets)
	for _, r := range s.jobs {
		if c := r.zoned(); c != nil && zones[c.Location().String()] == nil {
			zones[c.Location().String()] = c.OffsetsAt(s.cfg.Now())
		}
	}
	return zones
}

// compare warns of processes with other jobs if there were none before.
func (s *Scheduler) compare(members []jobstore.Member, hasWarned bool) bool {
	var others []string
	for _, m := range members {
		if m.Hash != s.hash {
			others = append(others, m.Label)
		}
	}
	if len(others) > 0 && !hasWarned {
		s.cfg.Logger.Warn("processes of this schedule have other jobs or settings", "schedule", s.cfg.Name, "processes", strings.Join(others, ", "))
	}
	return len(others) > 0
}

// checkClock warns when the clock of this process begins to be far from the server's: the process then
// runs ticks late, or waits for the server's clock.
func (s *Scheduler) checkClock(members []jobstore.Member, hasWarned bool) bool {
	i := slices.IndexFunc(members, func(m jobstore.Member) bool { return m.ID == s.id })
	wrong := i >= 0 && members[i].Ahead().Abs() > earlyMost
	if wrong && !hasWarned {
		s.cfg.Logger.Warn("the clock of this machine, or of the Redis server, is wrong", "schedule", s.cfg.Name, "ahead", members[i].Ahead())
	}
	return wrong
}

// refresh reads the jobs in turn, to find changes that no message told this process of, such as a pause.
// It also sends Redis the ticks that this process knows, in case Redis has lost them; after such a loss
// it reads all jobs. Without a subscription it always reads all. It also warns of machines with other
// times.
func (s *Scheduler) refresh(ctx context.Context, members []jobstore.Member, all bool) error {
	now := s.cfg.Now()
	for _, r := range s.jobs {
		if w := r.awaited.Load(); w != nil && w.due(now.Add(-time.Second)) { // the wall clock was set
			nudge(r.wake)
		}
	}
	n := len(s.jobs)
	hadOutage := time.Since(s.store.LastOutage().Ended) < lookEvery
	switch {
	case all, hadOutage, !s.isListening.Load(): // read all jobs
	case s.store.AsksAlone(): // a cluster can lose some of the jobs
		n = min(n, max(maxRefreshed, (n+1)/2))
	default:
		n = min(n, maxRefreshed)
	}
	jobs := make([]*runner, n)
	for i := range jobs {
		jobs[i] = s.jobs[(s.refreshed+i)%len(s.jobs)]
	}
	s.refreshed += n
	return s.syncJobs(ctx, members, jobs)
}

// syncJobs reads the state of some jobs, gives Redis what it lacks of them, and wakes the runners that have new work.
func (s *Scheduler) syncJobs(ctx context.Context, members []jobstore.Member, jobs []*runner) error {
	return s.forEach(jobs, func(_ int, r *runner) error {
		if !r.joined.Load() {
			return nil
		}
		st, err := r.join(ctx)
		if err != nil {
			nudge(r.wake) // the runner's own request fails too, or shows that the job can go on
			if jobstore.IsRefusal(err) {
				return nil // the refusal may concern only this job
			}
			return err
		}
		r.checkZones(time.UnixMicro(st.Now), members, st)
		if w := r.awaited.Load(); w != nil && r.Job.next(st, s.cfg.Now()).differs(*w) {
			nudge(r.wake)
		}
		if r.Leader && r.awaited.Load() == nil { // a leader with the former name has to get a pause too
			_, _ = r.followFormer(ctx) // the next refresh tries again
		}
		if r.former != nil && st.Paused != nil { // a process with the former name may have come since, and lack the pause
			nudge(r.wake)
		}
		if run := st.Running; run != nil && run.Who == s.cfg.Label && st.StopOf(run.RunName) != nil {
			nudge(r.wake)
		}
		return nil
	})
}
