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

func compareUrgency(a, b State) int { return cmp.Compare(a.urgency(), b.urgency()) }

// ByUrgency returns a copy of states, most urgent first. States of equal urgency keep their order.
func ByUrgency(states []State) []State {
	return slices.SortedStableFunc(slices.Values(states), compareUrgency)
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

	return slices.MinFunc(states, compareUrgency)
}

// mainState returns the job's most urgent state. A healthy job's routine delay counts as OK.
func (s *Flush) mainState() State {
	state := slices.MinFunc(s.Summary(), compareUrgency)
	isHealthy := s.Health().OK
	if state.IsRoutine() && isHealthy {
		return State{Name: StateOK}
	}

	state.Fails = !isHealthy
	return state
}
