package take

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
)

// A haltState tracks whether a mismatch between Redis and the database has halted the job (mismatches.go).
// The halt lasts until the mismatch is gone or an operator accepts the loss, which starts a new generation.
type haltState struct {
	isActive    bool
	generation  int64     // the generation in which the mismatch was found
	confirmedAt time.Time // when the mismatch was last seen
	examined    time.Time // the start of the last halt that LookForMismatches examined
}

func (h *haltState) confirm(generation int64) {
	h.isActive = true
	h.generation = generation
	h.confirmedAt = time.Now()
}

func (h *haltState) end() { h.isActive = false }

// appliesTo reports whether the job is halted in a generation. Accepting the loss starts a new one.
func (h *haltState) appliesTo(generation int64) bool { return h.isActive && h.generation == generation }

// isRecentlyConfirmed reports whether it is too early to look for the mismatch again.
func (h *haltState) isRecentlyConfirmed(generation int64) bool {
	return h.appliesTo(generation) && time.Since(h.confirmedAt) < job.CheckInterval
}
