package ledger

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A copying mapping notices a failover to a lagging replica by its position. A take mapping commits nothing that the
// replicas lack, so the database holds no evidence. Instead, the process remembers the batches that it staged without
// confirmation, and later looks for them in the staging logs.

// EntriesMayBeMissingClause says what a LossOfWrites means for take mappings.
const EntriesMayBeMissingClause = "entries that the application added at that time may never reach the database"

// lostBatchText is also a log message that alerts may match, so it must not change.
const lostBatchText = "Redis has lost its last writes, as in a failover or a power cut; " +
	flushstate.JobContinuesClause + EntriesMayBeMissingClause

// An unconfirmedBatch was staged by a primary whose replicas may not have received it.
type unconfirmedBatch struct {
	slot  int
	after StagedID // the batch that precedes it in the staging log
}

// rememberUnconfirmed records the batches that a failed request has staged. replies has those replies that arrived.
func (l *Ledger) rememberUnconfirmed(takes []*Take, replies []any) {
	var batches []unconfirmedBatch
	for i, reply := range replies {
		if result, err := parseTakeResult(reply); err == nil && len(result.Items) > 0 {
			batches = append(batches, unconfirmedBatch{slot: takes[i].Slot, after: takes[i].After})
		}
	}
	if len(batches) > 0 {
		l.unconfirmed.Store(&batches)
	}
}

// ReportLostBatches records a LossOfWrites if Redis lacks a batch that StageBatches couldn't confirm. Call it after
// ConfirmStagingLogs has succeeded, and before staging another batch.
func (l *Ledger) ReportLostBatches(ctx context.Context) error {
	remembered := l.unconfirmed.Load()
	if remembered == nil {
		return nil
	}

	batches := *remembered
	logs, err := l.ReadStagingLogs(ctx, lists.Map(batches, func(b unconfirmedBatch) int { return b.slot }))
	if err != nil {
		return err
	}

	// A log that has moved on proves nothing, because another worker may have written and dropped the batch.
	for i, log := range logs {
		if log.IDs.Newest() != batches[i].after {
			continue
		}
		if err := l.RecordLoss(ctx, LossOfWrites, lostBatchText); err != nil {
			return err
		}
		break
	}
	l.unconfirmed.CompareAndSwap(remembered, nil)
	return nil
}
