package source

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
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

// ReadTail reads one request's worth of stream entries after an ID, or from the start if the ID is "". It returns nil
// if the key is not a stream.
func (r *Redis) ReadTail(ctx context.Context, key, after string) (*rows.Tail, error) {
	streams, err := r.readEntries(ctx, entriesAfter(key, after, MaxScriptBytes))
	if err != nil {
		return nil, err
	}
	return streams[0].Tail, nil
}

// readRemoteTail reads the tail of a remote stream. Its cursor is in another slot, so it needs its own request.
func (r *Redis) readRemoteTail(
	ctx context.Context, cursors Cursors, key string, maxBytes int,
) (rows.Value, error) {
	cursor, err := cursors.Read(ctx, key)
	if err != nil {
		return rows.Value{}, err
	}
	streams, err := r.readTails(ctx, entriesAfter(key, cursor, maxBytes))
	if err != nil {
		return rows.Value{}, err
	}
	return streams[0], nil
}

// readTails reads streams in order, up to request.maxBytes. One script returns only about MaxScriptBytes, so it may
// stop partway through a stream. Further scripts continue that stream, but don't start the next one.
func (r *Redis) readTails(ctx context.Context, request entriesRequest) ([]rows.Value, error) {
	streams, err := r.readEntries(ctx, request)
	if err != nil {
		return nil, err
	}

	last := len(streams) - 1
	tail := streams[last].Tail
	if tail == nil {
		// The key is missing or is not a stream.
		return streams, nil
	}

	bytesLeft := request.maxBytes - rows.Size(streams...)
	if err := r.extendTail(ctx, tail, request.streams[last], request.cursorHash, bytesLeft); err != nil {
		return nil, err
	}
	return streams, nil
}

// extendTail appends entries to tail until its stream ends, it has MaxEntries, or bytesLeft are used up.
func (r *Redis) extendTail(ctx context.Context, tail *rows.Tail, key, cursorHash string, bytesLeft int) error {
	for tail.HasMore && len(tail.Entries) < MaxEntries && bytesLeft > 0 {
		streams, err := r.readEntries(ctx, entriesRequest{
			streams:    []string{key},
			after:      []string{tail.LastID()},
			cursorHash: cursorHash,
			maxEntries: MaxEntries - len(tail.Entries),
			maxBytes:   bytesLeft,
		})
		if err != nil {
			return err
		}
		more := streams[0].Tail
		if more == nil {
			// The key has just been deleted or changed its type, which the next batch will detect.
			return nil
		}

		tail.Entries = append(tail.Entries, more.Entries...)
		tail.HasMore = more.HasMore
		bytesLeft -= rows.Size(streams...)
	}
	return nil
}

// The layout of one stream in the reply of entries.lua:
//
//	{"17-0", 1, {"18-0", {"user", "ann"}}, {"19-0", {"user", "bob"}}}
const (
	tailAfter   = iota // the ID after which the script started reading
	tailHasMore        // nonzero if more entries may follow
	tailEntries        // the first of any number of entries
)

// An entriesRequest is one call of entries.lua.
type entriesRequest struct {
	streams    []string
	maxEntries int // per stream
	maxBytes   int

	// Where to start in each stream.
	after      []string // one entry ID per stream, or nil to use the stored cursors
	cursorHash string   // the hash of stored cursors; with explicit IDs, any key in the streams' slot
}

// entriesAfter returns a request for the entries of one stream after an ID. It uses no other key.
func entriesAfter(key, id string, maxBytes int) entriesRequest {
	return entriesRequest{
		streams:    []string{key},
		after:      []string{id},
		cursorHash: key, // a placeholder, which the script ignores when given an ID
		maxEntries: MaxEntries,
		maxBytes:   maxBytes,
	}
}

// readEntries runs one script, which reads the streams of a request in order until it reaches its byte limit. The
// result has a value for each stream that the script reached, and always for the first. A missing key has the zero
// Value.
func (r *Redis) readEntries(ctx context.Context, request entriesRequest) ([]rows.Value, error) {
	keys := append([]string{request.cursorHash}, request.streams...)
	maxBytes := min(request.maxBytes, MaxScriptBytes)
	args := []string{strconv.Itoa(request.maxEntries), strconv.Itoa(maxBytes)}
	args = append(args, request.after...)

	replies, err := r.evalUpTo(ctx, entriesScript, len(request.streams), keys, args...)
	if err != nil {
		return nil, err
	}

	streams := make([]rows.Value, len(replies))
	for i, reply := range replies {
		switch reply := reply.(type) {
		case string: // the type of a key that is not a stream
			streams[i].Type = reply
		case []any:
			if len(reply) < tailEntries {
				return nil, UnexpectedReply(reply)
			}
			streams[i] = rows.Value{Type: rows.Stream, Tail: parseTail(reply)}
		}
	}
	return streams, nil
}

// parseTail parses one stream in the reply of entries.lua.
func parseTail(reply []any) *rows.Tail {
	rawEntries := reply[tailEntries:]
	entries := make([]rows.Entry, 0, len(rawEntries))
	for _, raw := range rawEntries {
		pair, _ := raw.([]any)
		if len(pair) != 2 {
			continue
		}
		entries = append(entries, rows.Entry{
			ID:     value.PlainText(pair[0]),
			Fields: script.Texts(pair[1]),
		})
	}

	return &rows.Tail{
		After:   value.PlainText(reply[tailAfter]),
		Entries: entries,
		HasMore: script.Number(reply[tailHasMore]) != 0 && len(entries) > 0,
	}
}
