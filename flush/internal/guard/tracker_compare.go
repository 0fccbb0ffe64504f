package guard

import (
	"context"
	"fmt"
	"maps"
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
//  2. finalizeCheckpoint returns the checkpoint once no earlier transaction can change it, and notices if the database
//     has lost commits.
//  3. handleRedisRollbacks notices if Redis is behind that checkpoint, or a primary is behind its recorded anchor.

// CompareAfterClaim takes the place of Compare at the start of an epoch. The claim is new, so it needs no check.
func (t *Tracker) CompareAfterClaim(ctx context.Context, control ledger.Control) error {
	if !t.isEnabled() {
		return nil
	}

	control, err := t.resumeFromCheckpoint(ctx, control, writeAlways)
	if err != nil {
		return err
	}
	t.raisePositionEpoch(control.Position().Epoch)

	if err := t.identifyServer(ctx, control); err != nil {
		return err
	}
	return t.handleRedisRollbacks(ctx, control)
}

// Compare checks Redis against the database. A Redis rollback is reported or halts the job, and a database
// rollback schedules a rewrite of all keys. control must be a fresh snapshot.
func (t *Tracker) Compare(ctx context.Context, control ledger.Control) error {
	if !t.isEnabled() {
		return nil
	}

	isOurs, err := t.checkClaim(ctx, control)
	if err != nil {
		return err
	}
	if !isOurs {
		// The checkpoint belongs to a successor. This worker stops when its next write fails.
		return nil
	}

	control, err = t.resumeFromCheckpoint(ctx, control, writeIfNeeded)
	if err != nil {
		return err
	}

	if _, err := t.guard.recordCurrentLocation(ctx, control); err != nil {
		return err
	}
	return t.handleRedisRollbacks(ctx, control)
}

// resumeFromCheckpoint finalizes the checkpoint, and adopts its position. It returns a control hash that is recent
// enough to be compared with that position.
func (t *Tracker) resumeFromCheckpoint(
	ctx context.Context, control ledger.Control, policy writePolicy,
) (ledger.Control, error) {
	checkpoint, err := t.finalizeCheckpoint(ctx, control, policy)
	if err != nil {
		return control, err
	}
	t.position = flushstate.ParsePosition(checkpoint.Position)

	// The control hash may only seem to be behind, if another worker has written a batch since it was read.
	if control.Position().IsBehind(t.position) {
		latest, err := t.guard.Job.Ledger.ReadControl(ctx)
		if err != nil {
			return control, err
		}
		control = latest
	}

	t.raisePositionEpoch(t.position.Epoch)
	return control, nil
}

// raisePositionEpoch gives new positions at least the epoch of an existing one. Positions are compared by
// epoch first, so a new position with a smaller epoch would seem to be behind.
func (t *Tracker) raisePositionEpoch(existing int64) {
	t.positionEpoch = max(t.positionEpoch, existing)
}

// identifyServer reads the Redis replication ID, and warns if Redis hides INFO fields that loss detection
// relies on.
func (t *Tracker) identifyServer(ctx context.Context, control ledger.Control) error {
	server, err := t.guard.Job.Ledger.ReadServer(ctx, control, source.OwnSlot)
	if err != nil {
		return err
	}
	t.replicationID = server.Stream

	if undetectable := server.Unseen(); undetectable != nil {
		events := strings.Join(undetectable, "; nor ")
		t.guard.Job.WarnOnce("", "Redis hides some INFO fields from scripts, so the worker can't detect "+events)
	}
	return nil
}

// checkClaim reports whether the database still has this worker's claim. For a worker with epoch 5:
//
//	Claim  Meaning                            Result
//	4      the database was restored          sqlfence.ErrFenced
//	5      the claim is ours                  true
//	6      a successor has taken over         false; our next write will fail
//	6      the same, while Redis is behind    sqlfence.ErrFenced, because no batch runs, so no write would fail
func (t *Tracker) checkClaim(ctx context.Context, control ledger.Control) (isOurs bool, err error) {
	claim, err := t.guard.Database.ReadClaim(ctx, t.guard.Job.Name)
	if err != nil {
		return false, err
	}

	isFromBackup := claim.Epoch < t.claimEpoch
	hasSuccessor := claim.Epoch > t.claimEpoch
	if isFromBackup || (hasSuccessor && t.IsDue(control)) {
		return false, fmt.Errorf("%w: the database has the epoch %d, and ours is %d",
			sqlfence.ErrFenced, claim.Epoch, t.claimEpoch)
	}
	return claim.Epoch == t.claimEpoch, nil
}

// handleRedisRollbacks looks for Redis servers that have lost writes. It either halts the job, or reports the loss and
// advances the servers past the positions they lost.
func (t *Tracker) handleRedisRollbacks(ctx context.Context, control ledger.Control) error {
	if control.IsHalted() || !isBound(control) {
		return nil
	}
	rollbacks, err := t.guard.findRollbacks(ctx, control, t.position)
	if err != nil {
		return err
	}

	if slices.ContainsFunc(rollbacks, rollback.haltsJob) {
		if _, err := t.guard.haltForRollbacks(ctx, control, rollbacks); err != nil {
			return err
		}
	} else {
		if err := t.reportLostWrites(ctx, rollbacks); err != nil {
			return err
		}
		if err := t.skipLostPositions(ctx, control, rollbacks); err != nil {
			return err
		}
	}

	// Advance sets isBehind to request a comparison, which is now complete.
	t.isBehind = false
	return nil
}

// reportLostWrites adds the first rollback that needs a report to the job's status.
func (t *Tracker) reportLostWrites(ctx context.Context, rollbacks []rollback) error {
	for _, r := range rollbacks {
		if r.needsReport() {
			return t.guard.Job.Ledger.RecordLoss(ctx, ledger.LossOfWrites, describeLostWrites(&r.Rollback))
		}
	}
	return nil
}

// skipLostPositions moves each server past the position that it lost, so that the rollback isn't detected
// again. It then records the anchors, including those of primaries that had none.
func (t *Tracker) skipLostPositions(ctx context.Context, control ledger.Control, rollbacks []rollback) error {
	anchors := make(anchorPositions)
	for _, r := range rollbacks {
		request := t.newAdvance(control, r.slot, r.Expected)
		request.IsForced = true
		position, _, err := t.guard.Job.Ledger.AdvancePosition(ctx, request)
		if err != nil {
			return err
		}

		if r.IsOfAnchor {
			anchors[r.slot] = position
		}
	}

	created := t.createMissingAnchors(ctx, control)
	maps.Copy(anchors, created)
	return t.guard.Job.Ledger.RecordAnchors(ctx, anchors)
}

// describeLostWrites returns the report of a rollback that doesn't halt the whole job. The text is also a log
// message that alerts may match, so it must not change.
func describeLostWrites(r *flushstate.Rollback) string {
	size := ""
	if lost := r.Lost(); lost > 0 {
		roundedUp := lost.Truncate(time.Second) + time.Second
		size = ", those of at most " + roundedUp.String()
	}
	return "Redis has lost its last writes" + size + ", as in a failover or a power cut; " +
		flushstate.JobContinuesClause + "some rows are newer than their keys until these change"
}
