package ledger

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file halts and resumes a job after Redis loses its data. flushstate.JudgeLoss decides which losses halt the job.
//
// In every release, a worker writes its database's identity to the control hash before it claims the job in
// the database. So if the database has a claim and Redis has no identity, Redis has lost the job's data. That covers the
// slot of the job's own keys; canary_keys.go covers the other slots of a cluster.
//
// To begin a generation means to accept that Redis and the database may disagree about the entries taken so far.

// IsLost reports whether Redis has lost the job's own keys in a way that requires a halt, and no process has handled that
// yet. claimed means that the job has a claim in the database.
func (l *Ledger) IsLost(ctx context.Context, c Control, claimed bool, evidence flushstate.LossEvidence) (bool, error) {
	if !c.isMissing(claimed) {
		return false, nil
	}
	verdict, last, err := l.assessMissingControl(ctx, evidence)
	if err != nil {
		return false, err
	}
	wasEvictedDuringHalt := verdict == flushstate.GoOn && last.IsHalted()
	return verdict == flushstate.HaltJob || wasEvictedDuringHalt, nil
}

// assessMissingControl returns the verdict on a missing control hash, and this process's last snapshot of it.
func (l *Ledger) assessMissingControl(ctx context.Context, evidence flushstate.LossEvidence,
) (verdict flushstate.Verdict, last Control, err error) {
	var missing flushstate.MissingKeys // a copy, to leave the caller's evidence unchanged
	if evidence.MissingKeys != nil {
		missing = *evidence.MissingKeys
	}
	// Recovering from eviction requires a snapshot, because the hash may have held a halt or a pause.
	if remembered := l.lastControl.Load(); remembered != nil {
		last = *remembered
		missing.AreEvicted, err = l.isControlEvicted(ctx, last)
		if err != nil {
			return verdict, last, err
		}
	}
	evidence.MissingKeys = &missing
	return flushstate.JudgeLoss(evidence), last, nil
}

// isMissing reports whether the control hash is lost, and that loss is not accepted yet.
func (c Control) isMissing(claimed bool) bool {
	return claimed && !c.hasDatabase() && c.fields[fieldAccepted] == ""
}

// recoverControl rebuilds a missing control hash in c from this process's last snapshot. The verdict on the loss decides
// which fields are restored, and whether the job halts.
func (l *Ledger) recoverControl(ctx context.Context, c Control, evidence flushstate.LossEvidence) error {
	verdict, last, err := l.assessMissingControl(ctx, evidence)
	if err != nil {
		return err
	}
	switch verdict {
	case flushstate.GoOn: // it was only evicted
		const anyPrefix = ""
		c.restoreFields(last, anyPrefix)
		c.acceptPositions()
	case flushstate.Report: // Redis was emptied, but all mappings use take: keep the mapping records and pauses
		c.restoreFields(last, fieldMeanings, fieldMappings, fieldMappingPause, fieldFound, fieldProved, fieldMatched)
		if last.IsPaused() {
			c.fields[fieldPause] = last.fields[fieldPause]
		}
		c.acceptEmptied(evidence.MissingKeys)
	default:
		c.restoreFields(last, fieldMeanings)
		c.haltAsEmptied()
	}
	return nil
}

// RemembersControl reports whether this process has read the control hash before it was lost.
func (l *Ledger) RemembersControl() bool { return l.lastControl.Load() != nil }

// RemembersRestore reports whether this process's last snapshot of the control hash shows the take mappings as halted
// after a restore.
func (l *Ledger) RemembersRestore() bool {
	last := l.lastControl.Load()
	return last != nil && last.RestoredAt() > 0
}

// restoreFields fills in the missing fields whose names have one of the prefixes.
func (c Control) restoreFields(from Control, prefixes ...string) {
	for name, value := range from.fields {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			c.fields[name] = cmp.Or(c.fields[name], value)
		}
	}
}

// acceptEmptied lets a job with only take mappings continue after a server was emptied or started empty. That is safe,
// because an empty server can't hold entries that were already written.
func (c Control) acceptEmptied(missing *flushstate.MissingKeys) {
	cause := "Redis has restarted without its data"
	if missing.AreFlushed {
		cause = "FLUSHDB or FLUSHALL has emptied Redis"
	}
	c.beginGeneration()
	c.resetCanaries()
	c.recordLoss(LossOfKeys, cause+", so the entries that were not written then are lost, "+
		"as is a pause that no worker had seen; the job goes on, because it only takes")
}

// A haltRecord describes a halt. Its JSON extends that of a pause, and is also stored as one, because older versions know
// only pauses.
type haltRecord struct {
	Reason string    `json:"reason"`
	By     string    `json:"by"`
	Since  time.Time `json:"since"`

	// These are set if Redis was restored from an older snapshot.
	MissingWriteAt int64         `json:"lacks,omitempty"`   // the last write that the database knows of and Redis lacks
	LostPeriod     time.Duration `json:"lost,omitempty"`    // an upper bound on the period whose writes are lost
	ResumedAt      int64         `json:"lost_at,omitempty"` // roughly when Redis started accepting writes again
}

const haltReason = "Redis has lost the job's data; run flush load or flush resume --accept-empty, with a version that has them"

func (c Control) halt() haltRecord { return decodeRecord[haltRecord](c.fields[fieldHalt]) }

// beginHalt halts the job, and pauses it for older versions. An earlier halt or pause stays as it is.
func (c Control) beginHalt(record haltRecord) {
	record.Reason = haltReason
	record.By = "lockkeeper"
	record.Since = c.ReadAt()
	if !c.IsHalted() {
		c.fields[fieldHalt] = encodeRecord(record)
	}
	if c.fields[fieldPause] == "" {
		c.fields[fieldPause] = c.fields[fieldHalt]
	}
}

// haltAsEmptied halts the job because Redis has no data, as opposed to older data.
func (c Control) haltAsEmptied() { c.beginHalt(haltRecord{}) }

// HaltForRollback halts the job because a Redis server was rolled back to an older position. It does nothing if an
// operator has accepted a loss since seen was read, or if the control hash is missing.
func (l *Ledger) HaltForRollback(ctx context.Context, seen Control, r *flushstate.Rollback) (Control, error) {
	return l.update(ctx, func(c Control) {
		if c.AcceptedAt() != seen.AcceptedAt() || !c.hasDatabase() {
			return
		}
		resumedAt := max(r.Expected.At, r.Server.StartedBy)
		c.beginHalt(haltRecord{
			MissingWriteAt: max(1, r.Expected.At), // 0 would mean that Redis was emptied
			LostPeriod:     r.Lost(),
			ResumedAt:      min(c.now, resumedAt),
		})
	})
}

// endHalt ends the halt of the whole job. After a rollback, the mappings with take can still halt by themselves, because
// only an operator may decide to write entries twice.
func (c Control) endHalt() {
	if c.wasEmptied() {
		c.beginGeneration() // the staged batches are lost too
	}
	c.acceptPositions()
	if !c.IsPaused() { // clear the copy of the halt, but keep an operator's pause
		c.fields[fieldPause] = ""
	}
	c.fields[fieldHalt] = ""
	c.fields[fieldLoaded] = ""
}

// wasEmptied reports whether Redis was emptied, whether or not a worker has halted the job for that yet.
func (c Control) wasEmptied() bool {
	isHaltedAsEmptied := c.IsHalted() && !c.IsRolledBack()
	return isHaltedAsEmptied || !c.hasDatabase()
}

// IsHalted reports whether a process has noticed that Redis lost the job's data, and no operator has decided yet.
func (c Control) IsHalted() bool { return c.fields[fieldHalt] != "" }

// IsRolledBack reports whether the job is halted because Redis has older data than the rows, as opposed to no data.
func (c Control) IsRolledBack() bool { return c.IsHalted() && c.halt().MissingWriteAt != 0 }

// HaltedSince returns when the halt began.
func (c Control) HaltedSince() time.Time { return c.halt().Since }

// LostWrites returns an upper bound on the period whose writes Redis lost, and roughly when it ended. Both are zero if
// they are unknown, or if Redis was not rolled back.
func (c Control) LostWrites() (lost time.Duration, at time.Time) {
	record := c.halt()
	if record.ResumedAt > 0 {
		at = time.UnixMicro(record.ResumedAt).UTC()
	}
	return record.LostPeriod, at
}

// AcceptLoss lets the job continue with the data that Redis has now. It ends any halt, revokes the lease of any load, and
// also covers a loss that no worker has noticed yet. With isByOperator, it additionally accepts that consumed entries may
// be written twice after a rollback.
func (l *Ledger) AcceptLoss(ctx context.Context, isByOperator bool) (Control, error) {
	return l.update(ctx, func(c Control) {
		// A primary may have lost its staged batches without anyone noticing yet. acceptLoss resets the canary keys, which
		// would have shown that, so this loss is accepted now too.
		mayLackStaged := c.HasCanaries() && c.fields[fieldRestored] == ""
		if isByOperator && (c.IsRolledBack() || mayLackStaged) {
			c.beginGeneration()
		}
		c.acceptLoss()
	})
}

// acceptLoss ends the halt, revokes the lease of any load, and resets loss detection.
func (c Control) acceptLoss() {
	c.endHalt()
	c.fields[fieldLoad] = ""
	c.resetCanaries()
	if !c.hasDatabase() {
		c.fields[fieldAccepted] = "1" // keeps the next worker from treating the missing identity as a new loss
	}
}
