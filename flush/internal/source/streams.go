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
	// The script needs no stored cursor here, so the stream's own key serves as a placeholder for cursorHash.
	request := entriesRequest{streams: []string{key}, after: []string{after}, cursorHash: key, maxEntries: MaxEntries, maxBytes: MaxScriptBytes}
	streams, err := r.readEntries(ctx, request)
	if err != nil {
		return nil, err
	}
	return streams[0].Tail, nil
}

// readTails reads one request's worth of entries after the streams' cursors. The request's byte limit may cut off the
// last stream that it reaches, so further requests continue that stream, up to maxBytes in total.
func (r *Redis) readTails(ctx context.Context, cursors Cursors, keys []string, maxBytes int) ([]rows.Value, error) {
	request := entriesRequest{streams: keys, cursorHash: cursors.Hash, maxEntries: MaxEntries, maxBytes: maxBytes}
	if r.isRemote(keys[0]) { // remote keys are passed one at a time
		cursor, err := cursors.Read(ctx, keys[0])
		if err != nil {
			return nil, err
		}
		request.cursorHash = keys[0] // a placeholder, because the real hash is in another slot
		request.after = []string{cursor}
	}
	streams, err := r.readEntries(ctx, request)
	if err != nil {
		return nil, err
	}
	last := len(streams) - 1
	tail := streams[last].Tail
	if tail == nil { // the key is missing or is not a stream
		return streams, nil
	}
	bytesLeft := maxBytes - rows.Size(streams...)
	for tail.HasMore && len(tail.Entries) < MaxEntries && bytesLeft > 0 {
		next, err := r.readEntries(ctx, entriesRequest{
			streams:    keys[last : last+1],
			after:      []string{tail.LastID()},
			cursorHash: request.cursorHash,
			maxEntries: MaxEntries - len(tail.Entries),
			maxBytes:   bytesLeft,
		})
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
	tailAfter   = iota // the ID after which the script started reading
	tailHasMore        // nonzero if more entries may follow
	tailEntries        // the first of any number of entries, each {ID, {field, value, ...}}
)

// An entriesRequest is one call of entries.lua.
type entriesRequest struct {
	streams    []string
	maxEntries int // per stream
	maxBytes   int

	// By default, each stream is read from its cursor in cursorHash. If after has an ID for each stream, the script starts
	// after those IDs instead, and cursorHash can be any key in the streams' hash slot.
	cursorHash string
	after      []string
}

// readEntries returns the tails of the first few streams of a request, and always at least one value.
func (r *Redis) readEntries(ctx context.Context, request entriesRequest) ([]rows.Value, error) {
	keys := append([]string{request.cursorHash}, request.streams...)
	args := append([]string{strconv.Itoa(request.maxEntries), strconv.Itoa(min(request.maxBytes, MaxScriptBytes))}, request.after...)
	replies, err := r.evalUpTo(ctx, entriesScript, len(request.streams), keys, args...)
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
		streams[i] = rows.Value{Type: rows.Stream, Tail: parseTail(list)}
	}
	return streams, nil
}

// parseTail parses one stream in the reply of entries.lua.
func parseTail(list []any) *rows.Tail {
	tail := &rows.Tail{After: value.PlainText(list[tailAfter]), Entries: make([]rows.Entry, 0, len(list)-tailEntries)}
	for _, entry := range list[tailEntries:] {
		if pair, _ := entry.([]any); len(pair) == 2 {
			tail.Entries = append(tail.Entries, rows.Entry{ID: value.PlainText(pair[0]), Fields: script.Texts(pair[1])})
		}
	}
	tail.HasMore = script.Number(list[tailHasMore]) != 0 && len(tail.Entries) > 0
	return tail
}
