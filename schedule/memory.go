package schedule

import (
	"cmp"
	"slices"
	"sync"

	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A memory is a scheduler's copy of a job's state, used to repair Redis after it restarts empty or from an older
// snapshot. It is safe for concurrent use.
type memory struct {
	mu          sync.Mutex
	known       jobstore.Known
	reported    jobstore.Attempt // the last attempt that was reported as lost
	lastClaimed int64            // see jobstore.State
	lastMissed  int64            // see jobstore.State
	ownEnd      jobstore.Finish  // the outcome of this scheduler's last run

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
	if st.DoneUntil != st.Created || st.NowMicros/1000-st.Created >= recoveryWindow.Milliseconds() { // else another scheduler may still know a later tick
		m.learnTick(st.DoneUntil, st.ZonedTick)
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	m.known.Started = st.Started
	m.known.CanceledTrigger = max(m.known.CanceledTrigger, st.CanceledTrigger)
	m.reported = cmp.Or(st.Reported, m.reported)
	m.known.Running = nil
	if run := st.Running; run != nil && run.Kind == jobstore.Tick && run.Number <= st.DoneUntil && st.NowMicros/1000-st.Started >= watchAfter.Milliseconds() {
		m.known.Running = run // a more recent run will probably end before Redis loses it
	}

	if st.PauseChange.IsAfter(m.known.PauseChange) {
		m.known.PauseChange = st.PauseChange
	}

	last, isUnfinished := st.Unfinished()
	if !isUnfinished {
		last = st.Ended
	}

	if !isUnfinished && last.Kind != "" && (last.Kind == jobstore.Trigger || last.Number <= st.DoneUntil) {
		m.addCompleted(completedRun{Attempt: last, outcome: st.Outcome})
	}

	m.lastClaimed = max(m.lastClaimed, st.LastClaimed)
	if last.Kind == jobstore.Trigger {
		m.known.ClaimedTrigger = last.Number
	}
}

// addCompleted remembers a run's outcome. The caller must hold m.mu.
func (m *memory) addCompleted(run completedRun) {
	if i := m.findCompleted(run.RunName); i >= 0 {
		m.completed[i] = run
		return
	}

	switch {
	case run.Kind == jobstore.Tick && run.Number >= m.lastClaimed: // restoring this tick discards any earlier run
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
func (m *memory) learnTick(last int64, zonedTick cron.ZonedTick) {
	if zonedTick.Last != last {
		zonedTick = cron.ZonedTick{Last: last, Tick: last}
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if zonedTick.Tick > m.known.Done.Tick {
		m.known.Done = zonedTick
	}
}

// learnStart records when the last attempt started.
func (m *memory) learnStart(started int64) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.known.Started = max(m.known.Started, started)
}

// learnMissed records a tick that missed its deadline, and returns the latest such tick.
func (m *memory) learnMissed(tick int64) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.lastMissed = max(m.lastMissed, tick)
	return m.lastMissed
}

// learnDone records that a run must not start again.
func (m *memory) learnDone(run jobstore.RunName, zonedTick cron.ZonedTick) {
	if run.Kind == jobstore.Tick {
		m.learnTick(max(run.Number, zonedTick.Last), zonedTick)
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	m.known.ClaimedTrigger = run.Number
}

// learnEnd records the outcome of a run on this scheduler.
func (m *memory) learnEnd(end jobstore.Finish) {
	if end.IsDone {
		m.learnDone(end.RunName, end.ZonedTick)
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	m.ownEnd = end
	if m.known.Done.Last == 0 && end.Kind == jobstore.Tick { // an empty Redis would treat the job as new, and skip this tick
		m.known.Done = cron.ZonedTick{Last: end.Number - 1, Tick: end.Number - 1}
	}
}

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
	i := m.findCompleted(last.RunName)
	hasCompleted := i >= 0 && last.Fence <= m.completed[i].Fence // a later attempt is a rerun, which may be in progress
	switch {
	case isUnfinished && last == m.ownEnd.Attempt:
		return m.ownEnd, st.Running != nil || m.ownEnd.IsDone
	case isUnfinished && hasCompleted && m.completed[i].outcome != "":
		end = jobstore.Finish{Attempt: last, Outcome: m.completed[i].outcome, IsDone: true}
		if Outcome(end.Outcome) != OK {
			end.Error = "Redis has lost the reason; it is in the log of the process"
		}

		return end, true
	}

	return m.ownEnd, st.Running == nil && st.DoneUntil > 0 && !m.ownEnd.IsDone && m.ownEnd.Number > max(st.DoneUntil, st.LastClaimed)
}

// lacksClaimedTick reports whether Redis has lost the claim of an unfinished tick.
func (m *memory) lacksClaimedTick(st jobstore.State) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.lastClaimed > max(st.DoneUntil, st.LastClaimed)
}

// isSettled reports whether Redis once had the final outcome of an attempt, or the report of its loss.
func (m *memory) isSettled(a jobstore.Attempt) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.findCompleted(a.RunName) >= 0 || m.reported == a
}
