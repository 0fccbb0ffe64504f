package ledger

import (
	"context"
	"embed"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

//go:embed lua/*.lua
var luaFiles embed.FS

func loadScript(name string) *script.Script { return script.New(script.Text(luaFiles, name)) }

// evalBools calls evalInChunks for a script that takes argsPerKey arguments per data key and returns 1 or 0 for each.
func (l *Ledger) evalBools(ctx context.Context, s *script.Script, keys, head, args []string, argsPerKey, maxKeys int) (answers []bool, err error) {
	replies, err := l.evalInChunks(ctx, s, keys, head, args, argsPerKey*maxKeys)
	if err != nil {
		return nil, err
	}
	for _, reply := range replies {
		chunkAnswers, _ := script.Bools(reply, maxKeys) // the last chunk may be shorter, so only the total is checked
		answers = append(answers, chunkAnswers...)
	}
	if argsPerKey*len(answers) != len(args) {
		return nil, source.UnexpectedReply(replies)
	}
	return answers, nil
}

// evalInChunks splits args into chunks of at most maxArgs, and calls evalChunk for each.
func (l *Ledger) evalInChunks(ctx context.Context, s *script.Script, keys, head, args []string, maxArgs int) (replies []any, err error) {
	for chunk := range slices.Chunk(args, maxArgs) {
		reply, err := l.evalChunk(ctx, s, keys, head, chunk)
		if err != nil {
			return nil, err
		}
		replies = append(replies, reply)
	}
	return replies, nil
}

// evalChunk runs a script with head followed by chunk as its arguments. For a script that checks the epoch, head must
// start with the epoch, and a mismatch is returned as an EpochError.
func (l *Ledger) evalChunk(ctx context.Context, s *script.Script, keys, head, chunk []string) (any, error) {
	reply, err := l.redis.Eval(ctx, s, keys, slices.Concat(head, chunk)...)
	if err != nil {
		return nil, err
	}
	if v, _ := reply.([]any); len(v) == 2 && v[0] == "fenced" { // followed by the epoch that Redis has
		return nil, &EpochError{current: fmt.Sprint(v[1]), ours: head[0]}
	}
	return reply, nil
}

func parseCount(reply any) int { return int(script.Number(reply)) }
