package schedule

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// Hosts may run different jobs under one schedule name. While one of them restarts, its jobs are absent, just as if a
// deploy had removed them. This file recognizes such restarts, so that their ticks are caught up. When in doubt, it
// assumes a deploy: an operator can trigger a skipped job, but can't undo a duplicate run.

// maxRestart is the longest absence of a job that can count as a restart.
const maxRestart = time.Hour

// maxOverlap is how long two versions of a crontab are assumed to run side by side during a deploy.
const maxOverlap = time.Hour

// stoppedAlone returns when a scheduler last had the job. It returns true if that was recently, and the other
// schedulers have kept running the same jobs since.
func stoppedAlone(job string, roster jobstore.Roster, lists map[string]jobstore.JobList) (lastSeen time.Time, ok bool) {
	for _, list := range lists {
		if list.Names[job] {
			lastSeen = laterOf(lastSeen, list.Seen)
		}
	}

	isRunning := make(map[string]bool)
	for _, m := range roster.Schedulers {
		if lists[m.Hash].Names[job] { // it has crashed
			continue
		}

		if !m.LoadedAt().Before(lastSeen) {
			return lastSeen, false
		}

		isRunning[m.Hash] = true
	}

	for hash, list := range lists {
		if list.Seen.After(lastSeen) && !isRunning[hash] {
			return lastSeen, false
		}
	}

	return lastSeen, roster.Now.Sub(lastSeen) <= maxRestart
}

// A neighbor is a set of jobs that other schedulers are running.
type neighbor struct {
	loaded     time.Time // when the last of those schedulers loaded it
	names      map[string]bool
	sharesJobs bool       // with this scheduler
	otherJobs  []otherJob // those that this scheduler lacks
}

// An otherJob is a job that this scheduler knows only from Redis.
type otherJob struct {
	when        string
	lastClaimed jobstore.Millis // see jobstore.State
	interval    time.Duration   // zero if unknown
}

func (s *Scheduler) readNeighbors(ctx context.Context, own *jobSet, roster jobstore.Roster, lists map[string]jobstore.JobList) ([]neighbor, error) {
	loaded := make(map[string]time.Time)
	for _, m := range roster.Schedulers {
		loaded[m.Hash] = laterOf(loaded[m.Hash], m.LoadedAt())
	}

	var neighbors []neighbor
	for hash, at := range loaded {
		n := neighbor{loaded: at, names: lists[hash].Names}
		var others []string
		for name := range n.names {
			if own.find(name) == nil {
				others = append(others, name)
			}
		}

		n.sharesJobs = len(others) < len(n.names)
		n.otherJobs = make([]otherJob, len(others))
		err := s.store.ForEach(len(others), func(i int) error {
			found, err := s.store.Inspect(ctx, others[i], 1, 0)
			n.otherJobs[i] = otherJob{when: found.When, lastClaimed: found.LastClaimed, interval: intervalAfter(parseWhen(found.When), roster.Now)}
			return err
		})
		if err != nil {
			return nil, err
		}

		neighbors = append(neighbors, n)
	}

	return neighbors, nil
}

// mayReplace reports whether the neighbor could be another version of the job's config file, which overlapped with
// it during a deploy. The job was running until lastSeen.
//
// A neighbor that ran alongside the job for two ticks is not such a version. Neither is one that predates the job or
// shares no jobs with this scheduler, unless one of its jobs could be this one after an edit: a job with the same
// scheduled times, or one that has run since and is at most four times as frequent.
func (n neighbor) mayReplace(j *Job, st jobstore.State, lastSeen time.Time) bool {
	created := st.Created.Time()
	coexistedForTwoTicks := !j.lastButOne(laterOf(n.loaded, st.Since.Time()), lastSeen).IsZero()
	if n.names[j.Name] || coexistedForTwoTicks {
		return false
	}

	isUnrelated := len(n.otherJobs) > 0 && !n.sharesJobs
	if !isUnrelated && n.loaded.After(created) { // it may have removed the job
		return true
	}

	// An edited job may have a new name and new times. A far more frequent job is presumably unrelated, unless it could
	// be a crontab entry that was just deployed: editing such an entry renames it.
	mayBeDeploy := n.loaded.After(created) && lastSeen.Sub(n.loaded) < maxOverlap
	when := j.When.String()
	interval := intervalAfter(j.When, lastSeen)
	return slices.ContainsFunc(n.otherJobs, func(other otherJob) bool {
		isFarMoreFrequent := other.interval > 0 && other.interval < interval/4
		mayBeEditedEntry := mayBeDeploy && strings.HasPrefix(when, "cron ") && strings.HasPrefix(other.when, "cron ")
		hasRunSince := other.lastClaimed > st.DoneUntil
		return other.when == when || (hasRunSince && (mayBeEditedEntry || !isFarMoreFrequent))
	})
}

// intervalAfter returns the time between the next two ticks, or zero if there are fewer.
func intervalAfter(when When, after time.Time) time.Duration {
	next := when.Next(after)
	if next.IsZero() {
		return 0
	}

	return max(0, when.Next(next).Sub(next))
}
