package take

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
)

// A haltState tracks whether a mismatch between Redis and the database has halted the consumer (mismatches.go).
// The halt lasts until the mismatch is gone or an operator accepts the loss, which starts a new generation.
type haltState struct {
	isActive    bool
	generation  int64     // the generation in which the mismatch was found
	confirmedAt time.Time // when the mismatch was last seen

	examinedJobHalt time.Time // the start of the last halt of the whole job that LookForMismatches examined
}

func (h *haltState) begin(generation int64) {
	h.isActive = true
	h.generation = generation
	h.confirmedAt = time.Now()
}

func (h *haltState) postponeRecheck() { h.confirmedAt = time.Now() }

func (h *haltState) end() { h.isActive = false }

// isActiveIn reports whether the consumer is halted in a generation. Accepting the loss starts a new one.
func (h *haltState) isActiveIn(generation int64) bool {
	return h.isActive && h.generation == generation
}

// isRecentlyConfirmed reports whether it is too early to look for the mismatch again.
func (h *haltState) isRecentlyConfirmed(generation int64) bool {
	return h.isActiveIn(generation) && time.Since(h.confirmedAt) < job.CheckInterval
}
