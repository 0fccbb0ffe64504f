package ledger

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// An operator can retry or drop whatever is parked. A key or entry that is still in Redis is retried by marking
// the key as dirty. A consumed entry is parked in the database, so the worker is asked to retry or drop it (see
// parked_requests.go).
//
// Either way, a Redis hash has a Parked record for it. The record's name is "orders" for that whole Redis key, or
// "orders entry 1712" for one of its entries.

// RetryParked queues a retry for each name that is still parked, as an update or a delete like before. It
// returns the number of new marks and retry requests, even after an error.
func (l *Ledger) RetryParked(ctx context.Context, names []string) (int, error) {
	total := 0
	for chunk := range slices.Chunk(names, source.MaxKeys) {
		queued, err := l.retryParkedChunk(ctx, chunk)
		total += queued
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

// retryParkedChunk is RetryParked for up to source.MaxKeys names.
func (l *Ledger) retryParkedChunk(ctx context.Context, names []string) (int, error) {
	records, err := l.GetParked(ctx, names)
	if err != nil {
		return 0, err
	}

	requested, err := l.requestForConsumed(ctx, actionRetry, records)
	if err != nil {
		return requested, err
	}

	inRedis := slices.DeleteFunc(records, func(p Parked) bool { return p.Kind == TakenEntry })
	if err := l.resetEntryProgress(ctx, inRedis); err != nil {
		return requested, err
	}
	marked, err := l.markParked(ctx, inRedis)
	return requested + marked, err
}

// resetEntryProgress makes the worker read the parked entries in records again. Marking their keys is not
// enough, because the worker skips entries that it has already handled.
func (l *Ledger) resetEntryProgress(ctx context.Context, records []Parked) error {
	// Rewinding a stream also rewrites its later entries, which is safe to repeat.
	var cursors []StreamCursor
	for _, p := range records {
		if p.isStreamEntry() {
			cursors = append(cursors, StreamCursor{Stream: p.Key, ID: p.Entry})
		}
	}
	if err := l.RewindStreams(ctx, cursors...); err != nil {
		return err
	}

	// The worker also remembers which entries it has handled. RequestRewrite makes it forget them all.
	hasEntries := slices.ContainsFunc(records, func(p Parked) bool { return !p.isWholeKey() })
	if !hasEntries {
		return nil
	}
	return l.RequestRewrite(ctx)
}

// markParked marks parked keys as dirty with their original operation, and returns the number of new marks.
func (l *Ledger) markParked(ctx context.Context, records []Parked) (int, error) {
	keys := make([]string, len(records))
	ops := make([]string, len(records))
	for i, p := range records {
		keys[i] = p.Key
		ops[i] = retryOperation(p.Version)
	}
	return l.markKeys(ctx, noMapping, keys, ops) // forced operations touch no digest, so they need no mapping name
}

// retryOperation returns the operation that repeats a parked mark, whose version also says whether it was
// a delete. A forced operation marks the Redis key whether or not it exists.
func retryOperation(version string) string {
	mark := Mark{Version: version}
	if mark.IsDelete() {
		return opForceDelete
	}
	return opForceUpdate
}

// DropParked discards up to source.MaxKeys parked keys and returns how many. It skips any that were parked
// again after they were read.
//
// Dropping a record leaves an unconsumed entry in Redis. If that entry blocks deletes, the problem must stay visible,
// so its key is marked as dirty and the worker parks it again.
func (l *Ledger) DropParked(ctx context.Context, records []Parked) (int, error) {
	if _, err := l.requestForConsumed(ctx, actionDrop, records); err != nil {
		return 0, err
	}
	if err := l.markUnconditionally(ctx, keysWithBlockedDeletes(records)); err != nil {
		return 0, err
	}
	return l.deleteParkedIfUnchanged(ctx, records)
}

// keysWithBlockedDeletes returns the Redis keys in which a parked entry prevents rows from being deleted.
// The worker can't tell which rows belong to such an entry, so it deletes none of that Redis key's rows.
func keysWithBlockedDeletes(records []Parked) []string {
	var keys []string
	for _, p := range records {
		if p.BlocksDeletes {
			keys = append(keys, p.Key)
		}
	}
	return keys
}

// deleteParkedIfUnchanged deletes the records that haven't changed since they were read, and returns how many.
func (l *Ledger) deleteParkedIfUnchanged(ctx context.Context, records []Parked) (int, error) {
	args := []string{hashDeleteIfUnchanged}
	for _, p := range records {
		recordAsRead := p.Stored
		args = append(args, ParkedName(p.Key, p.Entry), recordAsRead)
	}

	deleted, err := l.redis.Eval(ctx, hashFieldsScript, []string{l.keys.Parked}, args...)
	if err != nil {
		return 0, err
	}
	return parseCount(deleted), nil
}
