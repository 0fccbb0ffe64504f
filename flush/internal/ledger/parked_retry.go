package ledger

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// An operator can retry or drop whatever is parked. A key or entry that is still in Redis is retried by marking
// the key as dirty. A consumed entry is parked in the database, so the worker is asked to retry or drop it.
//
// Either way, a Redis hash has a Parked record for it. The record's name is "orders" for that whole Redis key, or
// "orders entry 1712" for one of its entries.

func isConsumed(p Parked) bool { return p.Kind == TakenEntry }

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

	inRedis := slices.DeleteFunc(records, isConsumed)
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
		ops[i] = opForceUpdate
		if (Mark{Version: p.Version}).IsDelete() {
			ops[i] = opForceDelete
		}
	}
	return l.markKeys(ctx, noMapping, keys, ops) // forced operations touch no digest, so they need no mapping name
}

// DropParked discards up to source.MaxKeys parked keys and returns how many. It skips any that were parked
// again after they were read.
//
// Dropping a record leaves an unconsumed entry in Redis. If that entry blocks deletes, the problem must stay visible,
// so its key is marked as dirty and the worker parks it again.
func (l *Ledger) DropParked(ctx context.Context, records []Parked) (int, error) {
	consumed := lists.Filter(records, isConsumed)
	requested, err := l.dropConsumed(ctx, consumed)
	if err != nil {
		return 0, err
	}

	inRedis := lists.Filter(records, func(p Parked) bool { return p.Kind != TakenEntry })
	var blockedKeys []string
	for _, p := range inRedis {
		if p.BlocksDeletes {
			blockedKeys = append(blockedKeys, p.Key)
		}
	}
	if err := l.markUnconditionally(ctx, blockedKeys); err != nil {
		return 0, err
	}
	deleted, err := l.deleteUnchanged(ctx, inRedis)
	return requested + deleted, err
}

// dropConsumed asks the worker to drop consumed entries, and returns how many. It skips those that have changed since
// they were read, because the worker adds a counter's new deltas to its parked entry.
func (l *Ledger) dropConsumed(ctx context.Context, records []Parked) (int, error) {
	names := lists.Map(records, func(p Parked) string { return ParkedName(p.Key, p.Entry) })
	texts, err := l.getTexts(ctx, l.keys.Parked, names)
	if err != nil {
		return 0, err
	}

	var unchanged []Parked
	for i, current := range parseAllParked(names, texts) {
		// A failed retry or a refreshed summary changes only the time and the attempts. So might a delta, if the
		// preview of the value is truncated.
		seen := parseParked(names[i], records[i].Stored)
		isSameValue := seen.Cause == current.Cause && !strings.HasSuffix(seen.Value, TruncationMark)
		if seen.Stored == current.Stored || isSameValue {
			unchanged = append(unchanged, current)
		}
	}

	requested, err := l.requestForConsumed(ctx, actionDrop, unchanged)
	if err != nil {
		return 0, err
	}
	_, err = l.deleteUnchanged(ctx, unchanged) // the worker may have deleted some already
	return requested, err
}

// deleteUnchanged deletes the records that Redis still has exactly as they were read, and returns how many.
func (l *Ledger) deleteUnchanged(ctx context.Context, records []Parked) (int, error) {
	if len(records) == 0 {
		return 0, nil
	}

	args := []string{hashDeleteIfUnchanged}
	for _, p := range records {
		args = append(args, ParkedName(p.Key, p.Entry), p.Stored)
	}
	deleted, err := l.redis.Eval(ctx, hashFieldsScript, []string{l.keys.Parked}, args...)
	if err != nil {
		return 0, err
	}
	return parseCount(deleted), nil
}

// Consumed entries are parked in the database. Operators see only a listing of them in Redis (Keys.Parked), so they
// ask the worker to retry or drop them. Each request is a field of the hash Keys.Requests:
//
//	Field                Value              Request
//	"orders entry 1712"  "retry TOKEN"      retry entry 1712, which came from the Redis key "orders"
//	"orders entry 0"     "drop TOKEN 1950"  drop the mapping's entries after 1950
//
// TOKEN is random, to tell repeated requests apart.
//
// Only the oldest entries are listed individually (take.MaxListed). Entry 0 is a summary that stands for the rest of
// a mapping's entries. Its Parked.Version is the last listed ID, here 1950.

// The actions of a Request.
const (
	actionRetry = "retry"
	actionDrop  = "drop"
)

// A Request is an operator's request to retry or drop a consumed entry that is parked.
type Request struct {
	Key    string
	ID     int64
	IsDrop bool

	// ListedUpTo is set when a summary is dropped. Entries up to this ID are listed individually, and are not
	// dropped.
	ListedUpTo int64

	// name and stored are the hash field and its value. They are empty in a request that the worker has made
	// itself, which is never stored.
	name, stored string
}

// requestForConsumed asks the worker to retry or drop the consumed entries among records, and returns their
// number. It ignores the other records.
func (l *Ledger) requestForConsumed(ctx context.Context, action string, records []Parked) (int, error) {
	consumed := lists.Filter(records, isConsumed)
	if len(consumed) == 0 {
		return 0, nil
	}

	actionAndToken := action + " " + rand.Text()
	args := []string{hashSet}
	for _, p := range consumed {
		value := strings.TrimSpace(actionAndToken + " " + p.Version)
		args = append(args, ParkedName(p.Key, p.Entry), value)
	}

	if _, err := l.redis.Eval(ctx, hashFieldsScript, []string{l.keys.Requests}, args...); err != nil {
		return 0, err
	}
	// Changing this field tells the worker that there are requests to read.
	return len(consumed), l.setControl(ctx, fieldRequests, actionAndToken)
}

// LastRequest returns a string that changes when there are new requests.
func (c Control) LastRequest() string { return c.fields[fieldRequests] }

// ReadRequests returns all requests. It may return one twice.
func (l *Ledger) ReadRequests(ctx context.Context) (requests []Request, err error) {
	err = l.scanHash(ctx, l.keys.Requests, func(names, values []string) error {
		for i, name := range names {
			requests = append(requests, parseRequest(name, values[i]))
		}
		return nil
	})
	return requests, err
}

// QueuedRetries returns the names of the consumed entries that have a pending retry request.
func (l *Ledger) QueuedRetries(ctx context.Context) ([]string, error) {
	requests, err := l.ReadRequests(ctx)
	if err != nil {
		return nil, err
	}
	retries := lists.Filter(requests, func(r Request) bool { return !r.IsDrop })
	return lists.Distinct(lists.Map(retries, func(r Request) string { return r.name })), nil
}

// parseRequest parses a field of the Keys.Requests hash.
func parseRequest(name, stored string) Request {
	// The ID is the last word of the name, as in "orders entry 1712".
	id := name[strings.LastIndexByte(name, ' ')+1:]
	request := Request{
		Key:    keyOfParkedName(name, id),
		ID:     script.Number(id),
		IsDrop: strings.HasPrefix(stored, actionDrop),
		name:   name,
		stored: stored,
	}

	// A request to drop a summary has a third word, as in "drop TOKEN 1950".
	words := strings.Fields(stored)
	if request.IsDrop && len(words) == 3 {
		request.ListedUpTo = script.Number(words[2])
	}
	return request
}

// RemoveRequests removes requests that are done, unless they were made again since they were read.
func (l *Ledger) RemoveRequests(ctx context.Context, done []Request) error {
	var args []string
	for _, r := range done {
		if r.name != "" {
			args = append(args, r.name, r.stored)
		}
	}

	const argsPerRequest = 2
	scriptKeys := []string{l.keys.Requests}
	operation := []string{hashDeleteIfUnchanged}
	_, err := l.evalInChunks(ctx, hashFieldsScript, scriptKeys, operation, args, argsPerRequest*source.MaxKeys)
	return err
}

// RequestRewrite makes the worker forget which fields, members, elements and entries it has written, so
// that it writes them again when their key is next dirty.
func (l *Ledger) RequestRewrite(ctx context.Context) error {
	return l.setControl(ctx, fieldRewrite, rand.Text())
}

// LastRewrite returns a string that changes with each RequestRewrite.
func (c Control) LastRewrite() string { return c.fields[fieldRewrite] }
