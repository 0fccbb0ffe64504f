package ledger

import (
	"context"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file detects that the control hash is missing, and rebuilds it.
//
// In every release, a worker writes its database's identity to the control hash before it claims the job in
// the database. So if the database has a claim and Redis has no identity, Redis has lost the job's data. That
// covers the slot of the job's own keys; canary_keys.go covers the other slots of a cluster.

// IsLost reports whether Redis has lost the job's own keys in a way that requires a halt, and no process has
// handled that yet. claimed means that the job has a claim in the database.
func (l *Ledger) IsLost(
	ctx context.Context, c Control, claimed bool, evidence flushstate.LossEvidence,
) (bool, error) {
	if !c.isMissing(claimed) {
		return false, nil
	}
	loss, err := l.assessMissingControl(ctx, evidence)
	if err != nil {
		return false, err
	}

	if loss.verdict == flushstate.GoOn {
		// The hash was only evicted. It will be rebuilt from the snapshot, including any halt.
		return loss.snapshot.IsHalted(), nil
	}
	return loss.verdict == flushstate.HaltJob, nil
}

// isMissing reports whether the control hash is lost, and that loss is not accepted yet. claimed means that
// the job has a claim in the database. Without one, the job has never run, so an empty hash is normal.
func (c Control) isMissing(claimed bool) bool {
	isAccepted := c.fields[fieldAccepted] != ""
	return claimed && !c.hasDatabase() && !isAccepted
}

// A controlLoss says what to do about a missing control hash, and what it can be rebuilt from.
type controlLoss struct {
	verdict  flushstate.Verdict
	snapshot Control // the hash as this process last read it; empty if it never has
}

// assessMissingControl finds out whether the hash was evicted, and gets a verdict on that and the other
// evidence. A missing hash halts the job, with two exceptions:
//
//   - GoOn: Redis evicted the hash to free memory, and this process has a snapshot of it.
//   - Report: Redis was emptied, but all mappings use take, and the job's setup is still known.
func (l *Ledger) assessMissingControl(ctx context.Context, evidence flushstate.LossEvidence) (controlLoss, error) {
	// Work on a copy, to leave the caller's evidence unchanged.
	var missing flushstate.MissingKeys
	if evidence.MissingKeys != nil {
		missing = *evidence.MissingKeys
	}
	evidence.MissingKeys = &missing

	// The hash may have held a halt or a pause. Without a snapshot, even an eviction therefore counts as a
	// loss.
	snapshot := l.lastControl.Load()
	if snapshot == nil {
		return controlLoss{verdict: flushstate.JudgeLoss(evidence)}, nil
	}

	isEvicted, err := l.isControlEvicted(ctx, *snapshot)
	if err != nil {
		return controlLoss{}, err
	}
	evidence.MissingKeys.AreEvicted = isEvicted
	return controlLoss{verdict: flushstate.JudgeLoss(evidence), snapshot: *snapshot}, nil
}

// recoverControl rebuilds a missing control hash in c from this process's last snapshot. The verdict on the
// loss decides which fields are restored, and whether the job halts. It changes only c, and writes nothing to
// Redis.
func (l *Ledger) recoverControl(ctx context.Context, c Control, evidence flushstate.LossEvidence) error {
	loss, err := l.assessMissingControl(ctx, evidence)
	if err != nil {
		return err
	}

	switch loss.verdict {
	case flushstate.GoOn:
		// The hash was only evicted, so everything in the snapshot still holds. Its position may be older
		// than the database's, though. Accept all positions up to now, so that this isn't mistaken for a rollback.
		c.restoreAllFields(loss.snapshot)
		c.acceptPositions()
	case flushstate.Report:
		// Redis was emptied, but the job can continue because all of its mappings use take.
		c.restoreSetup(loss.snapshot)
		c.acceptEmptied(evidence.MissingKeys)
	default:
		// The loss requires a halt. Keep only the record of how the mappings read their keys, so that a config
		// change is still noticed.
		c.restoreFields(loss.snapshot, fieldMeanings)
		c.haltAsEmptied()
	}
	return nil
}

// restoreAllFields copies every field that c lacks from the snapshot.
func (c Control) restoreAllFields(snapshot Control) {
	for name, value := range snapshot.fields {
		if c.fields[name] == "" {
			c.fields[name] = value
		}
	}
}

// restoreSetup copies the records of the mappings, and the pauses, from the snapshot.
func (c Control) restoreSetup(snapshot Control) {
	c.restoreFields(snapshot,
		fieldMeanings,     // how the mappings interpret their Redis keys
		fieldMappings,     // the mappings of the latest epoch
		fieldMappingPause, // which of them are paused
		fieldFound,        // which have found a row to update
		fieldProved,       // which have written rows
		fieldMatched,      // which have consumed entries that match their patterns
	)
	if snapshot.IsPaused() {
		c.fields[fieldPause] = snapshot.fields[fieldPause]
	}
}

// restoreFields copies the fields that c lacks from the snapshot, if their names have one of the prefixes.
func (c Control) restoreFields(snapshot Control, prefixes ...string) {
	for _, prefix := range prefixes {
		for name, value := range snapshot.fields {
			if strings.HasPrefix(name, prefix) && c.fields[name] == "" {
				c.fields[name] = value
			}
		}
	}
}

// acceptEmptied lets a job with only take mappings continue after a server was emptied or started empty. That
// is safe, because an empty server can't hold entries that were already written.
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

// RemembersControl reports whether this process has read the control hash before it was lost.
func (l *Ledger) RemembersControl() bool { return l.lastControl.Load() != nil }

// RemembersRestore reports whether this process's last snapshot of the control hash shows the take mappings
// as halted after a restore.
func (l *Ledger) RemembersRestore() bool {
	last := l.lastControl.Load()
	return last != nil && last.RestoredAt() > 0
}
