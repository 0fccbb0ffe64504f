package source

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// readByPipeline reads remote keys: hashes and strings with plain commands. The script reads the other types, and
// the keys that are missing or have another type. readByPipeline stops before a key with many elements.
func (r *Reader) readByPipeline(ctx context.Context, keys []string) (values []rows.Value, nextIsLarge bool, err error) {
	replies := make([]any, len(keys))
	if r.isOneValue() {
		name, args := r.readCommand()
		replies, err = r.Redis.tryEach(ctx, name, keys, func(int) []string { return args })
		if err != nil {
			return nil, false, err
		}
	}
	values = make([]rows.Value, len(keys))
	var unread []string
	for i, reply := range replies {
		values[i] = r.parseCommandReply(reply)
		if !values[i].Exists() {
			unread = append(unread, keys[i])
		}
	}
	args := r.scriptArgs(1, maxScriptElements)
	replies, err = r.Redis.EvalEach(ctx, readScript, unread, func(int) []string { return args })
	if err != nil {
		return nil, false, err
	}
	for i := range values {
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
		values[i] = value[0]
		replies = replies[1:]
	}
	return values, false, nil
}
