package source

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

const (
	// maxPipelineBytes is how many bytes a pipeline reads if each value is as large as the largest so far.
	maxPipelineBytes = 8 << 20

	// usualPipelineBytes is how many it reads if the values are like the last ones. More would keep Redis busy for too long.
	usualPipelineBytes = 256 << 10
)

// pipelineLength returns how many remote keys to read at once. Unlike the script, a pipeline can't stop after some
// bytes. So it is long only after many values were read, and all of them were small.
func (r *Reader) pipelineLength() int {
	trusted := max(MaxInFlight, min(r.remoteKeys.Load(), maxPipelineBytes/max(1, r.remoteBytes.Load())))
	return int(max(1, min(trusted, usualPipelineBytes/max(1, r.lastMeanBytes.Load()))))
}

func (r *Reader) noteRemote(values []rows.Value) {
	largest := r.remoteBytes.Load()
	for i := range values {
		largest = max(largest, int64(rows.Size(values[i:i+1]...)))
	}
	r.remoteBytes.Store(largest)
	r.remoteKeys.Add(int64(len(values)))
	r.lastMeanBytes.Store(int64(rows.Size(values...) / len(values)))
}

// readByPipeline reads remote keys: hashes and strings with plain commands. The script reads the other types, and
// the keys that are missing or have another type. readByPipeline stops before a key with many elements.
func (r *Reader) readByPipeline(ctx context.Context, keys []string) (values []rows.Value, nextIsLarge bool, err error) {
	replies := make([]any, len(keys))
	if r.isOneValue() {
		name, args := r.readCommand()
		if replies, err = r.Redis.tryEach(ctx, name, keys, func(int) []string { return args }); err != nil {
			return nil, false, err
		}
	}
	values = make([]rows.Value, len(keys))
	var unread []string
	for i, reply := range replies {
		if values[i] = r.parseCommandReply(reply); !values[i].Exists() {
			unread = append(unread, keys[i])
		}
	}
	args := r.scriptArgs(1, maxScriptElements)
	replies, err = r.Redis.EvalEach(ctx, readScript, unread, func(int) []string { return args })
	for i := 0; err == nil && i < len(values); i++ {
		if values[i].Exists() {
			continue
		}
		list, _ := replies[0].([]any)
		if len(list) != 1 {
			return nil, false, UnexpectedReply(replies[0])
		}
		value, isLarge := r.parseScriptReplies(list)
		if isLarge {
			return values[:i], true, nil
		}
		values[i], replies = value[0], replies[1:]
	}
	return values, false, err
}
