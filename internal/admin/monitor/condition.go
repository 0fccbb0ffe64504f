package monitor

import (
	"slices"
	"time"
)

// A Condition is the one state that matters most for a job, and how long the job has been in it.
type Condition struct {
	State
	Age Age
}

// An Age is how long something has lasted. The zero value means that this is unknown.
type Age struct {
	Duration  time.Duration
	IsMinimum bool // it may have lasted longer
}

// An onset is when a collector first saw a job in its current state.
type onset struct {
	state   string
	at      time.Time
	isFirst bool // the collector didn't see the state before it
}

// JobCondition returns the condition of a scheduled job. Its Age goes back only as far as the collector's own record.
func (c *Collector) JobCondition(j ScheduledJob) Condition {
	state := j.Schedule.mainState(j.Job.Name)
	return Condition{state, c.record.ageOf(j.subject(), state.Name)}
}

// FlushCondition returns the condition of a flush job.
func (c *Collector) FlushCondition(f *Flush) Condition {
	state := f.mainState()
	since := f.beginningOf(state)
	if since.IsZero() {
		return Condition{state, c.record.ageOf(subject{"flush", f.Job, ""}, state.Name)}
	}

	isSample := state.Name == StateParked && f.parkedCauses.read < f.Parked
	return Condition{state, Age{max(time.Millisecond, f.At.Sub(since)), isSample}}
}

// mainState returns the state that fails a job's check or, if there is none, the job's own first state.
func (s *Schedule) mainState(job string) State {
	i := slices.IndexFunc(s.States, func(state State) bool { return state.Fails && state.concerns(job) })
	if i < 0 {
		i = slices.IndexFunc(s.States, func(state State) bool { return state.Job == job })
	}

	if i < 0 {
		return State{Name: StateOK}
	}

	return s.States[i]
}

// mainState returns the job's first failure or, if there is none, its first state that isn't a routine delay.
func (s *Flush) mainState() State {
	i := slices.IndexFunc(s.States, func(state State) bool { return state.Fails })
	if i < 0 {
		i = slices.IndexFunc(s.States, func(state State) bool { return !state.isRoutine() })
	}

	state := s.States[max(0, i)]
	if state.isRoutine() && s.Health().OK {
		return State{Name: StateOK}
	}

	state.Fails = !s.Health().OK
	return state
}

// beginningOf returns when a state began, or zero if Redis has no record of that.
func (s *Flush) beginningOf(state State) (since time.Time) {
	switch state.Name {
	case StateParked:
		return s.parkedCauses.first
	case StateRestored:
		return s.Restored
	case StateEmptied:
		if s.Emptied != nil {
			return s.Emptied.Since
		}
	case StatePaused, StateMapping:
		for _, p := range s.Pauses {
			isOfState := (p.Table == "") == (state.Name == StatePaused)
			if isOfState && (since.IsZero() || p.Since.Before(since)) {
				since = p.Since
			}
		}
	}

	return since
}

// updateOnsets records when each job entered its main state. An outage resets the record, because it hides changes.
func (r *record) updateOnsets(o *Overview) {
	before := r.onsets
	r.onsets = make(map[subject]onset, len(before))
	if !o.Redis.Answers {
		return
	}

	observe := func(job subject, state State) {
		last, isKnown := before[job]
		if last.state != state.Name {
			last = onset{state.Name, o.At, !isKnown}
		}

		r.onsets[job] = last
	}

	for _, f := range o.Flushes {
		observe(subject{"flush", f.Job, ""}, f.mainState())
	}

	for _, s := range o.Schedules {
		for i := range s.Jobs {
			observe(ScheduledJob{s, &s.Jobs[i]}.subject(), s.mainState(s.Jobs[i].Name))
		}
	}
}

// ageOf returns how long the record has shown a job in the named state.
func (r *record) ageOf(job subject, state string) Age {
	r.mu.Lock()
	defer r.mu.Unlock()

	began := r.onsets[job]
	if began.state != state {
		return Age{}
	}

	return Age{r.last.Sub(began.at), began.isFirst}
}
