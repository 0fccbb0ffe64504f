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

// evalBools runs a script that answers yes or no for each of the application's Redis keys. args holds
// argsPerKey arguments for each of them, and one request covers at most maxKeys.
func (l *Ledger) evalBools(
	ctx context.Context, s *script.Script, scriptKeys, commonArgs, args []string, argsPerKey, maxKeys int,
) ([]bool, error) {
	replies, err := l.evalInChunks(ctx, s, scriptKeys, commonArgs, args, argsPerKey*maxKeys)
	if err != nil {
		return nil, err
	}

	// The last reply may have fewer than maxKeys answers, so only the total is checked.
	var answers []bool
	for _, reply := range replies {
		chunkAnswers, _ := script.Bools(reply, maxKeys)
		answers = append(answers, chunkAnswers...)
	}
	if argsPerKey*len(answers) != len(args) {
		return nil, source.UnexpectedReply(replies)
	}
	return answers, nil
}

// evalInChunks runs a script once for every maxArgs of args, and returns the replies. Each request's arguments
// start with commonArgs.
func (l *Ledger) evalInChunks(
	ctx context.Context, s *script.Script, scriptKeys, commonArgs, args []string, maxArgs int,
) ([]any, error) {
	var replies []any
	for chunk := range slices.Chunk(args, maxArgs) {
		reply, err := l.evalChunk(ctx, s, scriptKeys, commonArgs, chunk)
		if err != nil {
			return nil, err
		}
		replies = append(replies, reply)
	}
	return replies, nil
}

// evalChunk runs a script with commonArgs followed by chunk as its arguments. A script that checks the worker's
// epoch takes it as the first of commonArgs, and a mismatch is returned as an EpochError.
func (l *Ledger) evalChunk(
	ctx context.Context, s *script.Script, scriptKeys, commonArgs, chunk []string,
) (any, error) {
	reply, err := l.redis.Eval(ctx, s, scriptKeys, slices.Concat(commonArgs, chunk)...)
	if err != nil {
		return nil, err
	}
	if currentEpoch, isFenced := parseFenced(reply); isFenced {
		return nil, &EpochError{current: currentEpoch, ours: commonArgs[0]}
	}
	return reply, nil
}

// parseFenced recognizes the reply {"fenced", currentEpoch}, with which a script rejects any other epoch.
func parseFenced(reply any) (currentEpoch string, isFenced bool) {
	values, _ := reply.([]any)
	if len(values) != 2 || values[0] != "fenced" {
		return "", false
	}
	return fmt.Sprint(values[1]), true
}

func parseCount(reply any) int { return int(script.Number(reply)) }
