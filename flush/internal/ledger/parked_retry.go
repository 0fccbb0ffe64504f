package ledger

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// RetryParked queues a retry for each name that is still parked, as an update or a delete like before. It returns the
// number of new marks and retry requests, even after an error.
func (l *Ledger) RetryParked(ctx context.Context, names []string) (marked int, err error) {
	for chunk := range slices.Chunk(names, source.MaxKeys) {
		list, err := l.GetParked(ctx, chunk)
		if err != nil {
			return marked, err
		}
		requested, err := l.storeRequests(ctx, actionRetry, list)
		marked += requested
		if err != nil {
			return marked, err
		}
		inRedis := slices.DeleteFunc(list, func(p Parked) bool { return p.Kind == TakenEntry })
		if err := l.resetEntryProgress(ctx, inRedis); err != nil {
			return marked, err
		}
		n, err := l.markParked(ctx, inRedis)
		marked += n
		if err != nil {
			return marked, err
		}
	}
	return marked, nil
}

// resetEntryProgress makes the worker read the parked entries in list again. Marking their keys is not enough, because the
// worker skips entries that it has already handled.
func (l *Ledger) resetEntryProgress(ctx context.Context, list []Parked) error {
	var entries []StreamCursor
	for _, p := range list {
		if p.isStreamEntry() { // rewinding also rewrites the later entries, which is safe to repeat
			entries = append(entries, StreamCursor{Stream: p.Key, ID: p.Entry})
		}
	}
	if err := l.RewindStreams(ctx, entries...); err != nil {
		return err
	}
	hasEntries := slices.ContainsFunc(list, func(p Parked) bool { return !p.isWholeKey() })
	if !hasEntries {
		return nil
	}
	return l.RequestRewrite(ctx)
}

// markParked marks parked keys as dirty with their original operation, and returns the number of new marks.
func (l *Ledger) markParked(ctx context.Context, list []Parked) (int, error) {
	keys := make([]string, len(list))
	ops := make([]string, len(list))
	for i, p := range list {
		keys[i] = p.Key
		ops[i] = opForceUpdate
		if (Mark{Version: p.Version}).IsDelete() {
			ops[i] = opForceDelete
		}
	}
	return l.markKeys(ctx, noMapping, keys, ops)
}

// DropParked discards up to source.MaxKeys parked keys and returns how many. It skips any that were parked again after they
// were read. If an entry is blocking deletes, its key is marked as dirty so that the worker parks it again.
func (l *Ledger) DropParked(ctx context.Context, list []Parked) (int, error) {
	if _, err := l.storeRequests(ctx, actionDrop, list); err != nil {
		return 0, err
	}
	args := []string{hashDeleteIfUnchanged}
	var keysToMark []string
	for _, p := range list {
		args = append(args, ParkedName(p.Key, p.Entry), p.Stored)
		if p.BlocksDeletes {
			keysToMark = append(keysToMark, p.Key)
		}
	}
	if err := l.markUnconditionally(ctx, keysToMark); err != nil {
		return 0, err
	}
	dropped, err := l.redis.Eval(ctx, hashFieldsScript, []string{l.keys.Parked}, args...)
	if err != nil {
		return 0, err
	}
	return parseCount(dropped), nil
}
