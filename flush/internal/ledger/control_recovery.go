package ledger

import (
	"context"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file detects that the control hash is missing, and rebuilds it.
//
// An empty hash is normal for a job that has never run. But a worker always writes its database's identity to the hash
// before it claims the job in lockkeeper_fence, so a claim without an identity proves that Redis has lost the hash.
// flushstate.JudgeLoss then gives one of three verdicts:
//
//	Verdict  When                                                         Restored from this process's snapshot
//	GoOn     Redis evicted the hash, and there is a snapshot              everything
//	Report   Redis was emptied, all mappings use take, and the setup      the setup
//	         (the records of the mappings, and the pauses) is known
//	HaltJob  otherwise                                                    only fieldMeanings

// IsLost reports whether the control hash is missing, and rebuilding it would leave the job halted. claimed means that
// the job has a claim in the database.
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

// isMissing reports whether Redis has lost the control hash, and that loss is not accepted yet.
func (c Control) isMissing(claimed bool) bool {
	isAccepted := c.fields[fieldAccepted] != ""
	return claimed && !c.hasDatabase() && !isAccepted
}

// A controlLoss says what to do about a missing control hash, and what it can be rebuilt from.
type controlLoss struct {
	verdict  flushstate.Verdict
	snapshot Control // the hash as this process last read it; empty if it never has
}

// assessMissingControl adds to the evidence whether the hash was evicted, and gets the verdict.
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
		c.restoreFields(loss.snapshot, "") // the empty prefix matches every field
		// The snapshot's position may be older than the database's, which must not be mistaken for a rollback.
		c.acceptPositions()
	case flushstate.Report:
		c.restoreSetup(loss.snapshot)
		c.acceptEmptied(evidence.MissingKeys)
	default: // flushstate.HaltJob
		c.restoreFields(loss.snapshot, fieldMeanings) // so that a config change is still noticed
		c.haltAsEmptied()
	}
	return nil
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
		"as is a pause that no worker had seen; the job continues, because all of its mappings use take")
}

// RemembersControl reports whether this process has read the control hash before it was lost.
func (l *Ledger) RemembersControl() bool { return l.lastControl.Load() != nil }

// RemembersRestore reports whether this process's last snapshot of the control hash shows the take mappings
// as halted after a restore.
func (l *Ledger) RemembersRestore() bool {
	last := l.lastControl.Load()
	return last != nil && last.RestoredAt() > 0
}
