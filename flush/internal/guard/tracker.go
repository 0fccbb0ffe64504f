package guard

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A Tracker detects rollbacks of Redis and the database during one epoch. It stores the Redis position in the
// database's checkpoint, and the checkpoint's commit number in Redis.
//
// For each batch, the worker calls Advance after reading it, NextStep before writing it, and RecordStep
// afterwards. Compare checks the two records against each other between batches.
//
// One goroutine may read batches while another one writes them. Neither may run during Compare. All methods
// do nothing if the database keeps no checkpoints.
type Tracker struct {
	guard      *Guard
	store      Store
	claimEpoch int64 // the epoch with which the worker has claimed the database

	// Owned by the goroutine that reads batches.
	positionEpoch   int64                    // the epoch of new positions; at least claimEpoch
	position        flushstate.RedisPosition // the latest position that is committed, or may yet be
	isBehind        bool                     // a server was behind its expected position
	replicationID   string                   // of the Redis server that should serve the next batch
	primaryOfSlot   []string                 // nil unless the job has anchors
	primariesReadAt time.Time

	// Owned by the goroutine that writes batches.
	lastCommitted int64 // the number of the last transaction that is known to be committed
	lastAttempted int64 // the number of the last transaction that was started
	rollbackCount int   // how many database rollbacks were detected
}

// NewTracker returns the tracker for an epoch. CompareAfterClaim has to be called first.
func (g *Guard) NewTracker(epoch int64) *Tracker {
	return &Tracker{
		guard:         g,
		store:         g.Database.Store,
		claimEpoch:    epoch,
		positionEpoch: epoch,
	}
}

// isEnabled reports whether the database keeps checkpoints.
func (t *Tracker) isEnabled() bool { return t.store != nil }

// IsDue reports whether Compare must be called before the next batch, given a fresh snapshot of the control
// hash.
func (t *Tracker) IsDue(control ledger.Control) bool {
	return t.isEnabled() && (t.isBehind || control.Position().IsBehind(t.position))
}

// ReplicationID returns the ID that the job's Redis server last reported, or "" if the server hides it.
func (t *Tracker) ReplicationID() string { return t.replicationID }

// IsChallenged reports whether a standby waits for Compare to write a number, which proves that both use the
// same database.
func (t *Tracker) IsChallenged(control ledger.Control) bool {
	asked, answered := control.Challenge()
	return t.isEnabled() && asked > answered
}

// Advance moves the Redis position forward after a batch was read from the given hash slots. It returns the position
// to commit with the batch, and the control hash. After ledger.ErrBehind, the batch must not be written.
func (t *Tracker) Advance(
	ctx context.Context, control ledger.Control, slots []uint16,
) (position string, updated ledger.Control, err error) {
	if !t.isEnabled() {
		updated, err = t.guard.Job.Ledger.ReadControl(ctx)
		return "", updated, err
	}

	updated, err = t.advancePositions(ctx, control, slots)
	t.isBehind = errors.Is(err, ledger.ErrBehind)
	return t.position.String(), updated, err
}

// advancePositions advances the anchors of the primaries that serve slots, and then the position in the
// control hash.
func (t *Tracker) advancePositions(
	ctx context.Context, control ledger.Control, slots []uint16,
) (ledger.Control, error) {
	anchorSlots := t.chooseAnchorSlots(ctx, control, slots)
	anchors, err := t.advanceAnchors(ctx, control, anchorSlots)
	if err != nil {
		return control, err
	}

	position, control, err := t.guard.Job.Ledger.AdvancePosition(ctx, ledger.Advance{
		Slot:     source.OwnSlot,
		Epoch:    t.positionEpoch,
		Expected: t.position,
		After:    control.AcceptedAt(), // or a loss of the new position would count as already accepted
		Anchors:  anchors,
		Stream:   t.replicationID, // a server with another ID returns that ID instead of advancing
	})
	if err != nil {
		return control, err
	}
	t.position = position

	// A new replication ID means that Redis has restarted or failed over, so it may have lost the values that
	// were just read.
	replicationID := position.Stream
	if replicationID != "" && replicationID != t.replicationID {
		t.replicationID = replicationID
		return control, ledger.ErrBehind
	}
	return control, nil
}

// NextStep numbers the next transaction, and returns the checkpoint update that it must include. It returns
// nil if the database keeps no checkpoints. position is the result of Advance, or "" if the caller has none.
func (t *Tracker) NextStep(position string) *dialect.CheckpointStep {
	if !t.isEnabled() {
		return nil
	}
	t.lastAttempted++
	return &dialect.CheckpointStep{
		Known: t.lastCommitted,
		Next:  dialect.Checkpoint{Commit: t.lastAttempted, Position: position},
	}
}

// RecordStep records the outcome of a transaction.
func (t *Tracker) RecordStep(step *dialect.CheckpointStep) {
	if step == nil {
		return
	}
	// The sink raises both numbers in step if the batch is split into several transactions, so read them back.
	t.lastAttempted = step.Next.Commit
	if step.IsCommitted {
		t.lastCommitted = step.Next.Commit
	} else {
		t.lastCommitted = step.Known
	}
}

// LastCommit returns the number of the last committed transaction, or 0.
func (t *Tracker) LastCommit() int64 { return t.lastCommitted }
