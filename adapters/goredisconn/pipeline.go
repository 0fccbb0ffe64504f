package goredisconn

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// pipelineScripts implements breaker.Client.Pipeline. It goes through the cluster client, which runs the application's hooks
// and follows redirections.
func (c *Conn) pipelineScripts(ctx context.Context, sha string, calls []script.Call) ([]any, error) {
	key := calls[0].Keys[0]
	b := c.Gate(key)
	replies, err := breaker.Send(ctx, b, key, calls, func(ctx context.Context, calls []script.Call) (any, error) {
		defer c.finder.WatchRequest()()

		pipe := c.rdb.Pipeline()
		requests := queueScripts(ctx, pipe, "evalsha", sha, calls)
		_ = c.execPipeline(ctx, pipe, key, 0) // a request that a hook has stopped has a nil reply, and the others have their errors
		replies, err := breaker.CollectReplies(len(calls), func(i int) (any, error) { return requests[i].result(ctx) })
		if errors.Is(err, redis.ErrClosed) || c.replaced(ctx, key, err) {
			return make([]any, len(calls)), nil // sendRequest handles these
		}

		c.finder.Record(key, err)
		return replies, err
	})

	if err != nil {
		return nil, c.handleFailure(b, key, err)
	}

	return replies.([]any), nil
}

// queueScripts adds a request for each call to a pipeline. text is the script's source or digest.
func queueScripts(ctx context.Context, pipe redis.Pipeliner, verb any, text string, calls []script.Call) []*request {
	requests := make([]*request, len(calls))
	for i, call := range calls {
		requests[i] = newScriptRequest(ctx, verb, text, call.Keys, call.Args)
		_ = pipe.Process(ctx, requests[i]) // it only queues the command
	}

	return requests
}

// result returns the outcome of a pipelined request.
func (r *request) result(ctx context.Context) (any, error) {
	if err := r.Err(); err != nil {
		return nil, failure(ctx, err)
	}

	return reply(r.Val())
}

// execPipeline runs a pipeline for the server of key, which may block it for up to blocks.
//
// go-redis has a second pool for pipelines. pingServer doesn't reach its connections, which can all be dead
// while the main pool works. An overdue pipeline therefore starts a check, so that its retry gets a live connection.
func (c *Conn) execPipeline(ctx context.Context, pipe redis.Pipeliner, key string, blocks time.Duration) error {
	check := time.AfterFunc(blocks+c.Gate(key).MaxSilence(), func() { c.checkPipelinePool(key) })
	_, err := pipe.Exec(ctx)
	if !os.IsTimeout(err) {
		check.Stop()
	}

	c.checkSwitchover(ctx, key, replyError(err))
	return err
}

// poolCheckTimeout limits how long checkPipelinePool waits for the server to respond on a new connection.
const poolCheckTimeout = 2 * time.Second

// checkPipelinePool pings all idle pipeline connections to the server of key concurrently, so that go-redis closes the
// unresponsive ones.
func (c *Conn) checkPipelinePool(key string) {
	server := c.serverOf(key)
	if server == nil || idlePipelineConns(server) == 0 {
		return
	}

	if _, isRunning := c.poolChecks.LoadOrStore(server, true); isRunning {
		return
	}
	defer c.poolChecks.Delete(server)

	pingIdle := func(ctx context.Context) error {
		var pings sync.WaitGroup
		sender := withDeadlinesIfAllowed(server)
		for range idlePipelineConns(server) {
			pings.Go(func() {
				defer script.Recover(new(error))

				pipe := sender.Pipeline()
				pipe.Ping(ctx)
				_, _ = pipe.Exec(ctx) // a failure closes the connection
			})
		}
		pings.Wait()

		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), poolCheckTimeout)
	defer cancel()
	defer script.Recover(new(error)) // the requests report errors and panics

	_ = breaker.ProbeFirst(ctx,
		func(ctx context.Context) error { return probe(ctx, server.Options()) },
		pingIdle,
		func(context.Context) error { return nil }) // keep the connections if the server refuses new ones
}

// idlePipelineConns returns 0 if there is no pipeline pool.
func idlePipelineConns(server *redis.Client) int {
	stats := server.PoolStats().PipelineStats
	if stats == nil {
		return 0
	}

	return int(stats.IdleConns)
}
