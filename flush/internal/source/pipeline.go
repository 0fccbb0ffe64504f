package source

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// These methods send a request for each of many remote keys. They need one round trip to each primary if the Conn is
// a lockkeeper.Pipeliner, and otherwise one for each key.

// CommandEach runs a command without further arguments on each key, and returns the replies.
func (r *Redis) CommandEach(ctx context.Context, name string, keys []string) ([]any, error) {
	replies, err := r.tryEach(ctx, name, keys, func(int) []string { return nil })
	if err != nil {
		return nil, err
	}
	for _, reply := range replies {
		if refusal, ok := reply.(error); ok {
			return nil, r.wrapError(refusal)
		}
	}
	return replies, nil
}

// tryEach runs a command on each key. If Redis rejects a command, the error is returned as that key's reply, and tryEach
// itself succeeds.
func (r *Redis) tryEach(
	ctx context.Context, name string, keys []string, argsOf func(index int) []string,
) ([]any, error) {
	// A Command's Head is the words before its key, and its Tail is those after it.
	head := []string{name}
	commands := make([]lockkeeper.Command, len(keys))
	for i, key := range keys {
		commands[i] = lockkeeper.Command{Head: head, Key: key, Tail: argsOf(i)}
	}

	if pipeliner, ok := r.conn.(lockkeeper.Pipeliner); ok {
		return r.runPipeline(ctx, pipeliner, commands)
	}
	if len(keys) == 0 {
		return nil, nil
	}

	conn, err := r.clusterConn()
	if err != nil {
		return nil, err
	}
	return MapConcurrently(commands, func(command lockkeeper.Command) (any, error) {
		return r.tryCommand(ctx, conn, name, command.Key, command.Tail)
	})
}

// tryCommand runs a plain command. If the server refuses it, the reply is the error.
func (r *Redis) tryCommand(
	ctx context.Context, conn lockkeeper.Commander, name, key string, args []string,
) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()

	var reply any
	err := script.Catch(func() (err error) {
		reply, err = conn.Command(ctx, name, key, args...)
		return err
	})

	if _, ok := errors.AsType[*lockkeeper.ReplyError](err); ok {
		// As in a pipeline, an error reply is a result, not a failed request.
		return err, nil
	}
	if err != nil {
		return nil, r.wrapError(err)
	}
	return reply, nil
}

// EvalEach runs a script once for each key, with the same arguments, and returns the replies. As with EvalAll, a call
// may be made twice.
func (r *Redis) EvalEach(ctx context.Context, s *script.Script, keys []string, args ...string) ([]any, error) {
	calls := make([]Call, len(keys))
	for i := range keys {
		calls[i] = Call{Keys: keys[i : i+1], Args: args}
	}
	return r.EvalAll(ctx, s, calls)
}

// A Call has the keys and arguments for one run of a script. It has at least one key, and all are in one slot.
type Call struct{ Keys, Args []string }

// EvalAll runs a script once for each call, and returns the replies in the order of calls. The calls may execute in any
// order, and a call may execute twice, because the Redis client may resend it.
func (r *Redis) EvalAll(ctx context.Context, s *script.Script, calls []Call) ([]any, error) {
	pipeliner, hasPipelines := r.conn.(lockkeeper.Pipeliner)
	if !hasPipelines || len(calls) == 1 {
		return MapConcurrently(calls, func(c Call) (any, error) {
			return r.Eval(ctx, s, c.Keys, c.Args...)
		})
	}

	replies := make([]any, 0, len(calls))
	for chunk := range slices.Chunk(calls, MaxBulkKeys) {
		answers, err := r.evalInPipeline(ctx, pipeliner, s, chunk)
		if err != nil {
			return nil, err
		}
		replies = append(replies, answers...)
	}
	return replies, nil
}

// evalInPipeline pipelines calls, and retries those that a server rejects.
//
// A pipeline names the script only by its SHA, which a server may not know yet. The first few rejected calls
// are therefore sent individually, which either loads the script or surfaces the error. The rest go into the
// next pipeline. Each round sends more calls individually, so the loop ends even if every pipeline is rejected.
func (r *Redis) evalInPipeline(
	ctx context.Context, conn lockkeeper.Pipeliner, s *script.Script, calls []Call,
) ([]any, error) {
	replies := make([]any, len(calls))
	pending := make([]int, len(calls)) // indexes of calls
	for i := range pending {
		pending[i] = i
	}

	for maxIndividual := 1; len(pending) > 0; maxIndividual *= 4 {
		commands := lists.Map(pending, func(i int) lockkeeper.Command { return r.evalCommand(s, calls[i]) })
		pipelined, err := r.runPipeline(ctx, conn, commands)
		if err != nil {
			return nil, err
		}
		var rejected []int
		for n, i := range pending {
			replies[i] = pipelined[n]
			if _, isError := replies[i].(error); isError {
				rejected = append(rejected, i)
			}
		}

		individual := lists.Head(rejected, maxIndividual)
		retried, err := MapConcurrently(individual, func(i int) (any, error) {
			return r.Eval(ctx, s, calls[i].Keys, calls[i].Args...)
		})
		if err != nil {
			return nil, err
		}
		for n, i := range individual {
			replies[i] = retried[n]
		}
		pending = rejected[len(individual):]
	}
	return replies, nil
}

func (r *Redis) evalCommand(s *script.Script, c Call) lockkeeper.Command {
	return lockkeeper.Command{
		Head: []string{"EVALSHA", s.SHA(&r.dialect), strconv.Itoa(len(c.Keys))},
		Key:  c.Keys[0],
		Tail: slices.Concat(c.Keys[1:], c.Args),
	}
}

// runPipeline sends commands, MaxBulkKeys of them at a time.
func (r *Redis) runPipeline(
	ctx context.Context, conn lockkeeper.Pipeliner, commands []lockkeeper.Command,
) ([]any, error) {
	var replies []any
	for chunk := range slices.Chunk(commands, MaxBulkKeys) {
		chunkReplies, err := sendChunk(ctx, conn, chunk)
		if err != nil {
			return nil, r.wrapError(err)
		}
		replies = append(replies, chunkReplies...)
	}
	return replies, nil
}

// sendChunk sends a single pipeline. It turns a panic of the Redis client into an error.
func sendChunk(
	ctx context.Context, conn lockkeeper.Pipeliner, commands []lockkeeper.Command,
) (replies []any, err error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	defer script.Recover(&err)

	replies, err = conn.Pipeline(ctx, commands)
	if err != nil {
		return nil, err
	}
	if len(replies) != len(commands) {
		return nil, UnexpectedReply(replies)
	}
	return replies, nil
}
