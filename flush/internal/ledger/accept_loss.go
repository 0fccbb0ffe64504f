package ledger

import "context"

// A halt (see halt.go) ends when the loss is accepted, or when a load has repopulated Redis from the database.

// AcceptLoss lets the job continue with the data that Redis has now. It ends any halt, revokes the lease of
// any load, and also covers a loss that no worker has noticed yet. With isByOperator, it additionally accepts
// that consumed entries may be written twice after a rollback.
func (l *Ledger) AcceptLoss(ctx context.Context, isByOperator bool) (Control, error) {
	return l.update(ctx, func(c Control) {
		if isByOperator && (c.IsRolledBack() || c.mayHaveUnnoticedGap()) {
			c.beginGeneration()
		}
		c.acceptLoss()
	})
}

// mayHaveUnnoticedGap reports whether a cluster primary may have lost staged batches without a worker
// noticing yet. acceptLoss resets the canary keys that would reveal such a loss, so it has to be accepted at
// the same time.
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
	// An emptied Redis has lost its staged batches too, which a new generation accepts. A rollback is
	// different: it can bring back entries that were already written, and only an operator may decide to
	// write them twice. The generation then stays, so the take mappings can still halt by themselves.
	if c.wasEmptied() {
		c.beginGeneration()
	}
	c.acceptPositions()

	// beginHalt copies the halt to fieldPause for older releases. Clear that copy, but keep an operator's
	// pause.
	if !c.IsPaused() {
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
