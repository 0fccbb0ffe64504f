package guard

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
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

// describeLostWrites returns the report of a rollback that doesn't halt the whole job. The text is also a log message
// that alerts may match, so it must not change.
func describeLostWrites(r *flushstate.Rollback) string {
	size := ""
	if lost := r.Lost(); lost > 0 {
		roundedUp := lost.Truncate(time.Second) + time.Second
		size = ", those of at most " + roundedUp.String()
	}
	return "Redis has lost its last writes" + size + ", as in a failover or a power cut; " +
		flushstate.JobContinuesClause + "some rows are newer than their keys until these change"
}
