package monitor

import (
	"cmp"
	"slices"
)

// An urgency ranks a state. Banners and job statuses use the same ranking, so they lead with the same state.
type urgency int

// The urgencies, starting with the highest.
const (
	blocksAllJobs urgency = iota
	awaitsDecision
	blocksWork // of a whole schedule or flush job
	failsCheck // such as parked keys or a failed run, which don't hold up other work
	losesData  // it fails no check, but unlike a pause, nobody asked for it
	noteworthy
	routine
)

func (s State) urgency() urgency {
	switch {
	case s.traits().isOfRedis:
		return blocksAllJobs
	case s.IsHalt:
		return awaitsDecision
	case s.Fails && s.Job == "" && !s.traits().blocksNothing:
		return blocksWork
	case s.Fails:
		return failsCheck
	case s.Name == StateRowsMissing:
		return losesData
	case s.IsRoutine():
		return routine
	}

	return noteworthy
}

// ByUrgency returns a copy of states, most urgent first. States of equal urgency keep their order. A mapping that an
// operator paused fails a check, but ranks like any other pause if rows are missing.
func ByUrgency(states []State) []State {
	areRowsMissing := slices.ContainsFunc(states, func(s State) bool { return s.Name == StateRowsMissing })
	rank := func(s State) urgency {
		if areRowsMissing && s.Name == StateMapping && s.Decision == nil { // a manual pause has no recovery options
			return noteworthy
		}

		return s.urgency()
	}

	return slices.SortedStableFunc(slices.Values(states), func(a, b State) int { return cmp.Compare(rank(a), rank(b)) })
}

// mainState returns the most urgent of a job's own states and of the schedule's failures that affect it.
func (s *Schedule) mainState(job string) State {
	var states []State
	for _, state := range s.States {
		if state.Job == job || state.Fails && state.concerns(job) {
			states = append(states, state)
		}
	}

	if len(states) == 0 {
		return State{Name: StateOK}
	}

	return ByUrgency(states)[0]
}

// mainState returns the job's most urgent state. A healthy job's routine delay counts as OK.
func (s *Flush) mainState() State {
	state := ByUrgency(s.Summary())[0]
	isHealthy := s.Health().OK
	if state.IsRoutine() && isHealthy {
		return State{Name: StateOK}
	}

	state.Fails = !isHealthy
	return state
}
