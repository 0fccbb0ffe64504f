package ledger

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var deleteKeyScript = loadScript("delete_key")

// ErrUnwritten means that a job can't be retired, because it has the only copy of some entries.
var ErrUnwritten = errors.New("it has consumed entries that aren't written yet; " +
	"start a worker, drain the job, and retry or drop its parked entries")

// OwnsKey reports whether a Redis key holds state of this job. It compares whole names, because the application's keys
// may share the prefix.
func (l *Ledger) OwnsKey(key string) bool {
	k := &l.keys
	switch key {
	case k.Dirty, k.Versions, k.Clock, k.Changed, k.Deleted, k.Listed, k.Waiting, k.Parked, k.Requests, k.Cursors,
		k.StagingLog, k.Epoch, k.Control, k.Members:
		return true
	}
	if strings.HasPrefix(key, k.Digests("")) || strings.HasPrefix(key, k.Held("")) {
		return true
	}

	slot := script.Slot(key)
	return key == l.canaryKey(slot) || key == l.positionKey(int(slot)) || key == l.stagingLogKey(int(slot)) ||
		key == l.redis.KeyInSlot(slot, "lk-listed")
}

// ForgottenEpoch returns the last epoch of a retired job with this name, or 0.
func (c Control) ForgottenEpoch() int64 { return script.Number(c.fields[fieldForgotten]) }

// Retire deletes a job's own keys, and reduces its control hash to a tombstone. The caller must hold the job's lock.
// After an error, it can be called again.
func (l *Ledger) Retire(ctx context.Context, ownKeys []string, epoch int64) error {
	var stagingSlots []int
	for _, key := range lists.Filter(ownKeys, l.isStagingLog) {
		slot := source.OwnSlot
		if key != l.keys.StagingLog {
			slot = int(script.Slot(key))
		}
		stagingSlots = append(stagingSlots, slot)
	}
	logs, err := l.ReadStagingLogs(ctx, stagingSlots)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(logs, SlotLog.HasBatches) {
		return ErrUnwritten
	}

	// The tombstone comes first, so that a partial deletion doesn't look like data loss. The epoch goes last, because
	// the job is listed for as long as it has one.
	if _, err := l.update(ctx, func(c Control) { c.reduceToTombstone(epoch) }); err != nil {
		return err
	}
	others := lists.Filter(ownKeys, func(key string) bool { return key != l.keys.Control && key != l.keys.Epoch })
	if err := l.deleteKeys(ctx, others); err != nil {
		return err
	}
	return l.deleteKeys(ctx, []string{l.keys.Epoch})
}

// reduceToTombstone keeps only what a later job with the same name needs:
//
//   - An accepted loss, because the database still has the job's claim and checkpoints.
//   - The meanings, so that it doesn't consume totals that are already in the rows.
//   - The last epoch, so that it doesn't reuse one, even with a new database.
func (c Control) reduceToTombstone(epoch int64) {
	// Without a database, the job has never run, is already retired, or has a loss that the next worker must notice.
	wasBound := c.hasDatabase()

	kept := []string{fieldMeanings, fieldForgotten, fieldAccepted, fieldAcceptedAt, fieldGeneration}
	for field := range c.fields {
		if !slices.Contains(kept, field) {
			c.fields[field] = ""
		}
	}
	if epoch > c.ForgottenEpoch() {
		c.fields[fieldForgotten] = strconv.FormatInt(epoch, 10)
	}
	if wasBound {
		c.acceptLoss()
	}
}

func (l *Ledger) isStagingLog(key string) bool {
	return key == l.keys.StagingLog || key == l.stagingLogKey(int(script.Slot(key)))
}

func (l *Ledger) deleteKeys(ctx context.Context, keys []string) error {
	calls := lists.Map(keys, func(key string) source.Call {
		return source.Call{Keys: []string{key}, Args: []string{strconv.FormatBool(l.isStagingLog(key))}}
	})
	replies, err := l.redis.EvalAll(ctx, deleteKeyScript, calls)
	if err != nil {
		return err
	}
	if slices.Contains(replies, any(int64(0))) {
		return ErrUnwritten
	}
	return nil
}
