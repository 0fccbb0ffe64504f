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

// This file notices when Redis or the database goes back in time while a worker runs. Each records how far the other is:
//
//   - Redis has a position, a growing timestamp, in the job's control hash. On a cluster, each primary has another one in
//     a key that is called its anchor.
//   - The database has a checkpoint: a row with the position of Redis, and the number of the last transaction.
//   - After each commit, the worker stores that number in Redis.

// A Tracker keeps these records during one epoch, which is one worker's time as the active process.
//
// One goroutine may read batches while another one writes them. Neither may run during Compare. All methods do nothing if
// the database keeps no checkpoints.
type Tracker struct {
	guard *Guard
	store Store
	claim int64 // the epoch with which the worker has claimed the database

	// These belong to the reads.
	epoch       int64               // of new positions
	position    flushstate.Position // the latest one that the database has or may get
	isBehind    bool                // a server has lacked its position
	stream      string              // the replication ID of Redis, from before the values of the next batch were read
	primaries   []string            // the primary of each slot; nil unless the job has anchors
	primariesAt time.Time

	// These belong to the writes.
	commit    int64 // the last transaction that is known to be committed
	attempted int64 // the last one that was begun
	rollbacks int
}

// NewTracker returns the tracker for an epoch. Compare has to be called first.
func (g *Guard) NewTracker(epoch int64) *Tracker {
	return &Tracker{guard: g, store: g.Database.Store, claim: epoch, epoch: epoch}
}

// IsDue reports whether Compare has to be called before the next batch, by a new state of the control hash.
func (t *Tracker) IsDue(c ledger.Control) bool {
	return t.store != nil && (t.isBehind || c.Position().IsBehind(t.position))
}

// IsChallenged reports whether a standby waits for Compare to write a number, which proves that both use the same
// database.
func (t *Tracker) IsChallenged(c ledger.Control) bool {
	asked, answered := c.Challenge()
	return t.store != nil && asked > answered
}

// Advance moves the positions on after the values of some keys were read. It returns the position to commit with their
// rows, and the control hash. After ledger.ErrBehind, the values must not be written.
func (t *Tracker) Advance(ctx context.Context, c ledger.Control, slots []uint16) (string, ledger.Control, error) {
	records := t.guard.Job.Ledger
	if t.store == nil {
		c, err := records.ReadControl(ctx)
		return "", c, err
	}
	anchors, err := t.advanceAnchors(ctx, c, t.findAnchors(ctx, c, slots))
	if err == nil {
		t.position, c, err = records.AdvancePosition(ctx, ledger.Advance{
			Slot: source.OwnSlot, Epoch: t.epoch, Expected: t.position, After: c.AcceptedAt(), Anchors: anchors, Stream: t.stream,
		})
	}
	isOtherServer := t.position.Stream != "" && t.position.Stream != t.stream
	if err == nil && isOtherServer {
		t.stream, err = t.position.Stream, ledger.ErrBehind // the values may come from a server that has lost them since
	}
	t.isBehind = errors.Is(err, ledger.ErrBehind)
	return t.position.String(), c, err
}

// findAnchors returns a slot for each primary of some slots: that of its anchor, or a new one.
func (t *Tracker) findAnchors(ctx context.Context, c ledger.Control, slots []uint16) []int {
	if len(slots) == 0 || !c.HasCanaries() {
		return nil
	}
	if time.Since(t.primariesAt) > job.ControlInterval {
		t.primaries, t.primariesAt = t.guard.Job.Redis.ReadPrimaries(ctx), time.Now()
	}
	chosen := make(map[string]int)
	for _, slot := range slots {
		chosen[t.primaries[slot]] = int(slot)
	}
	for _, slot := range slices.Sorted(maps.Keys(c.Anchors())) { // a primary that has an anchor keeps it
		if _, isWanted := chosen[t.primaries[slot]]; isWanted {
			chosen[t.primaries[slot]] = slot
		}
	}
	return slices.Sorted(maps.Values(chosen))
}

func (t *Tracker) advanceAnchors(ctx context.Context, c ledger.Control, slots []int) (map[int]flushstate.Position, error) {
	expected := c.Anchors()
	positions, err := source.AskEach(slots, func(slot int) (flushstate.Position, error) {
		p, _, err := t.guard.Job.Ledger.AdvancePosition(ctx, ledger.Advance{
			Slot: slot, Epoch: max(t.epoch, expected[slot].Epoch), Expected: expected[slot], After: c.AcceptedAt(),
		})
		return p, err
	})
	anchors := make(map[int]flushstate.Position, len(positions))
	for i, p := range positions {
		anchors[slots[i]] = p
	}
	return anchors, err
}

// NextStep returns what the next transaction does to the checkpoint, or nil. position is a result of Advance, or "".
func (t *Tracker) NextStep(position string) *dialect.CheckpointStep {
	if t.store == nil {
		return nil
	}
	t.attempted++
	return &dialect.CheckpointStep{Known: t.commit, Next: dialect.Checkpoint{Commit: t.attempted, Position: position}}
}

// NoteStep learns from a transaction that has ended.
func (t *Tracker) NoteStep(step *dialect.CheckpointStep) {
	if step == nil {
		return
	}
	t.attempted, t.commit = step.Next.Commit, step.Known
	if step.IsCommitted {
		t.commit = step.Next.Commit
	}
}

// LastCommit returns the number of the last committed transaction, or 0.
func (t *Tracker) LastCommit() int64 { return t.commit }

// Compare compares Redis with the database. If Redis has gone back in time, it halts the job. If the database has, it
// records that all keys have to be written again. c is a new state of the control hash. isFirst is true for the call that
// directly follows the worker's claim.
func (t *Tracker) Compare(ctx context.Context, c ledger.Control, isFirst bool) error {
	if t.store == nil {
		return nil
	}
	if !isFirst {
		if isOurs, err := t.checkClaim(ctx, c); !isOurs {
			return err
		}
	}
	checkpoint, err := t.settleCheckpoint(ctx, c, isFirst)
	if err != nil {
		return err
	}
	t.position = flushstate.ParsePosition(checkpoint.Position)
	if c.Position().IsBehind(t.position) { // another worker may have moved both positions on since c was read
		c, err = t.guard.Job.Ledger.ReadControl(ctx)
		if err != nil {
			return err
		}
	}
	// Positions are compared by their epochs first. With a smaller epoch, a new position would seem to be behind an old one.
	t.epoch = max(t.epoch, t.position.Epoch)
	if isFirst {
		t.epoch = max(t.epoch, c.Position().Epoch)
		var server flushstate.Server
		server, err = t.guard.Job.Ledger.ReadServer(ctx, c, source.OwnSlot)
		t.stream = server.Stream
		if unseen := server.Unseen(); err == nil && unseen != nil {
			t.guard.Job.WarnOnce("", "Redis hides a part of INFO from scripts, so the worker can't notice "+strings.Join(unseen, "; nor "))
		}
	} else {
		_, err = t.guard.recordCurrentLocation(ctx, c)
	}
	if err != nil {
		return err
	}
	if c.IsHalted() || c.Database() == "" {
		return nil
	}
	err = t.compareServers(ctx, c)
	t.isBehind = t.isBehind && err != nil // a comparison that has succeeded has dealt with it
	return err
}

// checkClaim reports whether the database has the claim of this worker, and not one from a backup. A claim from a backup
// is an error. That of a successor usually is none, because the next write fails anyway. But while IsDue is true, the worker
// reads no batch and would never get to that write.
func (t *Tracker) checkClaim(ctx context.Context, c ledger.Control) (isOurs bool, err error) {
	claim, err := t.guard.Database.Current(ctx, t.guard.Job.Name)
	isFromBackup := claim.Epoch < t.claim
	hasSuccessor := claim.Epoch > t.claim
	if err == nil && (isFromBackup || (hasSuccessor && t.IsDue(c))) {
		err = fmt.Errorf("%w: the database has the epoch %d, and ours is %d", sqlfence.ErrFenced, claim.Epoch, t.claim)
	}
	return err == nil && claim.Epoch == t.claim, err
}

// settleCheckpoint returns the checkpoint once no earlier transaction can change it any more. A transaction that got no
// answer may still commit. So if there is one, this writes a number above all that were tried. It also writes at the first
// call, to answer a standby, and if the stored checkpoint is not the expected one.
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
	isCurrent := stored.Commit == known && t.attempted == known && (next.Server == "" || next.Server == stored.Server)
	if isFirst || next.Proof != 0 || !isCurrent {
		t.attempted = next.Commit
		stored, err = t.writeCheckpoint(ctx, known, next)
		if err != nil {
			return stored, err
		}
		t.commit = next.Commit
	}
	if next.Proof != 0 {
		err = j.Ledger.RecordAnswer(ctx, next.Proof)
	}
	return stored, errors.Join(err, j.Ledger.RecordCommit(ctx, c, t.commit))
}

// RecordSetup updates the checkpoint after the recorded mappings have changed, if all mappings have take. Compare does so
// too.
func (t *Tracker) RecordSetup(ctx context.Context, c ledger.Control) error {
	if t.store == nil || !t.guard.Job.Routes.OnlyTake() {
		return nil
	}
	const isFirst = false
	_, err := t.settleCheckpoint(ctx, c, isFirst)
	return err
}

// Rollbacks returns how often the tracker has found that the database has gone back in time.
func (t *Tracker) Rollbacks() int { return t.rollbacks }

// writeCheckpoint lets a write decide whether the database lacks a commit, because a read may come from a replica.
func (t *Tracker) writeCheckpoint(ctx context.Context, known int64, next dialect.Checkpoint) (dialect.Checkpoint, error) {
	j := t.guard.Job
	moveErr := t.store.AdvanceCheckpoint(ctx, j.Name, known, next)
	if moveErr != nil && !errors.Is(moveErr, dialect.ErrCheckpointMoved) {
		return next, moveErr
	}
	stored, err := t.store.ReadCheckpoint(ctx, j.Name)
	switch {
	case err != nil || moveErr == nil:
		return stored, err
	case stored.Commit >= known: // a late transaction has come between
		return stored, moveErr
	}
	t.rollbacks++ // the database lacks a commit that it once had
	if err := t.guard.RequestRewrite(ctx); err != nil {
		return stored, err
	}
	return stored, t.store.AdvanceCheckpoint(ctx, j.Name, 0, next) // 0 demands no earlier commit
}

// compareServers halts the job, or moves the servers that lack their positions on.
func (t *Tracker) compareServers(ctx context.Context, c ledger.Control) error {
	g := t.guard
	list, err := g.findRollbacks(ctx, c, t.position)
	if err != nil {
		return err
	}
	if findHalt(list) >= 0 {
		_, err := g.haltForRollbacks(ctx, c, list)
		return err
	}
	if i := slices.IndexFunc(list, func(r rollback) bool { return r.verdict == flushstate.Report }); i >= 0 {
		err := g.Job.Ledger.RecordLoss(ctx, ledger.LossOfWrites, describeLostWrites(&list[i].Rollback))
		if err != nil {
			return err
		}
	}
	anchors := make(map[int]flushstate.Position)
	for _, r := range list {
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

// spreadAnchors gives each primary one anchor, also after slots have moved. It adds its changes to anchors.
func (t *Tracker) spreadAnchors(ctx context.Context, c ledger.Control, anchors map[int]flushstate.Position) {
	if t.guard.Job.Routes.OnlyTake() || !c.HasCanaries() {
		return
	}
	known, wanted := c.Anchors(), t.findAnchors(ctx, c, ledger.SpreadSlots(0, script.Slots))
	for _, slot := range wanted {
		if _, exists := known[slot]; !exists {
			added, _ := t.advanceAnchors(ctx, c, []int{slot}) // a primary that does not answer gets its anchor later
			maps.Copy(anchors, added)
		}
	}
}
