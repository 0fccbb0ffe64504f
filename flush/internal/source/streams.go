package source

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var entriesScript = loadScript("entries")

// MaxEntries is how many entries of one stream a batch has at most. The next batch gets
// the rest.
const MaxEntries = 1000

// Cursors gives access to the job's stream cursors. A cursor is the ID of a stream's last flushed entry.
type Cursors struct {
	Hash string                                                   // the name of the Redis hash that stores them
	Read func(ctx context.Context, stream string) (string, error) // for a remote stream, whose script can't use Hash
}

// ReadTail reads one request's worth of stream entries after an ID, or from the start if after is "". It returns nil if
// the key is not a stream.
func (r *Redis) ReadTail(ctx context.Context, key, after string) (*rows.Tail, error) {
	streams, err := r.readEntries(ctx, key, []string{key}, MaxEntries, MaxScriptBytes, after)
	if err != nil {
		return nil, err
	}
	return streams[0].Tail, nil
}

// readTails reads one request's worth of entries after the streams' cursors, then continues with the last stream that it
// reached, up to maxBytes.
func (r *Redis) readTails(ctx context.Context, cursors Cursors, keys []string, maxBytes int) ([]rows.Value, error) {
	cursorHash := cursors.Hash
	var after []string
	if r.isRemote(keys[0]) { // remote keys are passed one at a time
		cursor, err := cursors.Read(ctx, keys[0])
		if err != nil {
			return nil, err
		}
		cursorHash = keys[0] // a placeholder, because the real hash is in another slot
		after = []string{cursor}
	}
	streams, err := r.readEntries(ctx, cursorHash, keys, MaxEntries, maxBytes, after...)
	if err != nil {
		return nil, err
	}
	last := len(streams) - 1
	tail := streams[last].Tail
	if tail == nil {
		return streams, nil
	}
	bytesLeft := maxBytes - rows.Size(streams...)
	for tail.HasMore && len(tail.Entries) < MaxEntries && bytesLeft > 0 {
		next, err := r.readEntries(ctx, cursorHash, keys[last:last+1], MaxEntries-len(tail.Entries), bytesLeft, tail.LastID())
		if err != nil {
			return nil, err
		}
		if next[0].Tail == nil { // the key is gone or has another type: the next batch finds that
			break
		}
		tail.Entries = append(tail.Entries, next[0].Tail.Entries...)
		tail.HasMore = next[0].Tail.HasMore
		bytesLeft -= rows.Size(next...)
	}
	return streams, nil
}

// The layout of one stream in the reply of entries.lua.
const (
	tailAfter = iota
	tailHasMore
	tailEntries // the first of any number of entries, each {ID, {field, value, ...}}
)

// readEntries reads up to count entries of each stream with one request. By default, each stream is read from its cursor
// in cursorHash. If after has an ID for each stream, the script starts after those IDs and ignores cursorHash, so callers
// can pass any key in the streams' hash slot.
func (r *Redis) readEntries(ctx context.Context, cursorHash string, keys []string, count, maxBytes int, after ...string) ([]rows.Value, error) {
	args := append([]string{strconv.Itoa(count), strconv.Itoa(min(maxBytes, MaxScriptBytes))}, after...)
	replies, err := r.evalUpTo(ctx, entriesScript, len(keys), append([]string{cursorHash}, keys...), args...)
	if err != nil {
		return nil, err
	}
	streams := make([]rows.Value, len(replies))
	for i, reply := range replies {
		list, isStream := reply.([]any)
		if !isStream {
			streams[i].Type, _ = reply.(string)
			continue
		}
		if len(list) < tailEntries {
			return nil, UnexpectedReply(list)
		}
		tail := &rows.Tail{After: value.Spell(list[tailAfter]), Entries: make([]rows.Entry, 0, len(list)-tailEntries)}
		for _, entry := range list[tailEntries:] {
			if pair, _ := entry.([]any); len(pair) == 2 {
				tail.Entries = append(tail.Entries, rows.Entry{ID: value.Spell(pair[0]), Fields: script.Texts(pair[1])})
			}
		}
		tail.HasMore = script.Number(list[tailHasMore]) != 0 && len(tail.Entries) > 0
		streams[i] = rows.Value{Type: rows.Stream, Tail: tail}
	}
	return streams, nil
}
