package schedule

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A memory is a scheduler's copy of a job's state, used to repair Redis after it restarts empty or from an older
// snapshot. It is safe for concurrent use.
type memory struct {
	mu          sync.Mutex
	known       jobstore.Known   // sent with every join; its last done tick never moves back
	reported    jobstore.Attempt // the last attempt that was reported as lost
	lastClaimed jobstore.Millis  // the highest State.LastClaimed seen
	lastMissed  jobstore.Millis  // the highest State.LastMissed seen or recorded
	gapOpened   time.Time        // see jobstore.State
	ownEnd      jobstore.Finish  // the outcome of this scheduler's last run; a later attempt clears its Failure

	// completed has the final outcomes seen in Redis, from the latest tick on. A triggered run doesn't advance the
	// job's ticks, so nothing else shows that a snapshot predates it.
	completed []completedRun
}

// A completedRun is the final attempt of a run.
type completedRun struct {
	jobstore.Attempt
	outcome string // empty if an older release recorded it
}

// maxCompleted limits memory.completed for a job that is triggered often.
const maxCompleted = 100

// learn records a state read from Redis.
func (m *memory) learn(st jobstore.State) {
	// A job that looks new may be one that Redis has lost, so its DoneUntil is only provisional.
	othersMayKnowLaterTick := st.DoneUntil == st.Created && st.Age(st.Created) < recoveryWindow
	if !othersMayKnowLaterTick {
		m.learnTick(st.DoneUntil, st.ZonedTick)
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	m.known.Started = st.Started
	m.known.Running = runWorthRestoring(st)
	m.known.CanceledTrigger = max(m.known.CanceledTrigger, st.CanceledTrigger)
	m.reported = cmp.Or(st.Reported, m.reported)
	if st.Gap.IsNewer(m.known.Gap) {
		m.known.Gap = st.Gap
	}

	if st.PauseChange.IsAfter(m.known.PauseChange) {
		m.known.PauseChange = st.PauseChange
	}

	last, isUnfinished := st.Unfinished()
	if !isUnfinished {
		last = st.Ended
	}

	isOwnEndSuperseded := last.Fence > m.ownEnd.Fence || st.Started > m.ownEnd.Started()
	if isOwnEndSuperseded {
		m.ownEnd.Failure = nil
	}

	isTrigger := last.Kind == jobstore.Trigger
	if isTrigger {
		m.known.ClaimedTrigger = last.Number
	}

	cannotRunAgain := isTrigger || st.IsDoneTick(last.RunName)
	if !isUnfinished && cannotRunAgain {
		m.addCompleted(completedRun{Attempt: last, outcome: st.Outcome})
	}

	m.lastClaimed = max(m.lastClaimed, st.LastClaimed)
}

// runWorthRestoring returns the run in progress if its tick is already done, so that nobody would repeat it. It returns
// nil for a run that has only just started, which will probably end before Redis can lose it.
func runWorthRestoring(st jobstore.State) *jobstore.Run {
	if st.Running == nil || !st.IsDoneTick(st.Running.RunName) || st.Age(st.Started) < watchAfter {
		return nil
	}

	return st.Running
}

// addCompleted remembers a run's outcome. The caller must hold m.mu.
func (m *memory) addCompleted(run completedRun) {
	if i := m.findCompleted(run.RunName); i >= 0 {
		m.completed[i] = run
		return
	}

	isLatestTick := run.Kind == jobstore.Tick && run.TickMillis() >= m.lastClaimed
	switch {
	case isLatestTick: // restoring this tick discards any earlier run
		m.completed = nil
	case len(m.completed) == maxCompleted:
		m.completed = slices.Delete(m.completed, 0, 1)
	}

	m.completed = append(m.completed, run)
}

// findCompleted returns the index of a run in m.completed, or -1. The caller must hold m.mu.
func (m *memory) findCompleted(name jobstore.RunName) int {
	return slices.IndexFunc(m.completed, func(run completedRun) bool { return run.RunName == name })
}

// learnTick records that all ticks up to last are done. It ignores a zonedTick that belongs to another tick.
func (m *memory) learnTick(last jobstore.Millis, zonedTick cron.ZonedTick) {
	if jobstore.Millis(zonedTick.Last) != last {
		zonedTick = withoutZone(last)
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if zonedTick.Tick > m.known.Done.Tick {
		m.known.Done = zonedTick
	}
}

// withoutZone returns a ZonedTick for a tick whose local time is unknown.
func withoutZone(tick jobstore.Millis) cron.ZonedTick {
	return cron.ZonedTick{Last: int64(tick), Tick: int64(tick)}
}

// learnStart records when the last attempt started.
func (m *memory) learnStart(started jobstore.Millis) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.known.Started = max(m.known.Started, started)
}

// learnMissed records a tick that missed its deadline, and returns the latest such tick.
func (m *memory) learnMissed(tick jobstore.Millis) jobstore.Millis {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.lastMissed = max(m.lastMissed, tick)
	return m.lastMissed
}

// learnDone records that a run must not start again.
func (m *memory) learnDone(run jobstore.RunName, zonedTick cron.ZonedTick) {
	if run.Kind == jobstore.Tick {
		m.learnTick(max(run.TickMillis(), jobstore.Millis(zonedTick.Last)), zonedTick)
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	m.known.ClaimedTrigger = run.Number
}

// learnClaim records that this scheduler has started an attempt.
func (m *memory) learnClaim(run jobstore.RunName) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.ownEnd.Failure = nil
	if tick := run.TickMillis(); m.known.Gap.Contains(tick) {
		m.known.Gap.After = tick
	}
}

// learnGapOpened records whether a clock has gone back into the job's gap, and returns since when, or zero.
func (m *memory) learnGapOpened(st jobstore.State, now time.Time) time.Time {
	now = now.Round(0) // compare wall clock times

	m.mu.Lock()
	defer m.mu.Unlock()

	switch {
	case !isGapOpen(st, now):
		m.gapOpened = time.Time{}
	case m.gapOpened.IsZero() || now.Before(m.gapOpened):
		m.gapOpened = now
	}

	return m.gapOpened
}

// learnEnd records the outcome of a run on this scheduler.
func (m *memory) learnEnd(end jobstore.Finish) {
	if end.IsDone {
		m.learnDone(end.RunName, end.ZonedTick)
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	m.ownEnd = end

	// Without a done tick to restore, an empty Redis would treat the job as new, and skip this tick.
	knowsDoneTick := m.known.Done.Last != 0
	if !knowsDoneTick && end.Kind == jobstore.Tick {
		m.known.Done = withoutZone(end.TickMillis() - 1)
	}
}

// recall returns what a join needs to restore the job.
func (m *memory) recall() jobstore.Known {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.known
}

// missingEnd returns an outcome that this scheduler remembers, but that is missing from st.
func (m *memory) missingEnd(st jobstore.State) (end jobstore.Finish, isMissing bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	last, isUnfinished := st.Unfinished()
	if isUnfinished && last == m.ownEnd.Attempt {
		// A run that was left for the next leader is meant to stay unfinished, but it must not look like it is running.
		return m.ownEnd, m.ownEnd.IsDone || st.Running != nil
	}

	if outcome := m.outcomeOf(last); isUnfinished && outcome != "" {
		end = jobstore.Finish{Attempt: last, Outcome: outcome, IsDone: true}
		if Outcome(outcome) != OK {
			end.Error = "Redis has lost the reason; it is in the log of the process"
		}

		return end, true
	}

	// Redis may also have lost every trace of a tick that this scheduler left for the next leader, or of a failed run.
	isIdle := st.IsKnown() && st.Running == nil
	lacksOwnOpenTick := !m.ownEnd.IsDone && m.ownEnd.TickMillis() > st.LatestTick()
	lacksOwnFailure := m.ownEnd.IsDone && m.ownEnd.Failure != nil && st.Ended != m.ownEnd.Attempt
	return m.ownEnd, isIdle && (lacksOwnOpenTick || lacksOwnFailure)
}

// outcomeOf returns the final outcome of an attempt's run, or "" if it is unknown. The caller must hold m.mu.
func (m *memory) outcomeOf(a jobstore.Attempt) string {
	i := m.findCompleted(a.RunName)
	if i < 0 {
		return ""
	}

	isRerun := a.Fence > m.completed[i].Fence
	if isRerun { // it may still be in progress
		return ""
	}

	return m.completed[i].outcome
}

// lacksClaimedTick reports whether Redis has lost the claim of an unfinished tick.
func (m *memory) lacksClaimedTick(st jobstore.State) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.lastClaimed > st.LatestTick()
}

// isSettled reports whether Redis once had the final outcome of an attempt, or the report of its loss.
func (m *memory) isSettled(a jobstore.Attempt) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.findCompleted(a.RunName) >= 0 || m.reported == a
}
