package guard

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// HandleMismatches handles hash slots whose staging log doesn't contain the batch that the database names as
// the last one written. That means that Redis or the database was rolled back, and the distance between the
// two is called the gap. HandleMismatches either reports the loss or halts the take mappings.
func (g *Guard) HandleMismatches(
	ctx context.Context, control ledger.Control, mismatches []flushstate.Mismatch,
) (isHalted bool, err error) {
	// A database failover can explain the loss of batches that were staged before it.
	locations, err := g.recordAnyFailover(ctx)
	if err != nil {
		return false, err
	}
	gap := flushstate.MeasureGap(mismatches, locations.FailedOverAt)

	evidence := flushstate.LossEvidence{Gap: &gap, AcceptsRestored: g.AcceptRestored}
	if flushstate.JudgeLoss(evidence) == flushstate.Report {
		return false, g.Job.Ledger.RecordLostEntries(ctx, gap, describeGap(gap)+"; the job has accepted that")
	}

	g.Job.Log.Error("Redis or the database was restored to an older state, so take mappings are halted; run flush status for recovery options",
		"loss", describeGap(gap), "command", g.Job.Command("status"))
	return true, g.Job.Ledger.RecordGap(ctx, control, &gap)
}

// recordAnyFailover records a database failover that no check has seen yet, and returns the updated locations.
//
// A failover is dated with the time at which the control hash was read, so the hash is read again here. If
// this worker has stalled, an earlier read could predate batches that another worker staged before the
// failover.
func (g *Guard) recordAnyFailover(ctx context.Context) (flushstate.Locations, error) {
	latest, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return flushstate.Locations{}, err
	}
	return g.recordCurrentLocation(ctx, latest)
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
