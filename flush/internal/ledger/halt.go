package ledger

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// Every worker, also of a released version, writes the identity of its database to Redis before it claims
// the job in the database. So if the database has a claim and Redis has no identity, Redis has lost the
// job's data. That covers the slot of the job's own keys. Each other slot of a cluster has a witness key.

// IsLost reports whether Redis has lost the job's own keys so that the job has to halt, and no process has dealt with
// that yet. e is what the caller knows about missing keys.
func (l *Ledger) IsLost(ctx context.Context, c Control, claimed bool, e flushstate.LossEvidence) (bool, error) {
	if !c.isMissing(claimed) {
		return false, nil
	}
	verdict, last, err := l.judgeMissingControl(ctx, e)
	return err == nil && (verdict == flushstate.HaltJob || (verdict == flushstate.GoOn && last.IsOnHold())), err
}

// judgeMissingControl returns the verdict, and the hash control as this process has last read it.
func (l *Ledger) judgeMissingControl(ctx context.Context, e flushstate.LossEvidence) (verdict flushstate.Verdict, last Control, err error) {
	missing := *cmp.Or(e.MissingKeys, &flushstate.MissingKeys{})
	e.MissingKeys = &missing
	if remembered := l.lastControl.Load(); remembered != nil { // another process can't know whether the hash had a halt or a pause
		last = *remembered
		missing.AreEvicted, err = l.isControlEvicted(ctx, last)
	}
	return flushstate.JudgeLoss(e), last, err
}

func (c Control) isMissing(claimed bool) bool {
	return claimed && c.Database() == "" && c.fields[fieldAccepted] == ""
}

// recoverControl gives a missing hash control its fields back if it was evicted, and otherwise begins a hold, unless the
// loss is harmless.
func (l *Ledger) recoverControl(ctx context.Context, c Control, e flushstate.LossEvidence) error {
	switch verdict, last, err := l.judgeMissingControl(ctx, e); {
	case err != nil:
		return err
	case verdict == flushstate.GoOn:
		c.restoreFields(last, "")
		c.acceptPositions()
	case verdict == flushstate.Report:
		c.restoreFields(last, fieldMeanings, fieldMappings, fieldTablePause, fieldFound, fieldProved, fieldFits)
		if last.IsPaused() {
			c.fields[fieldPause] = last.fields[fieldPause]
		}
		c.acceptEmptied(e.MissingKeys)
	default:
		c.restoreFields(last, fieldMeanings)
		c.beginHold(holdRecord{})
	}
	return nil
}

// RemembersControl reports whether this process has read the hash control before it was lost.
func (l *Ledger) RemembersControl() bool { return l.lastControl.Load() != nil }

// RemembersRestore reports whether the lost hash control had a restore that no operator has accepted.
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

// acceptEmptied lets a job that only takes go on after a server was emptied, or has started empty. Nothing that is written
// can come back.
func (c Control) acceptEmptied(missing *flushstate.MissingKeys) {
	cause := "Redis has restarted without its data"
	if missing.AreFlushed {
		cause = "FLUSHDB or FLUSHALL has emptied Redis"
	}
	c.beginGeneration()
	c.fields[fieldWitnesses] = "" // the worker sets all witnesses again
	c.recordLoss(LossOfKeys, cause+", so the entries that were not written then are lost, "+
		"as is a pause that no worker had seen; the job goes on, because it only takes")
}

// A holdRecord has the JSON of a pause. Released versions know no hold, so it is also stored as a pause.
type holdRecord struct {
	Reason string    `json:"reason"`
	By     string    `json:"by"`
	Since  time.Time `json:"since"`

	// These are set if Redis has gone back in time.
	Lacks  int64         `json:"lacks,omitempty"`   // the time of the position that it lacks
	Lost   time.Duration `json:"lost,omitempty"`    // see flushstate.Rollback.Lost
	LostAt int64         `json:"lost_at,omitempty"` // about when it has begun to take writes again
}

const holdReason = "Redis has lost the job's data; run flush load or flush resume --accept-empty, with a version that has them"

func (c Control) hold() holdRecord { return decodeRecord[holdRecord](c.fields[fieldHold]) }

func (c Control) beginHold(record holdRecord) {
	record.Reason, record.By, record.Since = holdReason, "lockkeeper", c.ReadAt()
	c.fields[fieldHold] = cmp.Or(c.fields[fieldHold], encodeRecord(record))
	c.fields[fieldPause] = cmp.Or(c.fields[fieldPause], c.fields[fieldHold])
}

// HoldForRollback begins a hold because a server lacks a position. It does nothing if an operator has accepted a loss
// since seen was read.
func (l *Ledger) HoldForRollback(ctx context.Context, seen Control, r *flushstate.Rollback) (Control, error) {
	return l.update(ctx, func(c Control) {
		if c.AcceptedAt() == seen.AcceptedAt() && c.Database() != "" {
			c.beginHold(holdRecord{Lacks: max(1, r.Expected.At), Lost: r.Lost(), LostAt: min(c.now, max(r.Expected.At, r.Server.StartedBy))})
		}
	})
}

// endHold leaves the entries that a rollback has brought back to the halt of take, since only an operator may have them
// written twice.
func (c Control) endHold() {
	if (c.IsOnHold() && !c.HasGoneBack()) || c.Database() == "" {
		c.beginGeneration() // the parcels are lost too
	}
	c.acceptPositions()
	if !c.IsPaused() {
		c.fields[fieldPause] = ""
	}
	c.fields[fieldHold], c.fields[fieldLoaded] = "", ""
}

// IsOnHold reports whether a process has noticed that Redis lost the job's data, and no operator has decided yet.
func (c Control) IsOnHold() bool { return c.fields[fieldHold] != "" }

// HasGoneBack reports whether the job holds because Redis has older data than the rows, and not none.
func (c Control) HasGoneBack() bool { return c.IsOnHold() && c.hold().Lacks != 0 }

// HoldSince returns when the hold began.
func (c Control) HoldSince() time.Time { return c.hold().Since }

// LostWrites returns for how long Redis has lost its writes at most, and about when that has ended. They are zero unless
// Redis has gone back in time, and they are known.
func (c Control) LostWrites() (lost time.Duration, at time.Time) {
	record := c.hold()
	if record.LostAt > 0 {
		at = time.UnixMicro(record.LostAt).UTC()
	}
	return record.Lost, at
}

// AcceptLoss ends a hold and a load, and accepts a loss that no worker has noticed yet. An operator also accepts that
// entries are written twice after a rollback.
func (l *Ledger) AcceptLoss(ctx context.Context, isByOperator bool) (Control, error) {
	return l.update(ctx, func(c Control) {
		mayLackParcels := c.HasWitnesses() && c.fields[fieldRestored] == "" // the witnesses go, which would show an emptied primary
		if isByOperator && (c.HasGoneBack() || mayLackParcels) {
			c.beginGeneration()
		}
		c.acceptLoss()
	})
}

func (c Control) acceptLoss() {
	c.endHold()
	c.fields[fieldLoad], c.fields[fieldWitnesses] = "", "" // the worker sets all witnesses again
	if c.Database() == "" {
		c.fields[fieldAccepted] = "1"
	}
}
