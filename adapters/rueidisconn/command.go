package rueidisconn

import (
	"context"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Command implements lockkeeper.Commander.
func (c *Conn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	return c.do(ctx, key, c.client.B().Arbitrary(name).Keys(key).Args(args...).Build())
}

// Pipeline implements lockkeeper.Pipeliner.
func (c *Conn) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	cmds := make([]rueidis.Completed, len(commands))
	for i, command := range commands {
		cmds[i] = c.client.B().Arbitrary(command.Head...).Keys(command.Key).Args(command.Tail...).Build()
	}

	var results []rueidis.RedisResult
	err := script.RunOrAbandon(ctx, func() error {
		results = c.fallback.doMulti(ctx, cmds...)
		for _, result := range results {
			if err := result.NonRedisError(); err != nil {
				return err
			}
		}

		return nil
	})

	if err != nil {
		err = failure(ctx, err)
	}

	c.finder.Record("", err)
	if err != nil {
		return nil, err
	}

	replies := make([]any, len(results))
	for i, result := range results {
		if replies[i], err = reply(result); err != nil {
			replies[i] = err
		}
	}

	return replies, nil
}
