package guard

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/meaning"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// This file notices that Redis has gone back in time, as after a restart from an old snapshot. A position is a growing
// timestamp that the worker writes to the job's control hash in Redis, and commits with its rows. On a cluster, each
// primary has its own position in a key called its anchor. source.OwnSlot stands for the server of the control hash.

// A rollback is a server that lacks the position that it should have.
type rollback struct {
	flushstate.Rollback
	slot    int // of its anchor, or source.OwnSlot
	verdict flushstate.Verdict
}

// findRollbacks compares the servers with the position that the database has, and with the anchors. It leaves a primary
// that does not answer to the batches that need it.
func (g *Guard) findRollbacks(ctx context.Context, c ledger.Control, written flushstate.Position) (list []rollback, err error) {
	anchors := c.Anchors()
	for _, slot := range slices.Sorted(maps.Keys(anchors)) {
		found, err := g.Job.Ledger.ReadAnchor(ctx, slot)
		if err == nil && found.IsBehind(anchors[slot]) {
			list = append(list, rollback{slot: slot, Rollback: flushstate.Rollback{Found: found, Expected: anchors[slot], IsOfAnchor: true}})
		}
	}
	if c.Position().IsBehind(written) {
		list = append(list, rollback{slot: source.OwnSlot, Rollback: flushstate.Rollback{Found: c.Position(), Expected: written}})
	}
	for i := range list {
		r := &list[i]
		r.IsAccepted = c.AcceptedAt() > r.Expected.At // a loss was accepted after that position was written
		if !r.IsOfAnchor {                            // after a loss, the control hash has no position until the next batch
			r.Found.At = max(r.Found.At, c.AcceptedAt())
		}
		r.Server, err = g.Job.Ledger.ReadServer(ctx, c, r.slot)
		if err != nil {
			return nil, err
		}
		needsLoad := slices.ContainsFunc(g.Job.Routes, (*route.Route).NeedsLoad) || meaning.WouldChange(c, g.Job.Routes)
		r.verdict = flushstate.JudgeLoss(flushstate.LossEvidence{NeedsLoad: needsLoad, Rollback: &r.Rollback})
	}
	return list, nil
}

// describeLostWrites returns the report of a rollback that doesn't halt the whole job. The text is also a log message
// that alerts may match, so it must not change.
func describeLostWrites(r *flushstate.Rollback) string {
	size := ""
	if lost := r.Lost(); lost > 0 {
		size = ", those of at most " + (lost.Truncate(time.Second) + time.Second).String()
	}
	return "Redis has lost its last writes" + size + ", as in a failover or a power cut; " +
		flushstate.JobContinuesClause + "some rows are newer than their keys until these change"
}

// findHalt returns the index of the first rollback that halts the job, or -1.
func findHalt(list []rollback) int {
	return slices.IndexFunc(list, func(r rollback) bool { return r.verdict == flushstate.HaltJob })
}

// haltForRollbacks halts the job if one of the rollbacks calls for it, and returns the control hash as it is afterwards.
func (g *Guard) haltForRollbacks(ctx context.Context, c ledger.Control, list []rollback) (ledger.Control, error) {
	first := findHalt(list)
	if first < 0 {
		return c, nil
	}
	if slot := list[first].slot; slot != source.OwnSlot && c.HasCanaries() && !c.IsHalted() {
		after, err := g.Job.Ledger.HaltIfSlotIsLost(ctx, c, []uint16{uint16(slot)}, false) // the primary may have no data at all
		if err != nil || after.IsHalted() {
			return after, err
		}
	}
	after, err := g.Job.Ledger.HaltForRollback(ctx, c, &list[first].Rollback)
	if err != nil || !after.IsHalted() {
		return after, err
	}
	if c.HasCanaries() {
		err = g.markLostPrimaries(ctx, c, list)
	}
	last := list[len(list)-1] // findRollbacks puts the server of the control hash last
	isControlLost := last.slot == source.OwnSlot && last.verdict == flushstate.HaltJob
	if err == nil && isControlLost {
		err = g.Job.Ledger.ForgetDigests(ctx, nil) // they have gone back too, and no longer describe the rows
	}
	return after, err
}

// markLostPrimaries marks the slots whose keys are older than their rows, for a later load. If the control hash has
// gone back, so have its records of the anchors. Then each primary counts that has restarted since.
func (g *Guard) markLostPrimaries(ctx context.Context, c ledger.Control, list []rollback) error {
	layout, isLost := g.Job.Redis.ReadPrimaries(ctx), make(map[string]bool)
	isControlLost := false
	for _, r := range list {
		switch {
		case r.verdict != flushstate.HaltJob: // this rollback alone asks for no load; the loop below may still count its server
		case r.slot == source.OwnSlot:
			isControlLost = true
			isLost[layout[script.Slot(g.Job.Keys.Control)]] = true
		default:
			isLost[layout[r.slot]] = true
		}
	}
	var slots []uint16
	for slot, primary := range layout {
		if _, isJudged := isLost[primary]; !isJudged && isControlLost {
			server, err := g.Job.Ledger.ReadServer(ctx, c, slot)
			if err != nil {
				return err
			}
			isLost[primary] = server.MayHaveRestartedSince(c.Position().At)
		}
		if isLost[primary] {
			slots = append(slots, uint16(slot))
		}
	}
	return g.Job.Ledger.MarkSlotsLost(ctx, slots)
}

// readRollbacks is findRollbacks with the position that the database has now. A job that has never run has none.
func (g *Guard) readRollbacks(ctx context.Context, db Database, c ledger.Control) ([]rollback, error) {
	if db.Store == nil || c.Database() == "" {
		return nil, nil
	}
	if isClaimed, err := g.wasClaimed(ctx, db); !isClaimed {
		return nil, err
	}
	checkpoint, err := db.Store.ReadCheckpoint(ctx, g.Job.Name)
	if err != nil {
		return nil, err
	}
	c, err = g.Job.Ledger.ReadControl(ctx) // a worker may have moved both positions on
	if err != nil {
		return nil, err
	}
	return g.findRollbacks(ctx, c, flushstate.ParsePosition(checkpoint.Position))
}

// HaltIfGoneBack halts the job if Redis has gone back in time, and returns the control hash as it is afterwards.
func (g *Guard) HaltIfGoneBack(ctx context.Context, db Database, c ledger.Control) (ledger.Control, error) {
	list, err := g.readRollbacks(ctx, db, c)
	if err != nil {
		return c, err
	}
	return g.haltForRollbacks(ctx, c, list)
}

// HasGoneBack reports whether the job is halted because Redis has gone back in time, or will be as soon as a worker
// notices that. It writes nothing.
func (g *Guard) HasGoneBack(ctx context.Context, db Database, c ledger.Control) (bool, error) {
	if c.IsHalted() {
		return c.HasGoneBack(), nil
	}
	list, err := g.readRollbacks(ctx, db, c)
	return findHalt(list) >= 0, err
}
