package source

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// readByPipeline reads remote keys in two steps. It first tries plain commands, if the mapping reads strings or selected
// hash fields. It then runs the script on each key that has no value yet: collections, missing keys and keys of another
// type.
//
// If a key has too many elements for the script, readByPipeline returns the values before it and sets nextIsLarge.
func (r *Reader) readByPipeline(ctx context.Context, keys []string) (values []rows.Value, nextIsLarge bool, err error) {
	replies := make([]any, len(keys))
	if r.isStringOrFields() {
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
	args := r.scriptArgs(oneValueLimit, maxScriptElements)
	scriptReplies, err := r.Redis.EvalEach(ctx, readScript, unread, func(int) []string { return args })
	if err != nil {
		return nil, false, err
	}
	for i := range values {
		if values[i].Exists() {
			continue
		}
		reply := scriptReplies[0] // there is one reply per unread key, in order
		scriptReplies = scriptReplies[1:]
		list, _ := reply.([]any)
		if len(list) != 1 {
			return nil, false, UnexpectedReply(reply)
		}
		parsed, isLarge := r.parseScriptReplies(list)
		if isLarge {
			return values[:i], true, nil
		}
		values[i] = parsed[0]
	}
	return values, false, nil
}
