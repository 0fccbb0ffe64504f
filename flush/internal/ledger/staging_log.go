package ledger

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Consumed entries stay in Redis as staged batches until they are committed (see staging_take.go). This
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
	return lists.Map(strings.Split(text, " "), func(id string) StagedID { return StagedID(id) })
}

// A SlotLog is the staging log of one hash slot, as it was read from Redis.
type SlotLog struct {
	Slot int
	IDs  StagingLog
}

// HasBatches reports whether Redis still has a staged batch of the slot.
func (s SlotLog) HasBatches() bool { return s.IDs.HasBatches() }

// ReadStagingLogs returns the staging log of each slot. It writes nothing.
func (l *Ledger) ReadStagingLogs(ctx context.Context, slots []int) ([]SlotLog, error) {
	keys := lists.Map(slots, l.stagingLogKey)
	replies, err := l.redis.EvalEach(ctx, hashFieldsScript, keys, hashGet, "ids")
	if err != nil {
		return nil, err
	}

	stagingLogs := make([]SlotLog, len(replies))
	for i, reply := range replies {
		ids, _ := reply.([]any)
		if len(ids) != 1 {
			return nil, source.UnexpectedReply(reply)
		}
		stagingLogs[i] = SlotLog{Slot: slots[i], IDs: parseStagingLog(ids[0])}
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

// ConfirmStagingLogs is like ReadStagingLogs, but also waits until the listed batches would survive a failover.
func (l *Ledger) ConfirmStagingLogs(ctx context.Context, slots []int) ([]SlotLog, error) {
	dropNothing := func(slot int) source.Call { return l.dropCall(StagedRef{Slot: slot}) }
	replies, err := l.evalReplicated(ctx, stagingLogScript, lists.Map(slots, dropNothing))
	if err != nil {
		return nil, err
	}

	stagingLogs := make([]SlotLog, len(replies))
	for i, reply := range replies {
		stagingLogs[i] = SlotLog{Slot: slots[i], IDs: parseStagingLog(reply)}
	}
	return stagingLogs, nil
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

// parseStaged decodes a staged batch, which take.lua stores as a header line and a body. For example, the list
// "jobs" with the elements "a" and "bb" is:
//
//	list -5 1 2
//	jobsabb
//
// The body is a series of strings without separators. The header has the kind of the items, then the size of
// each string. A key name has a negative size, -1-length, and the strings after it belong to that key.
func parseStaged(staged string) ([]rows.Item, error) {
	header, body, _ := strings.Cut(staged, "\n")
	kind, sizes, _ := strings.Cut(header, " ")

	textCount, itemCount := estimateStagedCounts(kind, sizes)
	items := make([]rows.Item, 0, itemCount)

	// texts collects the strings of the current key. They become items when the next key begins.
	key := ""
	texts := make([]string, 0, textCount)
	for word := range strings.SplitSeq(sizes, " ") {
		size, err := strconv.Atoi(word)
		if err != nil {
			return nil, damagedBatchError(staged)
		}
		length, isKey := size, size < 0
		if isKey {
			length = -1 - size
		}
		if length > len(body) {
			return nil, damagedBatchError(staged)
		}
		text := body[:length]
		body = body[length:]

		if !isKey {
			texts = append(texts, text)
			continue
		}

		// The items may keep referring to texts, so the next key continues in the unused part of the array.
		items = rows.AppendItems(items, kind, key, slices.Clip(texts))
		texts = texts[len(texts):]
		key = text
	}
	return rows.AppendItems(items, kind, key, texts), nil
}

// estimateStagedCounts returns about how many strings and items a batch has, for use as slice capacities.
func estimateStagedCounts(kind, sizes string) (texts, items int) {
	texts = strings.Count(sizes, " ")
	keyNames := strings.Count(sizes, " -")

	items = max(texts-keyNames, 1)
	if kind == rows.Field || kind == rows.SortedSet {
		// Such an item consists of two strings, its name and its value.
		items /= 2
	}
	return texts, min(items, source.MaxItems)
}

func damagedBatchError(staged string) error {
	return fmt.Errorf("flush: a staged batch in Redis is missing or corrupt: %.40q", staged)
}
