package redigoconn

import (
	"context"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
)

var _ lockkeeper.ReplicaWaiter = (*Conn)(nil)

// EvalWait implements lockkeeper.ReplicaWaiter.
func (c *Conn) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error) {
	words := appendAll(appendAll([]any{src, len(keys)}, keys), args)
	return c.gate.EvalWait(ctx, keys[0], replicas, func(ctx context.Context) (any, int, error) {
		return c.evalWait(ctx, words, replicas, timeout)
	})
}

// evalWait sends EVAL with these words, and then WAIT.
func (c *Conn) evalWait(ctx context.Context, words []any, replicas int, timeout time.Duration) (any, int, error) {
	conn, err := c.borrow(ctx)
	if err != nil {
		return nil, 0, err
	}
	defer conn.Close() // back to the pool, unless it is broken
	raw, err := ask(ctx, conn, "EVAL", words)
	if err != nil {
		return nil, 0, failure(ctx, err)
	}
	value, err := reply(raw)
	if err != nil {
		return nil, 0, err
	}
	have, err := redis.Int(ask(ctx, conn, "WAIT", []any{replicas, timeout.Milliseconds()}))
	if err != nil {
		return nil, 0, failure(ctx, err)
	}
	return value, have, nil
}
