package guard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A Tracker detects rollbacks of Redis and the database during one epoch. It stores the Redis position in the database's
// checkpoint, and the checkpoint's commit number in Redis.
//
// One goroutine may read batches while another one writes them. Neither may run during Compare. All methods do nothing if
// the database keeps no checkpoints.
type Tracker struct {
	guard *Guard
	store Store
	claim int64 // the epoch with which the worker has claimed the database

	// Owned by the goroutine that reads batches.
	epoch           int64                    // the epoch to put in new positions
	position        flushstate.RedisPosition // the latest position that is committed, or may yet be
	isBehind        bool                     // a server was behind its expected position
	replicationID   string                   // the replication ID of Redis, from before the values of the next batch were read
	primaries       []string                 // the primary of each slot; nil unless the job has anchors
	primariesReadAt time.Time

	// Owned by the goroutine that writes batches.
	commit    int64 // the number of the last transaction that is known to be committed
	attempted int64 // the number of the last transaction that was started
	rollbacks int   // how many database rollbacks were detected
}

// NewTracker returns the tracker for an epoch. Compare has to be called first.
func (g *Guard) NewTracker(epoch int64) *Tracker {
	return &Tracker{guard: g, store: g.Database.Store, claim: epoch, epoch: epoch}
}

// IsDue reports whether Compare must be called before the next batch, given a fresh snapshot of the control hash.
func (t *Tracker) IsDue(c ledger.Control) bool {
	return t.store != nil && (t.isBehind || c.Position().IsBehind(t.position))
}

// IsChallenged reports whether a standby waits for Compare to write a number, which proves that both use the same
// database.
func (t *Tracker) IsChallenged(c ledger.Control) bool {
	asked, answered := c.Challenge()
	return t.store != nil && asked > answered
}

// Advance advances the positions after values were read from the given hash slots. It returns the position to commit with
// their rows, and the control hash. After ledger.ErrBehind, the values must not be written.
func (t *Tracker) Advance(ctx context.Context, c ledger.Control, slots []uint16) (string, ledger.Control, error) {
	if t.store == nil {
		c, err := t.guard.Job.Ledger.ReadControl(ctx)
		return "", c, err
	}
	c, err := t.advancePositions(ctx, c, slots)
	t.isBehind = errors.Is(err, ledger.ErrBehind)
	return t.position.String(), c, err
}

// advancePositions advances the anchors of the primaries that serve slots, and then the position in the control hash.
func (t *Tracker) advancePositions(ctx context.Context, c ledger.Control, slots []uint16) (ledger.Control, error) {
	anchors, err := t.advanceAnchors(ctx, c, t.findAnchors(ctx, c, slots))
	if err != nil {
		return c, err
	}
	position, c, err := t.guard.Job.Ledger.AdvancePosition(ctx, ledger.Advance{
		Slot:     source.OwnSlot,
		Epoch:    t.epoch,
		Expected: t.position,
		After:    c.AcceptedAt(),
		Anchors:  anchors,
		Stream:   t.replicationID,
	})
	if err != nil {
		return c, err
	}
	t.position = position
	serverChanged := position.Stream != "" && position.Stream != t.replicationID
	if serverChanged {
		t.replicationID = position.Stream
		return c, ledger.ErrBehind // the new server may not have the values that were read
	}
	return c, nil
}

// findAnchors returns one anchor slot for each primary that serves any of the given slots.
func (t *Tracker) findAnchors(ctx context.Context, c ledger.Control, slots []uint16) []int {
	if len(slots) == 0 || !c.HasCanaries() {
		return nil
	}
	if time.Since(t.primariesReadAt) > job.ControlInterval {
		t.primaries = t.guard.Job.Redis.ReadPrimaries(ctx)
		t.primariesReadAt = time.Now()
	}
	anchorByPrimary := make(map[string]int)
	for _, slot := range slots {
		anchorByPrimary[t.primaries[slot]] = int(slot)
	}
	for _, slot := range slices.Sorted(maps.Keys(c.Anchors())) { // a primary that has an anchor keeps it
		if _, isWanted := anchorByPrimary[t.primaries[slot]]; isWanted {
			anchorByPrimary[t.primaries[slot]] = slot
		}
	}
	return slices.Sorted(maps.Values(anchorByPrimary))
}

// advanceAnchors advances the anchor in each slot, and returns the new positions by slot.
func (t *Tracker) advanceAnchors(ctx context.Context, c ledger.Control, slots []int) (map[int]flushstate.RedisPosition, error) {
	expected := c.Anchors()
	positions, err := source.MapConcurrently(slots, func(slot int) (flushstate.RedisPosition, error) {
		p, _, err := t.guard.Job.Ledger.AdvancePosition(ctx, ledger.Advance{
			Slot: slot, Epoch: max(t.epoch, expected[slot].Epoch), Expected: expected[slot], After: c.AcceptedAt(),
		})
		return p, err
	})
	if err != nil {
		return nil, err
	}
	anchors := make(map[int]flushstate.RedisPosition, len(positions))
	for i, p := range positions {
		anchors[slots[i]] = p
	}
	return anchors, nil
}

// NextStep numbers the next transaction, and returns the checkpoint update that it must include. It returns nil if the
// database keeps no checkpoints. position is the result of Advance, or "" if the caller has none.
func (t *Tracker) NextStep(position string) *dialect.CheckpointStep {
	if t.store == nil {
		return nil
	}
	t.attempted++
	return &dialect.CheckpointStep{Known: t.commit, Next: dialect.Checkpoint{Commit: t.attempted, Position: position}}
}

// NoteStep records the outcome of a transaction.
func (t *Tracker) NoteStep(step *dialect.CheckpointStep) {
	if step == nil {
		return
	}
	t.attempted = step.Next.Commit
	t.commit = step.Known
	if step.IsCommitted {
		t.commit = step.Next.Commit
	}
}

// LastCommit returns the number of the last committed transaction, or 0.
func (t *Tracker) LastCommit() int64 { return t.commit }

// Compare checks Redis against the database. A Redis rollback is reported or halts the job, and a database rollback
// schedules a rewrite of all keys. c must be a fresh snapshot. isFirst is true for the call right after the worker's claim.
func (t *Tracker) Compare(ctx context.Context, c ledger.Control, isFirst bool) error {
	if t.store == nil {
		return nil
	}
	if !isFirst {
		isOurs, err := t.checkClaim(ctx, c)
		if err != nil {
			return err
		}
		if !isOurs {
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
	t.epoch = max(t.epoch, t.position.Epoch)
	if isFirst {
		t.epoch = max(t.epoch, c.Position().Epoch)
		if err := t.identifyServer(ctx, c); err != nil {
			return err
		}
	} else {
		if _, err := t.guard.recordCurrentLocation(ctx, c); err != nil {
			return err
		}
	}
	if c.IsHalted() || c.Database() == "" {
		return nil
	}
	if err := t.compareServers(ctx, c); err != nil {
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
	isFromBackup := claim.Epoch < t.claim
	hasSuccessor := claim.Epoch > t.claim
	if isFromBackup || (hasSuccessor && t.IsDue(c)) {
		return false, fmt.Errorf("%w: the database has the epoch %d, and ours is %d", sqlfence.ErrFenced, claim.Epoch, t.claim)
	}
	return claim.Epoch == t.claim, nil
}

// settleCheckpoint returns the checkpoint once no earlier transaction can change it. A transaction with an unknown
// outcome may still commit, so settleCheckpoint blocks it by writing a commit number above all attempted ones.
//
// It also writes the checkpoint on the first call, to answer a standby's challenge, and if the stored checkpoint differs
// from the expected one.
func (t *Tracker) settleCheckpoint(ctx context.Context, c ledger.Control, isFirst bool) (dialect.Checkpoint, error) {
	j := t.guard.Job
	stored, err := t.store.ReadCheckpoint(ctx, j.Name)
	if err != nil {
		return stored, err
	}
	known := max(t.commit, c.LastCommit())
	next := dialect.Checkpoint{Commit: max(known, t.attempted, stored.Commit) + 1}
	if t.IsChallenged(c) {
		next.Proof, _ = c.Challenge() // the number that the standby has asked for
	}
	if j.Routes.OnlyTake() {
		next.Server, err = t.guard.readFlushEvidence(ctx, c, stored.Server)
		if err != nil {
			return stored, err
		}
	}
	evidenceChanged := next.Server != "" && next.Server != stored.Server
	isCurrent := stored.Commit == known && t.attempted == known && !evidenceChanged
	answersChallenge := next.Proof != 0
	if isFirst || answersChallenge || !isCurrent {
		t.attempted = next.Commit
		stored, err = t.writeCheckpoint(ctx, known, next)
		if err != nil {
			return stored, err
		}
		t.commit = next.Commit
	}
	var answerErr error
	if answersChallenge {
		answerErr = j.Ledger.RecordAnswer(ctx, next.Proof)
	}
	commitErr := j.Ledger.RecordCommit(ctx, c, t.commit)
	return stored, errors.Join(answerErr, commitErr)
}

// RecordSetup updates the flushEvidence in a take-only job's checkpoint after the recorded mappings have changed, without
// waiting for the next Compare. It does nothing for other jobs.
func (t *Tracker) RecordSetup(ctx context.Context, c ledger.Control) error {
	if t.store == nil || !t.guard.Job.Routes.OnlyTake() {
		return nil
	}
	const isFirst = false
	_, err := t.settleCheckpoint(ctx, c, isFirst)
	return err
}

// Rollbacks returns the number of database rollbacks that the tracker has detected.
func (t *Tracker) Rollbacks() int { return t.rollbacks }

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
	t.rollbacks++
	if err := t.guard.RequestRewrite(ctx); err != nil {
		return stored, err
	}
	const anyCommit = 0
	return stored, t.store.AdvanceCheckpoint(ctx, name, anyCommit, next)
}

// compareServers handles Redis rollbacks. It either halts the job, or advances the servers past the positions they lost.
func (t *Tracker) compareServers(ctx context.Context, c ledger.Control) error {
	g := t.guard
	rollbacks, err := g.findRollbacks(ctx, c, t.position)
	if err != nil {
		return err
	}
	if findHalt(rollbacks) >= 0 {
		_, err := g.haltForRollbacks(ctx, c, rollbacks)
		return err
	}
	if i := slices.IndexFunc(rollbacks, func(r rollback) bool { return r.verdict == flushstate.Report }); i >= 0 {
		err := g.Job.Ledger.RecordLoss(ctx, ledger.LossOfWrites, describeLostWrites(&rollbacks[i].Rollback))
		if err != nil {
			return err
		}
	}
	anchors := make(map[int]flushstate.RedisPosition)
	for _, r := range rollbacks {
		next, _, err := g.Job.Ledger.AdvancePosition(ctx, ledger.Advance{
			Slot: r.slot, Epoch: max(t.epoch, r.Expected.Epoch), Expected: r.Expected, After: c.AcceptedAt(), IsForced: true,
		})
		if err != nil {
			return err
		}
		if r.slot != source.OwnSlot {
			anchors[r.slot] = next
		}
	}
	t.spreadAnchors(ctx, c, anchors)
	return g.Job.Ledger.RecordAnchors(ctx, anchors)
}

// spreadAnchors creates an anchor on each primary that has none, for example after slots have moved. It adds the new
// anchors' positions to anchors.
func (t *Tracker) spreadAnchors(ctx context.Context, c ledger.Control, anchors map[int]flushstate.RedisPosition) {
	if t.guard.Job.Routes.OnlyTake() || !c.HasCanaries() {
		return
	}
	known := c.Anchors()
	anchorSlots := t.findAnchors(ctx, c, ledger.SpreadSlots(0, script.Slots))
	for _, slot := range anchorSlots {
		if _, exists := known[slot]; !exists {
			added, _ := t.advanceAnchors(ctx, c, []int{slot}) // an unresponsive primary gets its anchor later
			maps.Copy(anchors, added)
		}
	}
}
