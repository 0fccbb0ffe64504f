package goredisconn

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Command implements lockkeeper.Commander.
func (c *Conn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	list := make([]any, 0, 2+len(args))
	list = append(list, name, key)
	for _, arg := range args {
		list = append(list, arg)
	}

	return c.do(ctx, &request{Cmd: redis.NewCmd(ctx, list...), key: key})
}

// Pipeline implements lockkeeper.Pipeliner.
func (c *Conn) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	pipe, cmds := c.rdb.Pipeline(), make([]*redis.Cmd, len(commands))
	for i, command := range commands {
		words := appendPointers(make([]any, 0, len(command.Head)+1+len(command.Tail)), command.Head[0], command.Head[1:])
		cmds[i] = redis.NewCmd(ctx, appendPointers(words, command.Key, command.Tail)...)
		cmds[i].SetFirstKeyPos(int8(len(command.Head)))
		_ = pipe.Process(ctx, cmds[i]) // it only queues the command
	}

	if cluster, ok := c.rdb.(*redis.ClusterClient); ok && cluster.Options().ReadOnly && len(commands) > 0 {
		pipe.Eval(ctx, "return 1", []string{commands[0].Key}) // otherwise go-redis sends a read-only pipeline to replicas
	}

	err := script.RunOrAbandon(ctx, func() error {
		_, _ = pipe.Exec(ctx) // errors are checked per command
		return nil
	})

	replies := make([]any, len(cmds))
	for i := 0; err == nil && i < len(cmds); i++ {
		replies[i], err = replyOrRefusal(cmds[i])
	}

	if err != nil {
		replies, err = nil, failure(ctx, err)
	}

	c.finder.Record("", err)
	return replies, err
}

// replyOrRefusal returns a pipelined command's reply. An error reply is returned as a value.
func replyOrRefusal(cmd *redis.Cmd) (any, error) {
	err := cmd.Err()
	if err == nil || err == redis.Nil {
		return reply(cmd.Val())
	}

	if refusal := replyError(err); refusal != nil {
		return refusal, nil
	}

	return nil, err
}

// appendPointers appends first, followed by pointers to the elements of more, which saves one allocation each.
func appendPointers(list []any, first string, more []string) []any {
	list = append(list, first)
	for i := range more {
		list = append(list, &more[i])
	}

	return list
}
