package schedulerules

import "time"

// ScheduleFacts are the unexported part of a schedule.Status.
type ScheduleFacts struct {
	// Unconfirmed has the labels of the schedulers whose last heartbeat is in the future. They may be alive or dead.
	Unconfirmed []string
}

// JobFacts are the unexported part of a schedule.JobStatus.
type JobFacts struct {
	// StalledUntil is the future time up to which the job's ticks count as done, or zero.
	StalledUntil time.Time

	// StalledFormerName is the job's former name, if its ticks count as done too. An observer doesn't know it.
	StalledFormerName string

	// IsRemoved reports whether an observer has found that no running scheduler has the job.
	IsRemoved bool

	// IsReserved reports whether all running schedulers have the job under another name, and only reserve this one.
	IsReserved bool

	// SucceededAt replaces the end of the last successful run, if that is in the future.
	SucceededAt time.Time
}

// Hidden adds facts to a public struct that embeds it, without adding them to its API or its JSON encoding.
type Hidden[T any] struct{ facts T }

func (h *Hidden[T]) hidden() *T { return &h.facts }

// FactsOf returns the facts of a *schedule.Status or a *schedule.JobStatus.
func FactsOf[T any](status interface{ hidden() *T }) *T { return status.hidden() }
