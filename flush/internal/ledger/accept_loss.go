package ledger

import "context"

// A halt (see halt.go) ends when the loss is accepted, or when a load has repopulated Redis from the database.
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
