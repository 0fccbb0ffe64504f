package schedule

import (
	"cmp"
	"sync"

	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A memory is what a process knows of a job, for a Redis that comes back empty or with older data. It is safe for
// concurrent use.
type memory struct {
	mu       sync.Mutex
	known    jobstore.Known
	reported jobstore.Attempt // the last one that a process has reported as lost
	begun    int64            // the latest tick for which a run has begun
	over     jobstore.Finish  // of the last run that Redis had with a final outcome
	end      jobstore.Finish  // of this process's last run
}

// learn notes a state that Redis has returned.
func (m *memory) learn(st jobstore.State) {
	if st.Last != st.New || st.Now/1000-st.New >= settleMost.Milliseconds() { // else another process may still know a later tick
		m.learnTick(st.Last, st.Mark)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.known.Started = st.Started
	m.reported = cmp.Or(st.Reported, m.reported)
	m.known.Running = nil
	if run := st.Running; run != nil && run.Kind == jobstore.Tick && run.Number <= st.Last && st.Now/1000-st.Started >= watchAfter.Milliseconds() {
		m.known.Running = run // a younger one has probably ended by the time that Redis loses it
	}
	if st.Switch.IsAfter(m.known.Switch) {
		m.known.Switch = st.Switch
	}
	last, isUnfinished := st.Unfinished()
	if !isUnfinished {
		last = st.Ended
	}
	if !isUnfinished && last.Kind != "" && (last.Kind == jobstore.Trigger || last.Number <= st.Last) {
		m.over = jobstore.Finish{Attempt: last, Outcome: st.Outcome, IsDone: true}
	}
	m.begun = max(m.begun, st.Begun)
	if last.Kind == jobstore.Trigger {
		m.known.Taken = last.Number
	}
}

// learnTick notes that a tick and all before it count as done. A mark of another tick is ignored.
func (m *memory) learnTick(last int64, mark cron.Mark) {
	if mark.Last != last {
		mark = cron.Mark{Last: last, Tick: last}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if mark.Tick > m.known.Done.Tick {
		m.known.Done = mark
	}
}

// learnDone notes that a run must not begin again.
func (m *memory) learnDone(run jobstore.RunName, mark cron.Mark) {
	if run.Kind == jobstore.Tick {
		m.learnTick(max(run.Number, mark.Last), mark)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.known.Taken = run.Number
}

// learnEnd notes how this process has ended a run.
func (m *memory) learnEnd(end jobstore.Finish) {
	if end.IsDone {
		m.learnDone(end.RunName, end.Mark)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.end = end
	if m.known.Done.Last == 0 && end.Kind == jobstore.Tick { // to an empty Redis, the job would be new, and this tick done
		m.known.Done = cron.Mark{Last: end.Number - 1, Tick: end.Number - 1}
	}
}

func (m *memory) recall() jobstore.Known {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.known
}

// missingEnd returns the end of a run that this process knows, and a state lacks.
func (m *memory) missingEnd(st jobstore.State) (end jobstore.Finish, isMissing bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	last, isUnfinished := st.Unfinished()
	switch {
	case isUnfinished && last == m.end.Attempt:
		return m.end, st.Running != nil || m.end.IsDone
	case isUnfinished && last.RunName == m.over.RunName && m.over.Outcome != "":
		end = m.over
		end.Attempt = last
		if Outcome(end.Outcome) != OK {
			end.Error = "Redis has lost the reason; it is in the log of the process"
		}
		return end, true
	}
	return m.end, st.Running == nil && st.Last > 0 && !m.end.IsDone && m.end.Number > max(st.Last, st.Begun)
}

// lacksBegunTick reports whether a state has lost a tick that has begun, and is not done.
func (m *memory) lacksBegunTick(st jobstore.State) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.begun > max(st.Last, st.Begun)
}

// isSettled reports whether Redis once had the final outcome of an attempt, or the report of its loss.
func (m *memory) isSettled(a jobstore.Attempt) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.over.RunName == a.RunName || m.reported == a
}
