package ledger

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file detects that the control hash is missing, and rebuilds it.
//
// In every release, a worker writes its database's identity to the control hash before it claims the job in
// the database. So if the database has a claim and Redis has no identity, Redis has lost the job's data. That covers the
// slot of the job's own keys; canary_keys.go covers the other slots of a cluster.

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
	// GoOn means that the hash was only evicted. It is then restored from last, including any halt.
	wasEvictedDuringHalt := verdict == flushstate.GoOn && last.IsHalted()
	return verdict == flushstate.HaltJob || wasEvictedDuringHalt, nil
}

// isMissing reports whether the control hash is lost, and that loss is not accepted yet. claimed means that the job has a
// claim in the database. Without one, the job has never run, so an empty hash is normal.
func (c Control) isMissing(claimed bool) bool {
	return claimed && !c.hasDatabase() && c.fields[fieldAccepted] == ""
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
		if last.IsPaused() { // the pause of the whole job
			c.fields[fieldPause] = last.fields[fieldPause]
		}
		c.acceptEmptied(evidence.MissingKeys)
	default: // keep the record of how the mappings read their keys, so that a config change is still noticed
		c.restoreFields(last, fieldMeanings)
		c.haltAsEmptied()
	}
	return nil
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

// RemembersControl reports whether this process has read the control hash before it was lost.
func (l *Ledger) RemembersControl() bool { return l.lastControl.Load() != nil }

// RemembersRestore reports whether this process's last snapshot of the control hash shows the take mappings as halted
// after a restore.
func (l *Ledger) RemembersRestore() bool {
	last := l.lastControl.Load()
	return last != nil && last.RestoredAt() > 0
}
