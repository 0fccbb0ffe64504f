package ledger

import (
	"context"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Consumed entries stay in Redis as staged batches until they are committed (see staged_batches.go). This
// file lists a slot's batches, reads them back, and drops the committed ones.
//
// Each slot has one hash. Its field "ids" holds the StagingLog, separated by spaces, and each batch is in the
// field named after its ID.

// stagingLogScript drops the batches up to a given ID. Without an ID, it still writes, but changes nothing.
var stagingLogScript = loadScript("staging_log")

// A StagingLog lists a slot's last dropped batch, followed by the batches still in Redis, oldest first. It is
// never empty: until a batch is dropped, it begins with NoStagedBatch.
type StagingLog []StagedID

// HasBatches reports whether Redis still has a staged batch of the slot.
func (s StagingLog) HasBatches() bool { return len(s) > 1 }

// Newest returns the last ID.
func (s StagingLog) Newest() StagedID { return s[len(s)-1] }

func parseStagingLog(reply any) StagingLog {
	text, _ := reply.(string)
	if text == "" {
		return StagingLog{NoStagedBatch}
	}

	ids := strings.Split(text, " ")
	stagingLog := make(StagingLog, len(ids))
	for i, id := range ids {
		stagingLog[i] = StagedID(id)
	}
	return stagingLog
}

// ReadStagingLogs returns the staging log of each slot. It writes nothing.
func (l *Ledger) ReadStagingLogs(ctx context.Context, slots []int) ([]StagingLog, error) {
	keys := lists.Map(slots, l.stagingLogKey)
	getIDs := func(int) []string { return []string{hashGet, "ids"} }
	replies, err := l.redis.EvalEach(ctx, hashFieldsScript, keys, getIDs)
	if err != nil {
		return nil, err
	}

	stagingLogs := make([]StagingLog, len(replies))
	for i, reply := range replies {
		ids, _ := reply.([]any)
		if len(ids) != 1 {
			return nil, source.UnexpectedReply(reply)
		}
		stagingLogs[i] = parseStagingLog(ids[0])
	}
	return stagingLogs, nil
}

// stagingLogKey returns the Redis key of a slot's hash. A single server has only source.OwnSlot. In stored names,
// a staged batch is called a parcel.
func (l *Ledger) stagingLogKey(slot int) string {
	if slot == source.OwnSlot {
		return l.keys.StagingLog
	}
	return l.redis.KeyInSlot(uint16(slot), "lk-parcels")
}

// A StagedRef names a staged batch in its slot.
type StagedRef struct {
	Slot int
	ID   StagedID
}

// DropStaged drops committed batches, one per slot, along with all earlier ones. It returns the resulting
// staging logs.
func (l *Ledger) DropStaged(ctx context.Context, written []StagedRef) ([]StagingLog, error) {
	replies, err := l.redis.EvalAll(ctx, stagingLogScript, lists.Map(written, l.dropCall))
	if err != nil {
		return nil, err
	}
	return lists.Map(replies, parseStagingLog), nil
}

// ConfirmStagingLogs is like DropStaged, but also waits until the remaining batches would survive a failover.
// An empty ID drops nothing.
func (l *Ledger) ConfirmStagingLogs(ctx context.Context, written []StagedRef) ([]StagingLog, error) {
	replies, err := l.evalReplicated(ctx, stagingLogScript, lists.Map(written, l.dropCall))
	if err != nil {
		return nil, err
	}
	return lists.Map(replies, parseStagingLog), nil
}

// evalReplicated runs a script whose first key is a staging log, and waits until the replicas have its writes.
func (l *Ledger) evalReplicated(ctx context.Context, s *script.Script, calls []source.Call) ([]any, error) {
	// Redis's WAIT needs a preceding write. Whatever s is, stagingLogScript can supply one by running without an ID.
	harmlessWrite := stagingLogScript
	return l.redis.EvalReplicated(ctx, s, harmlessWrite, calls)
}

func (l *Ledger) dropCall(staged StagedRef) source.Call {
	return source.Call{
		Keys: []string{l.stagingLogKey(staged.Slot)},
		Args: []string{string(staged.ID)},
	}
}

// ReadStaged returns the items of staged batches.
func (l *Ledger) ReadStaged(ctx context.Context, stagedBatches []StagedRef) (map[StagedRef][]rows.Item, error) {
	items := make(map[StagedRef][]rows.Item, len(stagedBatches))
	for len(stagedBatches) > 0 {
		thisRound, nextRound := splitFirstPerSlot(stagedBatches)
		replies, err := l.redis.EvalAll(ctx, hashFieldsScript, lists.Map(thisRound, l.readCall))
		if err != nil {
			return nil, err
		}

		for i, staged := range thisRound {
			var encoded string
			if fields := script.Texts(replies[i]); len(fields) > 0 {
				encoded = fields[0] // readCall asks for only one
			}
			items[staged], err = parseStaged(encoded)
			if err != nil {
				return nil, err
			}
		}
		stagedBatches = nextRound
	}
	return items, nil
}

// splitFirstPerSlot separates the first batch of each slot from the rest. batches must be grouped by slot. A
// slot's batches may all be large, so a pipeline reads only one of them.
func splitFirstPerSlot(batches []StagedRef) (first, rest []StagedRef) {
	for i, staged := range batches {
		if i > 0 && staged.Slot == batches[i-1].Slot {
			rest = append(rest, staged)
		} else {
			first = append(first, staged)
		}
	}
	return first, rest
}

func (l *Ledger) readCall(staged StagedRef) source.Call {
	return source.Call{
		Keys: []string{l.stagingLogKey(staged.Slot)},
		Args: []string{hashGet, string(staged.ID)},
	}
}
