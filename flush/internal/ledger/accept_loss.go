package ledger

import "context"

// AcceptLoss lets the job continue with the data that Redis has now. It ends any halt, revokes the lease of any load, and
// also covers a loss that no worker has noticed yet. With isByOperator, it additionally accepts that consumed entries may
// be written twice after a rollback.
func (l *Ledger) AcceptLoss(ctx context.Context, isByOperator bool) (Control, error) {
	return l.update(ctx, func(c Control) {
		// A primary may have lost its staged batches without anyone noticing yet. acceptLoss resets the canary keys, which
		// would have shown that, so this loss is accepted now too.
		hasKnownGap := c.fields[fieldRestored] != ""
		mayLackStaged := c.HasCanaries() && !hasKnownGap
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
		c.fields[fieldAccepted] = "1" // keeps the next worker from treating the missing database identity as a new loss
	}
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
