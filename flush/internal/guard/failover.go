package guard

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// divergedText is also a log message that alerts may match, so it must not change.
const divergedText = flushstate.PossibleLossClause + "; " + flushstate.JobContinuesClause + ledger.EntriesMayBeMissingClause

// watchForFailover reports a failover whose former primary may have accepted entries that no worker consumed.
func (g *Guard) watchForFailover(ctx context.Context, control ledger.Control, server flushstate.Server) error {
	var watch flushstate.FailoverWatch
	if last := g.failoverWatch.Load(); last != nil {
		watch = *last
	}
	watch, hasDiverged := watch.Observe(server, control.ReadAt())

	isReported := slices.ContainsFunc(control.Losses(), func(loss ledger.Loss) bool {
		return loss.Kind == ledger.LossOfWrites && !loss.At.Before(watch.FailedOverAt)
	})
	if hasDiverged && !isReported {
		if err := g.Job.Ledger.RecordLoss(ctx, ledger.LossOfWrites, divergedText); err != nil {
			return err
		}
	}
	g.failoverWatch.Store(&watch)
	return nil
}
