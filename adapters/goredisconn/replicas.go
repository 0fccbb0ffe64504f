package goredisconn

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
)

var _ lockkeeper.ReplicaWaiter = (*Conn)(nil)

// EvalWait implements lockkeeper.ReplicaWaiter.
func (c *Conn) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error) {
	key, list := keys[0], make([]any, len(args))
	for i, arg := range args {
		list[i] = arg
	}
	keys = slices.Clone(keys)
	return c.Gate(key).EvalWait(ctx, key, replicas, func(ctx context.Context) (any, int, error) {
		return c.evalWait(ctx, src, keys, list, replicas, timeout)
	})
}

func (c *Conn) evalWait(ctx context.Context, src string, keys []string, args []any, replicas int, timeout time.Duration) (any, int, error) {
	client, err := c.primary(ctx, keys[0])
	if err != nil {
		return nil, 0, failure(ctx, err)
	}
	if most := client.Options().ReadTimeout; most > 0 {
		timeout = min(timeout, most*3/4) // so that the answer to WAIT comes before this timeout
	}
	pipe := client.Pipeline() // uses one connection
	eval, wait := pipe.Eval(ctx, src, keys, args...), pipe.Do(ctx, "WAIT", replicas, timeout.Milliseconds())
	if _, err := pipe.Exec(ctx); err != nil {
		return nil, 0, failure(ctx, err)
	}
	have, err := wait.Int()
	if err != nil {
		return nil, 0, err
	}
	value, err := reply(eval.Val())
	return value, have, err
}

// primary returns a client of the server that has a key.
func (c *Conn) primary(ctx context.Context, key string) (client *redis.Client, err error) {
	switch rdb := c.rdb.(type) {
	case *redis.Client:
		client = rdb
	case *redis.ClusterClient:
		if client, err = rdb.MasterForKey(ctx, key); err != nil {
			return nil, err
		}
	default:
		return nil, fmt.Errorf("%T can't wait for replicas", rdb)
	}
	return withDeadlinesIfAllowed(client), nil
}
