package schedule

import (
	"sync"

	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A memory is what a process knows of a job, for a Redis that comes back empty or with older data. It is safe for
// concurrent use.
type memory struct {
	mu    sync.Mutex
	known jobstore.Known
	over  jobstore.RunName // the last run that Redis had with a final outcome
	end   jobstore.Finish  // of this process's last run
}

// learn notes a state that Redis has returned.
func (m *memory) learn(st jobstore.State) {
	if st.Last != st.New || st.Now/1000-st.New >= settleMost.Milliseconds() { // else another process may still know a later tick
		m.learnTick(st.Last, st.Mark)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.known.Started = st.Started
	if st.Switch.IsAfter(m.known.Switch) {
		m.known.Switch = st.Switch
	}
	last, isUnfinished := st.Unfinished()
	if !isUnfinished {
		last = st.Ended
		m.over = last.RunName
	}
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
}

func (m *memory) recall() jobstore.Known {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.known
}

// missingEnd returns the end of this process's last run, if a state lacks it.
func (m *memory) missingEnd(st jobstore.State) (end jobstore.Finish, isMissing bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	last, isUnfinished := st.Unfinished()
	return m.end, isUnfinished && last == m.end.Attempt && (st.Running != nil || m.end.IsDone)
}

// isOver reports whether Redis once had the final outcome of a run.
func (m *memory) isOver(run jobstore.RunName) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.over == run
}
