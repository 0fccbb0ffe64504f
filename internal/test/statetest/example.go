package statetest

import (
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

var (
	now     = time.Date(2024, 3, 1, 12, 0, 0, 0, time.UTC)
	hourAgo = now.Add(-time.Hour)
)

// An Example is a named situation, with the states that it causes.
type Example struct {
	Name   string
	States []monitor.State

	// The subject of the states. At most one is set.
	Schedule *monitor.Schedule
	Flush    *monitor.Flush
}

// Examples returns all examples, sorted by name.
func Examples() []Example {
	examples := slices.Concat(scheduleExamples(), flushExamples(), overviewExamples())
	slices.SortFunc(examples, func(a, b Example) int { return strings.Compare(a.Name, b.Name) })
	return examples
}
