package rueidisconn

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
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
	r := breaker.NewWaitRequest(src, keys, args, replicas, timeout)
	return c.Gate(keys[0]).EvalWait(ctx, r, c.evalWait)
}

func (c *Conn) evalWait(ctx context.Context, r breaker.WaitRequest) (any, int, error) {
	var results []rueidis.RedisResult
	send := func(conn rueidis.DedicatedClient) error {
		results = conn.DoMulti(ctx, waitCommands(conn, r)...)
		if slices.ContainsFunc(results, needsReconnect) {
			conn.Close() // instead of returning it to the pool, which makes rueidis panic after MASTERDOWN
		}

		return cmp.Or(results[0].NonRedisError(), results[len(r.Calls)].NonRedisError())
	}

	missedPrimary := func(err error) bool {
		if err != nil {
			return script.DialError(err) != nil
		}

		return isMoved(results[0]) // a dedicated connection doesn't follow redirections
	}

	began := time.Now()
	err := c.client.Dedicated(send)
	for !c.OneServer() && missedPrimary(err) && time.Since(began) < slotsKnown && backoff.Sleep(ctx, slotsRetry, nil) == nil {
		err = c.client.Dedicated(send)
	}

	if err != nil {
		return nil, 0, failure(ctx, err)
	}

	if len(r.Calls) > 1 && slices.ContainsFunc(results, isMoved) {
		c.finder.Start() // the calls were grouped by outdated slots
	}

	value, err := r.Reply(func(i int) (any, error) { return replyOrFailure(ctx, results[i]) })
	if err != nil {
		c.switchover.Check(ctx, err)
		return nil, 0, err
	}

	have, err := results[len(r.Calls)].AsInt64()
	if err != nil {
		err = failure(ctx, err)
		c.switchover.Check(ctx, err)
		return nil, 0, err
	}

	return value, int(have), nil
}

// waitCommands returns a command for each call, followed by WAIT.
func waitCommands(conn rueidis.DedicatedClient, r breaker.WaitRequest) []rueidis.Completed {
	verb := "EVAL"
	if r.IsDigest {
		verb = "EVALSHA"
	}

	commands := make([]rueidis.Completed, 0, len(r.Calls)+1)
	for i, call := range r.Calls {
		eval := conn.B().Arbitrary(verb, r.Script, strconv.Itoa(len(call.Keys)))
		if i == 0 {
			eval = eval.Keys(call.Keys...)
		} else { // a dedicated client panics at keys of a second slot, so leave the check to Redis
			eval = eval.Args(call.Keys...)
		}

		commands = append(commands, eval.Args(call.Args...).Build())
	}

	return append(commands, conn.B().Wait().Numreplicas(int64(r.Replicas)).Timeout(r.Timeout.Milliseconds()).Build())
}

func isMoved(result rueidis.RedisResult) bool {
	refusal, isRefusal := rueidis.IsRedisErr(result.Error())
	return isRefusal && script.IsMoved(refusal.Error())
}
