package rueidisconn

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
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

// EvalWait implements lockkeeper.ReplicaWaiter. It uses a connection from rueidis's pool for blocking
// commands, so that WAIT doesn't delay other requests.
func (c *Conn) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error) {
	r := breaker.NewWaitRequest(src, keys, args, replicas, timeout)
	return c.Gate(keys[0]).EvalWait(ctx, r, c.evalWait)
}

func (c *Conn) evalWait(ctx context.Context, r breaker.WaitRequest) (any, int, error) {
	began := time.Now()
	results := c.sendWait(ctx, r)
	for !c.OneServer() && missedPrimary(results[0]) && time.Since(began) < slotsKnown && backoff.Sleep(ctx, slotsRetry, nil) == nil {
		results = c.sendWait(ctx, r)
	}

	if err := cmp.Or(results[0].NonRedisError(), results[len(r.Calls)].NonRedisError()); err != nil {
		return nil, 0, failure(ctx, err)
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

// sendWait sends the calls and WAIT on one connection, and returns their results.
//
// It never releases a dedicated client. Rueidis would clean up its connection with UNSUBSCRIBE and PING, and panics in a
// goroutine of its own if Redis refuses that PING, as it does when it can't save. Checking first would leave a race.
// DoMulti borrows from the same pool, because WAIT is a blocking command, and needs no cleanup.
func (c *Conn) sendWait(ctx context.Context, r breaker.WaitRequest) []rueidis.RedisResult {
	if c.OneServer() {
		results := c.client.DoMulti(ctx, waitCommands(c.client, r)...)
		if slices.ContainsFunc(results, isFromReplica) {
			c.closeLastPooled(ctx)
		}

		return results
	}

	// The cluster client's own DoMulti would redirect a call without its WAIT.
	node := c.primaryOf(r.Key())
	if node == nil { // let rueidis find it, at the cost of a connection
		c.finder.Start()
		conn, _ := c.client.Dedicate()
		defer conn.Close()

		return conn.DoMulti(ctx, waitCommands(conn, r)...)
	}

	results := node.DoMulti(ctx, waitCommands(node, r)...)
	if slices.ContainsFunc(results, isMoved) || slices.ContainsFunc(results, needsReconnect) {
		c.finder.Start()
	}

	return results
}

// primaryOf returns a client for the cluster node that owns key, or nil if a slot map is missing or outdated.
func (c *Conn) primaryOf(key string) rueidis.Client {
	owner, isKnown := c.rangeOf(key)
	if !isKnown {
		return nil
	}

	hasOnlyPort := strings.HasPrefix(owner.Addr, ":")
	for addr, node := range c.client.Nodes() {
		if addr == owner.Addr || hasOnlyPort && strings.HasSuffix(addr, owner.Addr) {
			return node
		}
	}

	return nil
}

// closeLastPooled closes the connection that the pool for blocking commands would lend next, which is the one that was
// last returned. Rueidis discards it when the command after QUIT fails.
func (c *Conn) closeLastPooled(ctx context.Context) {
	c.client.DoMulti(ctx, c.client.B().Arbitrary("QUIT").Build(), c.pingCommand("").Blocking())
}

// waitCommands returns a command for each call, followed by WAIT.
func waitCommands(conn rueidis.CommandClient, r breaker.WaitRequest) []rueidis.Completed {
	commands := make([]rueidis.Completed, 0, len(r.Calls)+1)
	for i, call := range r.Calls {
		eval := conn.B().Arbitrary(r.Command(), r.Script, strconv.Itoa(len(call.Keys)))
		if i == 0 {
			eval = eval.Keys(call.Keys...)
		} else { // a dedicated client panics at keys of a second slot, so leave the check to Redis
			eval = eval.Args(call.Keys...)
		}

		commands = append(commands, eval.Args(call.Args...).Build())
	}

	return append(commands, conn.B().Wait().Numreplicas(int64(r.Replicas)).Timeout(r.Timeout.Milliseconds()).Build())
}

// missedPrimary reports whether a request has not reached the cluster node that owns its key.
func missedPrimary(result rueidis.RedisResult) bool {
	return script.DialError(result.NonRedisError()) != nil || isMoved(result)
}

func isMoved(result rueidis.RedisResult) bool {
	refusal, isRefusal := rueidis.IsRedisErr(result.Error())
	return isRefusal && script.IsMoved(refusal.Error())
}
