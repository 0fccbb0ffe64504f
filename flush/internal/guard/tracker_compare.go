package guard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// This file compares the records that Redis and the database keep of each other, in three steps:
//
//  1. checkClaim confirms that the database still belongs to this worker.
//  2. settleCheckpoint makes the checkpoint final, and notices if the database has lost commits.
//  3. handleRedisRollbacks notices if Redis is behind that checkpoint, or a primary is behind its recorded anchor.

// Compare checks Redis against the database. A Redis rollback is reported or halts the job, and a database rollback
// schedules a rewrite of all keys. c must be a fresh snapshot. isFirst is true for the call right after the worker's claim.
func (t *Tracker) Compare(ctx context.Context, c ledger.Control, isFirst bool) error {
	if !t.isEnabled() {
		return nil
	}
	if !isFirst {
		isOurs, err := t.checkClaim(ctx, c)
		if err != nil {
			return err
		}
		if !isOurs { // the checkpoint belongs to a successor, and this worker stops when its next write fails
			return nil
		}
	}
	checkpoint, err := t.settleCheckpoint(ctx, c, isFirst)
	if err != nil {
		return err
	}
	t.position = flushstate.ParsePosition(checkpoint.Position)
	if c.Position().IsBehind(t.position) { // another worker may have advanced both positions since c was read
		c, err = t.guard.Job.Ledger.ReadControl(ctx)
		if err != nil {
			return err
		}
	}
	// Positions are compared by their epochs first. With a smaller epoch, a new position would seem to be behind an old one.
	t.positionEpoch = max(t.positionEpoch, t.position.Epoch)
	if isFirst {
		t.positionEpoch = max(t.positionEpoch, c.Position().Epoch)
		if err := t.identifyServer(ctx, c); err != nil {
			return err
		}
	} else {
		if _, err := t.guard.recordCurrentLocation(ctx, c); err != nil {
			return err
		}
	}
	if c.IsHalted() || !isBound(c) {
		return nil
	}
	if err := t.handleRedisRollbacks(ctx, c); err != nil {
		return err
	}
	t.isBehind = false
	return nil
}

// identifyServer reads the Redis replication ID, and warns if Redis hides INFO fields that loss detection relies on.
func (t *Tracker) identifyServer(ctx context.Context, c ledger.Control) error {
	server, err := t.guard.Job.Ledger.ReadServer(ctx, c, source.OwnSlot)
	if err != nil {
		return err
	}
	t.replicationID = server.Stream
	if unseen := server.Unseen(); unseen != nil {
		t.guard.Job.WarnOnce("", "Redis hides a part of INFO from scripts, so the worker can't notice "+strings.Join(unseen, "; nor "))
	}
	return nil
}

// checkClaim reports whether the database still has this worker's claim. It returns sqlfence.ErrFenced in two cases:
//
//   - The claim is older, so the database was restored from a backup.
//   - The claim is a successor's, and IsDue is true. Normally the worker learns of a successor when its next write fails,
//     but in this state it reads no batches and would never reach that write.
func (t *Tracker) checkClaim(ctx context.Context, c ledger.Control) (isOurs bool, err error) {
	claim, err := t.guard.Database.Current(ctx, t.guard.Job.Name)
	if err != nil {
		return false, err
	}
	isFromBackup := claim.Epoch < t.claimEpoch
	hasSuccessor := claim.Epoch > t.claimEpoch
	if isFromBackup || (hasSuccessor && t.IsDue(c)) {
		return false, fmt.Errorf("%w: the database has the epoch %d, and ours is %d", sqlfence.ErrFenced, claim.Epoch, t.claimEpoch)
	}
	return claim.Epoch == t.claimEpoch, nil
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

// Rollbacks returns the number of database rollbacks that the tracker has detected.
func (t *Tracker) Rollbacks() int { return t.rollbackCount }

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

// handleRedisRollbacks either halts the job, or advances the servers past the positions they lost.
func (t *Tracker) handleRedisRollbacks(ctx context.Context, c ledger.Control) error {
	g := t.guard
	rollbacks, err := g.findRollbacks(ctx, c, t.position)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(rollbacks, rollback.haltsJob) {
		_, err := g.haltForRollbacks(ctx, c, rollbacks)
		return err
	}
	if i := slices.IndexFunc(rollbacks, rollback.needsReport); i >= 0 {
		err := g.Job.Ledger.RecordLoss(ctx, ledger.LossOfWrites, describeLostWrites(&rollbacks[i].Rollback))
		if err != nil {
			return err
		}
	}
	return t.skipLostPositions(ctx, c, rollbacks)
}

// skipLostPositions moves each server past the position that it lost, so that the rollback isn't detected again. It then
// records the anchors, including those of primaries that had none.
func (t *Tracker) skipLostPositions(ctx context.Context, c ledger.Control, rollbacks []rollback) error {
	anchors := make(map[int]flushstate.RedisPosition)
	for _, r := range rollbacks {
		next, _, err := t.guard.Job.Ledger.AdvancePosition(ctx, ledger.Advance{
			Slot: r.slot, Epoch: max(t.positionEpoch, r.Expected.Epoch), Expected: r.Expected, After: c.AcceptedAt(), IsForced: true,
		})
		if err != nil {
			return err
		}
		if !r.affectsControl() {
			anchors[r.slot] = next
		}
	}
	t.addMissingAnchors(ctx, c, anchors)
	return t.guard.Job.Ledger.RecordAnchors(ctx, anchors)
}

// addMissingAnchors creates an anchor on each primary that has none, for example after slots have moved. It adds the new
// anchors' positions to anchors.
func (t *Tracker) addMissingAnchors(ctx context.Context, c ledger.Control, anchors map[int]flushstate.RedisPosition) {
	if t.guard.Job.Routes.OnlyTake() || !c.HasCanaries() {
		return
	}
	known := c.Anchors()
	allSlots := ledger.SpreadSlots(0, script.Slots)
	anchorSlots := t.findAnchors(ctx, c, allSlots)
	for _, slot := range anchorSlots {
		if _, exists := known[slot]; !exists {
			added, _ := t.advanceAnchors(ctx, c, []int{slot}) // an unresponsive primary gets its anchor later
			maps.Copy(anchors, added)
		}
	}
}
