package ledger

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file begins and ends the halt of a job whose data Redis has lost. flushstate.JudgeLoss decides whether a loss
// halts the job. The control hash (Control) is the Redis hash named control, which has the state of the job.
//
// Every worker, also of an older version, writes the identity of its database into that hash before it claims the job in
// the database. So if the database has a claim and Redis has no identity, Redis has lost the job's data. That covers the
// slot of the job's own keys; canary_keys.go covers the other slots of a cluster.
//
// To begin a generation means to accept that Redis and the database may disagree about the entries taken so far.

// IsLost reports whether Redis has lost the job's own keys so that the job has to halt, and no process has dealt with
// that yet. claimed means that the database has a claim of the job. e is what the caller knows about missing keys.
func (l *Ledger) IsLost(ctx context.Context, c Control, claimed bool, e flushstate.LossEvidence) (bool, error) {
	if !c.isMissing(claimed) {
		return false, nil
	}
	verdict, last, err := l.judgeMissingControl(ctx, e)
	wasEvictedDuringHalt := verdict == flushstate.GoOn && last.IsHalted()
	return err == nil && (verdict == flushstate.HaltJob || wasEvictedDuringHalt), err
}

// judgeMissingControl returns the verdict, and the control hash as this process has last read it.
func (l *Ledger) judgeMissingControl(ctx context.Context, e flushstate.LossEvidence) (verdict flushstate.Verdict, last Control, err error) {
	missing := *cmp.Or(e.MissingKeys, &flushstate.MissingKeys{})
	e.MissingKeys = &missing
	if remembered := l.lastControl.Load(); remembered != nil { // another process can't know whether the hash had a halt or a pause
		last = *remembered
		missing.AreEvicted, err = l.isControlEvicted(ctx, last)
	}
	return flushstate.JudgeLoss(e), last, err
}

// isMissing reports whether the control hash is lost, and that loss is not accepted yet.
func (c Control) isMissing(claimed bool) bool {
	return claimed && c.Database() == "" && c.fields[fieldAccepted] == ""
}

// recoverControl gives a missing control hash its fields back if it was evicted, and otherwise begins a halt, unless the
// loss is harmless.
func (l *Ledger) recoverControl(ctx context.Context, c Control, e flushstate.LossEvidence) error {
	switch verdict, last, err := l.judgeMissingControl(ctx, e); {
	case err != nil:
		return err
	case verdict == flushstate.GoOn: // it was only evicted
		c.restoreFields(last, "") // all fields
		c.acceptPositions()
	case verdict == flushstate.Report: // Redis was emptied, but the job only takes: keep what describes its mappings and pauses
		c.restoreFields(last, fieldMeanings, fieldMappings, fieldTablePause, fieldFound, fieldProved, fieldFits)
		if last.IsPaused() {
			c.fields[fieldPause] = last.fields[fieldPause]
		}
		c.acceptEmptied(e.MissingKeys)
	default:
		c.restoreFields(last, fieldMeanings)
		c.beginHalt(haltRecord{})
	}
	return nil
}

// RemembersControl reports whether this process has read the control hash before it was lost.
func (l *Ledger) RemembersControl() bool { return l.lastControl.Load() != nil }

// RemembersRestore reports whether the lost control hash had a restore that no operator has accepted.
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

// acceptEmptied lets a job whose mappings all have take go on after a server was emptied, or has started empty. That is
// safe, because an empty server has no entry that is already written.
func (c Control) acceptEmptied(missing *flushstate.MissingKeys) {
	cause := "Redis has restarted without its data"
	if missing.AreFlushed {
		cause = "FLUSHDB or FLUSHALL has emptied Redis"
	}
	c.beginGeneration()
	c.fields[fieldCanaries] = "" // the worker sets all canary keys again
	c.recordLoss(LossOfKeys, cause+", so the entries that were not written then are lost, "+
		"as is a pause that no worker had seen; the job goes on, because it only takes")
}

// A haltRecord describes a halt. Its JSON extends that of a pause, and is also stored as one, because older versions know
// only pauses.
type haltRecord struct {
	Reason string    `json:"reason"`
	By     string    `json:"by"`
	Since  time.Time `json:"since"`

	// These are set if Redis has gone back in time.
	Lacks  int64         `json:"lacks,omitempty"`   // the time of the last write that the database knows of and Redis lacks
	Lost   time.Duration `json:"lost,omitempty"`    // see flushstate.Rollback.Lost
	LostAt int64         `json:"lost_at,omitempty"` // about when Redis has begun to take writes again
}

const haltReason = "Redis has lost the job's data; run flush load or flush resume --accept-empty, with a version that has them"

func (c Control) halt() haltRecord { return decodeRecord[haltRecord](c.fields[fieldHalt]) }

// beginHalt halts the job, and pauses it for older versions. An earlier halt or pause stays as it is.
func (c Control) beginHalt(record haltRecord) {
	record.Reason, record.By, record.Since = haltReason, "lockkeeper", c.ReadAt()
	c.fields[fieldHalt] = cmp.Or(c.fields[fieldHalt], encodeRecord(record))
	c.fields[fieldPause] = cmp.Or(c.fields[fieldPause], c.fields[fieldHalt])
}

// HaltForRollback begins a halt because a server lacks a position. It does nothing if an operator has accepted a loss
// since seen was read.
func (l *Ledger) HaltForRollback(ctx context.Context, seen Control, r *flushstate.Rollback) (Control, error) {
	return l.update(ctx, func(c Control) {
		if c.AcceptedAt() == seen.AcceptedAt() && c.Database() != "" {
			// Lacks is at least 1, because HasGoneBack takes 0 for a Redis without data.
			c.beginHalt(haltRecord{Lacks: max(1, r.Expected.At), Lost: r.Lost(), LostAt: min(c.now, max(r.Expected.At, r.Server.StartedBy))})
		}
	})
}

// endHalt ends the halt of the whole job. After a rollback, the mappings with take can still halt by themselves, because
// only an operator may decide to write entries twice.
func (c Control) endHalt() {
	wasEmptied := (c.IsHalted() && !c.HasGoneBack()) || c.Database() == ""
	if wasEmptied {
		c.beginGeneration() // the staged batches are lost too
	}
	c.acceptPositions()
	if !c.IsPaused() { // the field has at most the copy of the halt; an operator's pause stays
		c.fields[fieldPause] = ""
	}
	c.fields[fieldHalt], c.fields[fieldLoaded] = "", ""
}

// IsHalted reports whether a process has noticed that Redis lost the job's data, and no operator has decided yet.
func (c Control) IsHalted() bool { return c.fields[fieldHalt] != "" }

// HasGoneBack reports whether the job is halted because Redis has older data than the rows, as opposed to no data.
func (c Control) HasGoneBack() bool { return c.IsHalted() && c.halt().Lacks != 0 }

// HaltedSince returns when the halt began.
func (c Control) HaltedSince() time.Time { return c.halt().Since }

// LostWrites returns the longest span of time whose writes Redis may lack, and about when that span has ended. Both are
// zero if they are unknown, or if Redis has not gone back in time.
func (c Control) LostWrites() (lost time.Duration, at time.Time) {
	record := c.halt()
	if record.LostAt > 0 {
		at = time.UnixMicro(record.LostAt).UTC()
	}
	return record.Lost, at
}

// AcceptLoss ends a halt and a load, and accepts a loss that no worker has noticed yet. An operator also accepts that
// entries are written twice after a rollback.
func (l *Ledger) AcceptLoss(ctx context.Context, isByOperator bool) (Control, error) {
	return l.update(ctx, func(c Control) {
		// A primary may have lost its staged batches without anyone noticing yet. acceptLoss resets the canary keys, which
		// would have shown that, so this loss is accepted now too.
		mayLackStaged := c.HasCanaries() && c.fields[fieldRestored] == ""
		if isByOperator && (c.HasGoneBack() || mayLackStaged) {
			c.beginGeneration()
		}
		c.acceptLoss()
	})
}

func (c Control) acceptLoss() {
	c.endHalt()
	c.fields[fieldLoad], c.fields[fieldCanaries] = "", "" // the worker sets all canary keys again
	if c.Database() == "" {
		c.fields[fieldAccepted] = "1" // so that the next worker does not take the missing identity for a new loss
	}
}
