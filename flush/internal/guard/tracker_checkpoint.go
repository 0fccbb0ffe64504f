package guard

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// RecordSetup updates the flushEvidence in a take-only job's checkpoint after the recorded mappings have changed, without
// waiting for the next Compare. It does nothing for other jobs.
func (t *Tracker) RecordSetup(ctx context.Context, c ledger.Control) error {
	if !t.isEnabled() || !t.guard.Job.Routes.OnlyTake() {
		return nil
	}
	const isFirst = false
	_, err := t.settleCheckpoint(ctx, c, isFirst)
	return err
}

// settleCheckpoint returns the checkpoint once no earlier transaction can change it. A transaction with an unknown
// outcome may still commit, so settleCheckpoint blocks it by writing a commit number above all attempted ones.
//
// It also writes the checkpoint in three other cases: on the first call, when a standby's challenge needs an answer, and
// when the stored checkpoint differs from the expected one.
func (t *Tracker) settleCheckpoint(ctx context.Context, c ledger.Control, isFirst bool) (dialect.Checkpoint, error) {
	j := t.guard.Job
	stored, err := t.store.ReadCheckpoint(ctx, j.Name)
	if err != nil {
		return stored, err
	}
	known := max(t.lastCommitted, c.LastCommit()) // the database must have at least this commit
	next, err := t.nextCheckpoint(ctx, c, stored, known)
	if err != nil {
		return stored, err
	}
	evidenceChanged := next.Server != "" && next.Server != stored.Server // Server is an encoded flushEvidence; "" keeps the stored one
	commitsAgree := stored.Commit == known && t.lastAttempted == known
	isCurrent := commitsAgree && !evidenceChanged
	answersChallenge := next.Proof != 0
	if isFirst || answersChallenge || !isCurrent {
		t.lastAttempted = next.Commit
		stored, err = t.writeCheckpoint(ctx, known, next)
		if err != nil {
			return stored, err
		}
		t.lastCommitted = next.Commit
	}
	var answerErr error
	if answersChallenge {
		answerErr = j.Ledger.RecordAnswer(ctx, next.Proof)
	}
	commitErr := j.Ledger.RecordCommit(ctx, c, t.lastCommitted)
	return stored, errors.Join(answerErr, commitErr)
}

// nextCheckpoint returns the checkpoint that would replace stored. Its commit number exceeds every one used so far.
func (t *Tracker) nextCheckpoint(ctx context.Context, c ledger.Control, stored dialect.Checkpoint, known int64) (dialect.Checkpoint, error) {
	next := dialect.Checkpoint{Commit: max(known, t.lastAttempted, stored.Commit) + 1}
	if t.IsChallenged(c) {
		next.Proof, _ = c.Challenge() // the number that the standby has asked for
	}
	if t.guard.Job.Routes.OnlyTake() {
		evidence, err := t.guard.evidenceToStore(ctx, c, stored.Server)
		if err != nil {
			return dialect.Checkpoint{}, err
		}
		next.Server = evidence
	}
	return next, nil
}

// writeCheckpoint advances the checkpoint, and handles a database rollback. Only a rejected write proves that a commit is
// missing, because a read may be served by a replica.
func (t *Tracker) writeCheckpoint(ctx context.Context, known int64, next dialect.Checkpoint) (dialect.Checkpoint, error) {
	name := t.guard.Job.Name
	writeErr := t.store.AdvanceCheckpoint(ctx, name, known, next)
	if writeErr == nil {
		return t.store.ReadCheckpoint(ctx, name)
	}
	if !errors.Is(writeErr, dialect.ErrCheckpointMoved) {
		return next, writeErr
	}
	stored, err := t.store.ReadCheckpoint(ctx, name)
	if err != nil {
		return stored, err
	}
	if stored.Commit >= known { // a late transaction committed first
		return stored, writeErr
	}
	// The database lacks a transaction that was committed. Schedule the rewrite before the new checkpoint hides that.
	t.rollbackCount++
	if err := t.guard.RequestRewrite(ctx); err != nil {
		return stored, err
	}
	const anyCommit = 0
	return stored, t.store.AdvanceCheckpoint(ctx, name, anyCommit, next)
}

// Rollbacks returns the number of database rollbacks that the tracker has detected.
func (t *Tracker) Rollbacks() int { return t.rollbackCount }
