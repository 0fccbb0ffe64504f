package ledger

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A halted job writes nothing until an operator chooses a recovery option. A halt has
// one of two causes: Redis was emptied, or it was rolled back to older data. flushstate.JudgeLoss decides
// which losses halt the job.

// A haltRecord describes a halt.
type haltRecord struct {
	Since time.Time `json:"since"`

	// The remaining fields are set only after a rollback. Their times are in Unix microseconds.
	MissingWriteAt int64         `json:"lacks,omitempty"`   // the last write that the database knows of and Redis lacks
	LostPeriod     time.Duration `json:"lost,omitempty"`    // an upper bound on the period whose writes are lost
	ResumedAt      int64         `json:"lost_at,omitempty"` // roughly when Redis started accepting writes again
}

// halt returns the record of the current halt, or the zero value if the job is not halted.
func (c Control) halt() haltRecord { return decodeRecord[haltRecord](c.fields[fieldHalt]) }

// IsHalted reports whether a process has noticed that Redis lost the job's data, and no operator has decided
// yet.
func (c Control) IsHalted() bool { return c.fields[fieldHalt] != "" }

// IsRolledBack reports whether the job is halted because Redis has older data than the rows, as opposed to no
// data.
func (c Control) IsRolledBack() bool { return c.IsHalted() && c.halt().MissingWriteAt != 0 }

// HaltedSince returns when the halt began.
func (c Control) HaltedSince() time.Time { return c.halt().Since }

// LostWrites returns an upper bound on the period whose writes Redis lost, and roughly when it ended. Both
// are zero if they are unknown, or if Redis was not rolled back.
func (c Control) LostWrites() (lost time.Duration, at time.Time) {
	record := c.halt()
	if record.ResumedAt > 0 {
		at = time.UnixMicro(record.ResumedAt).UTC()
	}
	return record.LostPeriod, at
}

// HaltForRollback halts the job because a Redis server was rolled back to an older position. It does nothing
// if an operator has accepted a loss since seen was read, or if the control hash is missing.
func (l *Ledger) HaltForRollback(ctx context.Context, seen Control, r *flushstate.Rollback) (Control, error) {
	return l.update(ctx, func(c Control) {
		wasAcceptedSince := c.AcceptedAt() != seen.AcceptedAt()
		if wasAcceptedSince || !c.hasDatabase() {
			return
		}
		c.beginHalt(newRollbackRecord(r, c.now))
	})
}

// newRollbackRecord estimates which writes a rollback has lost.
func newRollbackRecord(rollback *flushstate.Rollback, now int64) haltRecord {
	// IsRolledBack recognizes a rollback by this time, so it must not be 0.
	missingWriteAt := max(1, rollback.Expected.At)

	// Redis resumed after the write that it lacks, and after its latest restart. StartedBy is rounded up to a
	// whole second, so the estimate is capped at the current time.
	resumedAt := max(rollback.Expected.At, rollback.Server.StartedBy)
	resumedAt = min(resumedAt, now)

	return haltRecord{
		MissingWriteAt: missingWriteAt,
		LostPeriod:     rollback.Lost(),
		ResumedAt:      resumedAt,
	}
}

// haltAsEmptied halts the job because Redis has no data, as opposed to older data.
func (c Control) haltAsEmptied() { c.beginHalt(haltRecord{}) }

// beginHalt halts the job. An earlier halt stays as it is.
func (c Control) beginHalt(record haltRecord) {
	if !c.IsHalted() {
		record.Since = c.ReadAt()
		c.fields[fieldHalt] = encodeRecord(record)
		c.raiseField(fieldUnreviewed)
	}
}

// A halt ends when the loss is accepted, or when a load has repopulated Redis from the database.
//
// Take mappings halt separately when they find a gap between the staging logs and the database. beginGeneration
// accepts every gap so far, so whether it is called depends on the loss:
//
//	Redis was    Consumed entries                New generation
//	emptied      the staged ones are gone        always
//	rolled back  written ones may be back        only if an operator agrees to write them twice

// AcceptLoss lets the job continue with the data that Redis has now. It ends any halt, revokes the lease of
// any load, and also covers a loss that no worker has noticed yet. isByOperator means that an operator asked.
func (l *Ledger) AcceptLoss(ctx context.Context, isByOperator bool) (Control, error) {
	return l.update(ctx, func(c Control) {
		if isByOperator && (c.IsRolledBack() || c.mayHaveUnnoticedGap()) {
			c.beginGeneration()
		}
		c.raiseField(fieldUnreviewed) // no halt has recorded an unnoticed loss
		c.acceptLoss()
	})
}

// mayHaveUnnoticedGap reports whether a cluster primary may have lost staged batches without a worker noticing.
// That loss must be accepted now, because acceptLoss resets the canary keys that would reveal it.
func (c Control) mayHaveUnnoticedGap() bool {
	hasKnownGap := c.fields[fieldRestored] != ""
	return c.HasCanaries() && !hasKnownGap
}

// acceptLoss ends the halt, revokes the lease of any load, and resets loss detection.
func (c Control) acceptLoss() {
	c.endHalt()
	c.fields[fieldLoad] = ""
	c.resetCanaries()

	// The next worker must not mistake the missing database identity for a new loss.
	if !c.hasDatabase() {
		c.fields[fieldAccepted] = "1"
	}
}

// endHalt ends the halt of the whole job.
func (c Control) endHalt() {
	// Redis may have been emptied without a worker having halted the job yet.
	isHaltedAsEmptied := c.IsHalted() && !c.IsRolledBack()
	if isHaltedAsEmptied || !c.hasDatabase() {
		c.beginGeneration()
	}
	c.acceptPositions()

	// Clear a copy of the halt (see control_pauses.go), but keep an operator's pause.
	if !c.IsPaused() {
		c.fields[fieldPause] = ""
	}
	c.fields[fieldHalt] = ""
	c.fields[fieldLoaded] = ""
}
