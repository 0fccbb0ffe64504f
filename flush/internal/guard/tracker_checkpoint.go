package guard

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// The tracker can rely on the checkpoint only once it is final, which means that no earlier transaction can change it.
// Suppose that transaction 7 has committed, and the COMMIT of 8 has timed out. The checkpoint says 7, but may still
// become 8. So the tracker writes 9, which blocks 8 because the commit number can only increase.
//
// The same write can also store:
//
//   - Checkpoint.Proof, the answer to a standby's challenge (standby.go)
//   - Checkpoint.Server, the flushEvidence of a take-only job (flushdb.go)

// RecordSetup updates the flushEvidence in a take-only job's checkpoint after the recorded mappings have
// changed, without waiting for the next Compare. It does nothing for other jobs.
func (t *Tracker) RecordSetup(ctx context.Context, control ledger.Control) error {
	if !t.isEnabled() || !t.guard.Job.Routes.OnlyTake() {
		return nil
	}
	_, err := t.finalizeCheckpoint(ctx, control, writeIfNeeded)
	return err
}

// A writePolicy says whether finalizeCheckpoint writes a checkpoint that is already up to date.
type writePolicy int

const (
	writeIfNeeded writePolicy = iota
	writeAlways
)

// finalizeCheckpoint returns the checkpoint once no earlier transaction can change it, and records its commit
// number in Redis.
func (t *Tracker) finalizeCheckpoint(
	ctx context.Context, control ledger.Control, policy writePolicy,
) (dialect.Checkpoint, error) {
	server, err := t.inspectServer(ctx, control)
	if err != nil {
		return dialect.Checkpoint{}, err
	}
	update, err := t.planCheckpoint(ctx, control, server)
	if err != nil {
		return dialect.Checkpoint{}, err
	}

	final := update.stored
	if policy == writeAlways || t.needsWrite(update) {
		t.lastAttempted = update.next.Commit
		final, err = t.writeCheckpoint(ctx, update)
		if err != nil {
			return dialect.Checkpoint{}, err
		}
		t.lastCommitted = update.next.Commit
	}
	return final, t.recordInRedis(ctx, control, update)
}

// inspectServer reads the history of the job's Redis server, and reports a failover that has lost entries. Only a job
// with take mappings needs that, so others get the zero value.
func (t *Tracker) inspectServer(ctx context.Context, control ledger.Control) (flushstate.Server, error) {
	if !t.guard.Job.Routes.Takes() {
		return flushstate.Server{}, nil
	}
	server, err := t.guard.Job.Ledger.ReadServer(ctx, control, source.OwnSlot)
	if err != nil {
		return server, err
	}
	return server, t.guard.watchForFailover(ctx, control, server)
}

// A checkpointUpdate is a planned write of the checkpoint.
type checkpointUpdate struct {
	stored      dialect.Checkpoint
	next        dialect.Checkpoint
	knownCommit int64 // the database has at least this commit, unless it was rolled back
}

func (u checkpointUpdate) answersChallenge() bool { return u.next.Proof != 0 }

// planCheckpoint reads the stored checkpoint, and prepares the one that would replace it.
func (t *Tracker) planCheckpoint(
	ctx context.Context, control ledger.Control, server flushstate.Server,
) (checkpointUpdate, error) {
	stored, err := t.store.ReadCheckpoint(ctx, t.guard.Job.Name)
	if err != nil {
		return checkpointUpdate{}, err
	}
	knownCommit := max(t.lastCommitted, control.LastCommit())
	highestUsed := max(knownCommit, t.lastAttempted, stored.Commit)

	next := dialect.Checkpoint{Commit: highestUsed + 1}
	if t.IsChallenged(control) {
		asked, _ := control.Challenge()
		next.Proof = asked
	}
	if t.guard.Job.Routes.OnlyTake() {
		next.Server, err = t.guard.evidenceToStore(ctx, control, server, stored.Server)
		if err != nil {
			return checkpointUpdate{}, err
		}
	}
	return checkpointUpdate{stored: stored, next: next, knownCommit: knownCommit}, nil
}

// needsWrite reports whether the last commit is in doubt, or the update has something new to store.
func (t *Tracker) needsWrite(update checkpointUpdate) bool {
	isCommitInDoubt := update.stored.Commit != update.knownCommit || t.lastAttempted != update.knownCommit
	changesEvidence := update.next.Server != keepStoredEvidence && update.next.Server != update.stored.Server
	return isCommitInDoubt || update.answersChallenge() || changesEvidence
}

// writeCheckpoint applies an update, and handles a database rollback. Only a rejected write proves that a
// commit is missing, because a read may be served by a replica.
func (t *Tracker) writeCheckpoint(ctx context.Context, update checkpointUpdate) (dialect.Checkpoint, error) {
	jobName := t.guard.Job.Name
	// The write is rejected unless knownCommit <= the stored commit number < next.Commit.
	writeErr := t.store.AdvanceCheckpoint(ctx, jobName, update.knownCommit, update.next)
	if writeErr == nil {
		return t.store.ReadCheckpoint(ctx, jobName)
	}
	if !errors.Is(writeErr, dialect.ErrCheckpointMoved) {
		return dialect.Checkpoint{}, writeErr
	}

	// The write was rejected. Either the database was rolled back, or a late transaction committed first.
	stored, err := t.store.ReadCheckpoint(ctx, jobName)
	if err != nil {
		return dialect.Checkpoint{}, err
	}
	wasRolledBack := stored.Commit < update.knownCommit
	if wasRolledBack {
		return stored, t.handleDatabaseRollback(ctx, update.next)
	}
	return dialect.Checkpoint{}, writeErr
}

// handleDatabaseRollback schedules a rewrite of all keys, and then overwrites the checkpoint. The order
// matters, because the new checkpoint hides the rollback.
func (t *Tracker) handleDatabaseRollback(ctx context.Context, next dialect.Checkpoint) error {
	t.rollbackCount++
	if err := t.guard.RequestRewrite(ctx); err != nil {
		return err
	}

	const anyCommit = 0 // as the lower bound for the stored commit number
	return t.store.AdvanceCheckpoint(ctx, t.guard.Job.Name, anyCommit, next)
}

// recordInRedis stores the answered challenge, if any, and the last commit number in the control hash.
func (t *Tracker) recordInRedis(ctx context.Context, control ledger.Control, update checkpointUpdate) error {
	var answerErr error
	if update.answersChallenge() {
		answerErr = t.guard.Job.Ledger.RecordAnswer(ctx, update.next.Proof)
	}
	commitErr := t.guard.Job.Ledger.RecordCommit(ctx, control, t.lastCommitted)
	return errors.Join(answerErr, commitErr)
}

// Rollbacks returns the number of database rollbacks that the tracker has detected.
func (t *Tracker) Rollbacks() int { return t.rollbackCount }
