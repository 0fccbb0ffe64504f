package flush

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file checks the invariants listed in sim_events_test.go. It identifies a copied value by its world.writeSeq.

// A redisLoss is a range of application writes that Redis has lost.
type redisLoss struct {
	after, upTo int
	mustHalt    bool
	isFlush     bool
	isAccepted  bool
}

func (l *redisLoss) includes(writeSeq int) bool { return writeSeq > l.after && writeSeq <= l.upTo }

// A committedValue is a copied value that has reached the database.
type committedValue struct {
	writeSeq int
	readAt   int64 // by the Redis clock
}

func (w *world) recordLossAfter(writeSeq int) *redisLoss {
	loss := &redisLoss{after: writeSeq, upTo: w.writeSeq}
	w.events.losses = append(w.events.losses, loss)
	w.events.pausedAtFence = nil // the operator's pause may be lost too
	return loss
}

// readTimes returns when workers read the lost values that reached the database.
func (w *world) readTimes(loss *redisLoss) (times []int64) {
	for _, value := range w.events.committedValues {
		if loss.includes(value.writeSeq) {
			times = append(times, value.readAt)
		}
	}
	return times
}

// needsOperator reports whether a loss is unaccepted, and worse than an ordinary failover.
func (w *world) needsOperator(loss *redisLoss) bool {
	const maxTolerated = 3 * flushstate.FailoverLoss // positions track that window only approximately
	times := w.readTimes(loss)
	isLarge := times != nil && slices.Max(times)-slices.Min(times) > maxTolerated.Microseconds()
	return !loss.isAccepted && (loss.mustHalt || isLarge)
}

// checkOverwrite checks that a commit doesn't destroy the only remaining copy of a value, and records the new value.
func (w *world) checkOverwrite(row string, oldSeq, newSeq int, step *dialect.CheckpointStep) {
	for _, loss := range w.events.losses {
		if loss.includes(oldSeq) && !loss.includes(newSeq) && w.needsOperator(loss) {
			w.failf("%s: Redis lost write %d of %s, and write %d replaced it before the operator accepted the loss",
				corrupted, oldSeq, row, newSeq)
		}
	}

	readAt := w.now
	if step != nil {
		readAt = flushstate.ParsePosition(step.Next.Position).At
	}
	w.events.committedValues = append(w.events.committedValues, committedValue{newSeq, readAt})
}

// checkHaltsHaveCauses checks, after a script, that an earlier event justifies each halt and protective pause.
func (w *world) checkHaltsHaveCauses(script string) {
	if script != "control" && script != "position" {
		return
	}
	control := w.control()
	if position := flushstate.ParsePosition(control["position"]); w.events.newestPosition.IsBehind(position) {
		w.events.newestPosition = position
	}

	for field, value := range control {
		switch {
		case field == "emptied" && !w.events.mayHalt:
			w.failf("%s: no loss in Redis justifies it: %s", needlessHalt, value)
		case field == "restored" && (w.takes == nil || !w.takes.mayHalt):
			w.failf("%s: no restore justifies it: position %q, staging log %v",
				needlessHalt, w.db.items.position, w.stagingLog())
		case isProtectivePause(field, value) && !w.events.mayPause:
			w.failf("%s: a mapping is paused, but no keys were reinterpreted: %s", needlessHalt, value)
		}
	}
}

// checkLossIsReported runs at the end, when the job isn't halted. It checks only the last loss, which may have erased
// the reports of earlier ones.
func (w *world) checkLossIsReported() {
	if len(w.events.losses) == 0 {
		return
	}
	loss := w.events.losses[len(w.events.losses)-1]
	reachedDatabase := w.readTimes(loss) != nil
	status, _ := w.admin.Status(context.Background())
	isReported := slices.ContainsFunc(status.Losses, func(l Loss) bool {
		return l.Kind != ledger.LossOfCommits && l.Kind != ledger.LossOfEntries
	})

	switch {
	case loss.isAccepted, !reachedDatabase && !loss.isFlush:
	case reachedDatabase && w.needsOperator(loss):
		w.failf("%s: Redis lost committed writes after %d, but the job didn't halt", unreported, loss.after)
	case !isReported:
		w.failf("%s: Redis lost the writes after %d, but status doesn't show it", unreported, loss.after)
	}
}

// checkAdmission checks the result of a worker's attempt to begin a term.
func (w *world) checkAdmission(p *process, err error) {
	switch usesClone := p == w.events.cloneWorker; {
	case usesClone && err == nil && w.bug == noBug:
		w.failf("%s: a worker became active on a clone of the database", cloneUsed)
	case !usesClone && p.startedAfterFaults && errors.Is(err, ErrOtherDatabase):
		w.failf("%s: the job rejected its own database: %v", needlessHalt, err)
	}
}

// checkNotClone checks that a process that consumes or commits a change isn't connected to a clone.
func (w *world) checkNotClone(p *process, table string) {
	if p == w.events.cloneWorker {
		w.failf("%s: a change to %s went to a clone of the database", cloneUsed, table)
	}
}

// checkNotPaused checks that a process that consumes or commits a change respects a pause from before its term.
func (w *world) checkNotPaused(p *process, table string) {
	if fence, isPaused := w.events.pausedAtFence[table]; isPaused && p.db == nil && p.fence > fence {
		w.failf("%s: %s processed a change to %s, which was paused before its term", pauseIgnored, p.name, table)
	}
}

// checkMergeRule checks that deltas are added to their rows, and that running totals are not.
func (w *world) checkMergeRule(row *Row) {
	adds := row.Mapping.Columns[0].Merge == Add
	switch table := row.Mapping.Table; {
	case table == "seen" && adds:
		w.failf("%s: a running total of seen was added to its row", duplicated)
	case (table == "views" || table == "hits") && !adds:
		w.failf("%s: a delta of %s replaced the total", corrupted, table)
	}
}

// checkDroppedValues limits how many values a worker drops for lack of a row. It runs after each successful write.
func (w *world) checkDroppedValues(p *process, rows []Row) {
	for i := range rows {
		if rows[i].result.Is(batch.Drop, batch.MissingRow) {
			p.droppedValues++
		}
	}
	if p.droppedValues > worker.ParkAllowance {
		w.failf("%s: a mapping that never matched a row dropped %d values in one term, want at most %d",
			valuesDropped, p.droppedValues, worker.ParkAllowance)
	}
}

// checkJobConflictIsReported checks that one of two jobs with the same keys reports a problem. The exception is a
// rename that left nothing behind.
func (w *world) checkJobConflictIsReported() {
	looksHealthy := func(e *Engine) bool {
		status, _ := e.Status(context.Background())
		return len(status.Pauses)+len(status.StrandedJobs) == 0
	}
	parked := maps.Clone(w.db.items.parked)
	maps.DeleteFunc(parked, func(id int64, _ dialect.ParkedEntry) bool { return w.takes.mayDrop[id] })

	switch {
	case !looksHealthy(w.events.otherAdmin):
	case !w.events.isRenamed && looksHealthy(w.admin):
		w.failf("%s: two jobs consume the same keys, and both look healthy", keysShared)
	case w.events.isRenamed && (len(parked) > 0 || len(w.stagedBatches()) > 0):
		w.failf("%s: the renamed job looks healthy, but its old name has %d parked entries and %d staged batches",
			stranded, len(parked), len(w.stagedBatches()))
	}
}
