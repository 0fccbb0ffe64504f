package rueidisconn

import (
	"cmp"
	"context"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/gate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var _ lockkeeper.ReplicaWaiter = (*Conn)(nil)

// After a failover or a slot migration, rueidis knows the new primary of a cluster with up to 100 nodes within
// slotsKnown. Until then, EvalWait retries every slotsRetry.
const (
	slotsKnown = 1500 * time.Millisecond
	slotsRetry = 50 * time.Millisecond
)

// EvalWait implements lockkeeper.ReplicaWaiter. It uses a dedicated connection so that WAIT doesn't
// block other requests.
func (c *Conn) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error) {
	r := gate.WaitRequest{Script: src, Keys: keys, Args: args, Replicas: replicas, Timeout: timeout}
	return c.Gate(keys[0]).EvalWait(ctx, r, c.evalWait)
}

func (c *Conn) evalWait(ctx context.Context, r gate.WaitRequest) (any, int, error) {
	var results []rueidis.RedisResult
	send := func(conn rueidis.DedicatedClient) error {
		var eval rueidis.Completed
		if r.IsDigest {
			eval = conn.B().Evalsha().Sha1(r.Script).Numkeys(int64(len(r.Keys))).Key(r.Keys...).Arg(r.Args...).Build()
		} else {
			eval = conn.B().Eval().Script(r.Script).Numkeys(int64(len(r.Keys))).Key(r.Keys...).Arg(r.Args...).Build()
		}
		wait := conn.B().Wait().Numreplicas(int64(r.Replicas)).Timeout(r.Timeout.Milliseconds()).Build()
		results = conn.DoMulti(ctx, eval, wait)
		if needsReconnect(results[0]) {
			conn.Close() // instead of giving it back to the pool
		}
		return cmp.Or(results[0].NonRedisError(), results[1].NonRedisError())
	}
	missedPrimary := func(err error) bool {
		if err != nil {
			return script.DialError(err) != nil
		}
		refusal, isRefusal := rueidis.IsRedisErr(results[0].Error())
		return isRefusal && script.IsMoved(refusal.Error()) // a dedicated connection doesn't follow redirections
	}
	began := time.Now()
	err := c.client.Dedicated(send)
	for !c.OneServer() && missedPrimary(err) && time.Since(began) < slotsKnown && backoff.Sleep(ctx, slotsRetry, nil) == nil {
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
