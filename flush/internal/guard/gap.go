package guard

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// HandleMismatches handles staging logs that don't contain their checkpoints, which means that Redis or the database was
// rolled back. It either reports the loss or halts the take mappings.
func (g *Guard) HandleMismatches(ctx context.Context, c ledger.Control, mismatches []flushstate.Mismatch) (isHalted bool, err error) {
	// A database failover explains only the loss of batches staged before it, and is dated with the time at which the control
	// hash was read. That read must be fresh: if this worker stalled after reading c, another worker may have staged the lost
	// batches since.
	latest, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return false, err
	}
	locations, err := g.recordCurrentLocation(ctx, latest) // this may be the first check since a failover
	if err != nil {
		return false, err
	}
	gap := flushstate.MeasureGap(mismatches, locations.FailedOverAt)
	verdict := flushstate.JudgeLoss(flushstate.LossEvidence{Gap: &gap, AcceptsRestored: g.AcceptRestored})
	if verdict == flushstate.Report {
		return false, g.Job.Ledger.RecordLostEntries(ctx, gap, describeGap(gap)+"; the job has accepted that")
	}
	g.Job.Log.Error("Redis or the database has gone back in time, so the job takes nothing until you decide; flush status lists the ways on",
		"loss", describeGap(gap))
	return true, g.Job.Ledger.RecordGap(ctx, c, &gap)
}

// describeGap returns text that becomes part of a log message. Alerts may match it, so it must not change.
func describeGap(gap flushstate.Gap) string {
	size := fmt.Sprintf("up to %d taken entries", gap.Entries)
	if gap.Lasts > 0 {
		size += fmt.Sprintf(", from at most %s", gap.Lasts)
	}
	switch gap.Older {
	case flushstate.OlderDatabase:
		return "the database has lost its last commits, with " + size
	case flushstate.OlderRedis:
		return "Redis has lost its last writes, and may again have " + size + ", which are written already"
	}
	return "Redis or the database has gone back in time, so taken entries are lost or may be written twice"
}
