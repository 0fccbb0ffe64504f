package take

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A leftover is a staged batch that a failed pass or an earlier worker didn't finish writing. Leftovers are
// written before anything else.
//
// The slot's checkpoint says where to resume. For example, if it names batch B with 3 entries left, the last
// three entries of B and all later batches remain.
type leftover struct {
	ref      ledger.StagedRef
	presence flushstate.Presence // whether the database may have the entries anyway, after a restore
}

// waitingMappings has the mappings whose entries are in the retry queue, by what those entries wait for.
type waitingMappings struct {
	forResume map[string]bool // the mapping was paused
	forRow    map[string]bool // a row is locked, or a parent row is missing
}

// addLeftovers adds the staged entries that come after the slots' checkpoints.
func (c *Consumer) addLeftovers(ctx context.Context, b *batchBuilder, logs []ledger.SlotLog) error {
	leftovers := c.findLeftovers(logs, b.Control)
	refs := lists.Map(leftovers, func(l leftover) ledger.StagedRef { return l.ref })
	itemsOf, err := c.job.Ledger.ReadStaged(ctx, refs)
	if err != nil {
		return err
	}

	waiting := waitingMappings{
		forResume: c.retries.MappingsWith(retry.PausedMapping),
		forRow:    c.retries.MappingsWith(retry.LockedRow, retry.MissingParent),
	}
	for _, staged := range leftovers {
		items := c.skipWritten(staged.ref, itemsOf[staged.ref])
		added := c.addStaged(b, staged.ref, items, c.routeOf)
		convertTaken(added)
		if err := c.divertUnwritable(ctx, b, added, staged.presence, waiting); err != nil {
			return err
		}
	}
	return nil
}

// findLeftovers returns the staged batches after the slots' checkpoints.
func (c *Consumer) findLeftovers(logs []ledger.SlotLog, control ledger.Control) []leftover {
	var leftovers []leftover
	for _, log := range logs {
		checkpoint := c.logs.checkpoints[log.Slot]
		remainingIDs, checkpointInLog := checkpoint.Unwritten(log.IDs)
		for _, id := range remainingIDs {
			presence := flushstate.Unwritten // only a restore can put this in doubt
			if !checkpointInLog {
				presence = presenceAfterRestore(id, checkpoint, control)
			}
			ref := ledger.StagedRef{Slot: log.Slot, ID: id}
			leftovers = append(leftovers, leftover{ref: ref, presence: presence})
		}
	}
	return leftovers
}

// presenceAfterRestore estimates whether the database already has a staged batch, when a restore has left the
// checkpoint pointing outside the staging log.
func presenceAfterRestore(
	id ledger.StagedID, checkpoint batch.StagingOffset, control ledger.Control,
) flushstate.Presence {
	// A new generation begins whenever an operator accepts a data loss.
	stagedAfterLossWasAccepted := id.Generation() >= control.Generation()
	if stagedAfterLossWasAccepted {
		return flushstate.Unwritten
	}
	lastWritten := checkpoint.BatchID() // its StagedID, or NoStagedBatch if that is empty
	switchedDatabaseAt := control.AdoptedAt()
	return flushstate.JudgePresence(string(id), string(lastWritten), switchedDatabaseAt)
}

// skipWritten returns the items of a staged batch that come after its slot's checkpoint.
func (c *Consumer) skipWritten(staged ledger.StagedRef, items []rows.Item) []rows.Item {
	checkpoint := c.logs.checkpoints[staged.Slot]
	if staged.ID != checkpoint.StagedID {
		return items
	}
	written := max(0, len(items)-checkpoint.Left)
	return items[written:]
}

// divertUnwritable diverts the changes of a leftover to lockkeeper_parked if they may already be written,
// if their mapping is paused or not yet checked, or if they would overtake older entries that are still waiting.
func (c *Consumer) divertUnwritable(
	ctx context.Context, b *batchBuilder, changes []batch.Change,
	presence flushstate.Presence, waiting waitingMappings,
) error {
	doubt := retry.Facts{Bad: &rows.BadValue{Reason: ledger.ReasonRestored}}
	if presence == flushstate.ProbablyWritten {
		doubt.Code = batch.CodeProbablyWritten
	}
	for i := range changes {
		change := &changes[i]
		ready, err := c.ensureReady(ctx, b, change.Route)
		if err != nil {
			return err
		}

		mapping := change.Route.Name
		isBehindOther := slices.ContainsFunc(c.job.Routes, func(r *route.Route) bool {
			return waiting.forRow[r.Name] && change.Route.SharesRowsWith(r)
		})
		switch {
		case presence != flushstate.Unwritten:
			retry.Apply(change, retry.MayBeWritten, doubt)
		case !ready || waiting.forResume[mapping]:
			retry.Apply(change, retry.MappingPaused, retry.Facts{})
		case waiting.forRow[mapping] || isBehindOther:
			retry.Apply(change, retry.RowBlocked, retry.Facts{})
		}
	}
	return nil
}
