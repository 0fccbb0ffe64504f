package rueidisconn

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var _ lockkeeper.ReplicaWaiter = (*Conn)(nil)

// After a failover, rueidis knows the new primary of a cluster with up to 100 nodes within slotsKnown. Until
// then, EvalWait tries to connect every slotsRetry.
const (
	slotsKnown = 1500 * time.Millisecond
	slotsRetry = 50 * time.Millisecond
)

// EvalWait implements lockkeeper.ReplicaWaiter. It uses a dedicated connection so that WAIT doesn't
// block other requests.
func (c *Conn) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error) {
	keys, args = slices.Clone(keys), slices.Clone(args) // the request may go on after this call has returned
	return c.Gate(keys[0]).EvalWait(ctx, keys[0], replicas, func(ctx context.Context) (any, int, error) {
		return c.evalWait(ctx, src, keys, args, replicas, timeout)
	})
}

func (c *Conn) evalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error) {
	var results []rueidis.RedisResult
	send := func(conn rueidis.DedicatedClient) error {
		results = conn.DoMulti(ctx,
			conn.B().Eval().Script(src).Numkeys(int64(len(keys))).Key(keys...).Arg(args...).Build(),
			conn.B().Wait().Numreplicas(int64(replicas)).Timeout(timeout.Milliseconds()).Build())
		if leadsNowhere(results[0]) {
			conn.Close() // instead of giving it back to the pool
		}
		return cmp.Or(results[0].NonRedisError(), results[1].NonRedisError())
	}
	began := time.Now()
	err := c.client.Dedicated(send)
	for script.DialError(err) != nil && !c.OneServer() && time.Since(began) < slotsKnown && backoff.Sleep(ctx, slotsRetry, nil) == nil {
		err = c.client.Dedicated(send)
	}
	if err != nil {
		return nil, 0, failure(ctx, err)
	}
	value, err := reply(results[0])
	if err != nil {
		return nil, 0, err
	}
	have, err := results[1].AsInt64()
	if err != nil {
		return nil, 0, failure(ctx, err)
	}
	return value, int(have), nil
}
